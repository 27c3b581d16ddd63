"""Compares the tokens and the replicas that the driver computes with those of the server."""

import random
import sys

from cassandra import ConsistencyLevel
from cassandra.cluster import Session
from cassandra.metadata import Murmur3Token
from cassandra.query import SimpleStatement

from driver import case, connect, eventually, expect, judge, run, run_cases

KEYS_PER_QUERY = 5000


def compare_replicas(session: Session, keyspace: str, count: int, factor: int) -> None:
    """Keys have all lengths of the hash's tail, where Cassandra treats bytes as signed."""
    generator = random.Random(1)
    distinct: set[bytes] = set()
    while len(distinct) < count:
        distinct.add(generator.randbytes(generator.randint(1, 48)))
    keys = sorted(distinct)
    metadata = session.cluster.metadata
    query = session.prepare("SELECT * FROM system.endpoints WHERE keyspace_name = ? AND key IN ?")
    replica_sets = set()
    for first in range(0, count, KEYS_PER_QUERY):
        asked = keys[first : first + KEYS_PER_QUERY]
        rows = list(session.execute(query, (keyspace, asked)))
        expect(sorted(row.key for row in rows), asked)
        for row in rows:
            expect(row.token, Murmur3Token.hash_fn(row.key))
            computed = frozenset(host.address for host in metadata.get_replicas(keyspace, row.key))
            expect(frozenset(row.replicas), computed)
            replica_sets.add(computed)
    expect({len(replicas) for replicas in replica_sets}, {factor})
    expect(set().union(*replica_sets), {host.address for host in metadata.all_hosts()})


@case
def the_driver_computes_our_replicas_for_100000_keys(session: Session) -> None:
    compare_replicas(session, "shop", 100_000, 3)


@case
def other_factors_and_strategies_agree_too(session: Session) -> None:
    for factor, replication in [
        (1, {"class": "SimpleStrategy", "replication_factor": 1}),
        (2, {"class": "NetworkTopologyStrategy", "datacenter1": 2}),
    ]:
        session.execute(f"CREATE KEYSPACE factor{factor} WITH replication = {replication}")
        compare_replicas(session, f"factor{factor}", 5000, factor)


@case
def a_raised_factor_reaches_the_driver_and_the_new_replicas(session: Session) -> None:
    replication = {"class": "SimpleStrategy", "replication_factor": 1}
    session.execute(f"CREATE KEYSPACE raised WITH replication = {replication}")
    session.execute("CREATE TABLE raised.t (k int PRIMARY KEY)")
    for key in range(200):
        session.execute("INSERT INTO raised.t (k) VALUES (%s)", [key])

    replication["replication_factor"] = 3
    session.execute(f"ALTER KEYSPACE raised WITH replication = {replication}")
    scan = SimpleStatement("SELECT k FROM raised.t", consistency_level=ConsistencyLevel.ONE)
    metadata = session.cluster.metadata
    for host in metadata.all_hosts():
        expect(sorted(row.k for row in session.execute(scan, host=host)), list(range(200)))

    query = "SELECT replicas FROM system.endpoints WHERE keyspace_name = 'raised' AND key = 0x00"
    for host in metadata.all_hosts():
        eventually(lambda: len(session.execute(query, host=host).one().replicas) == 3)
    eventually(lambda: len(metadata.get_replicas("raised", b"\0")) == 3)
    compare_replicas(session, "raised", 5000, 3)


@case
def rows_with_composite_keys_have_the_token_of_their_routing_key(session: Session) -> None:
    session.execute("CREATE TABLE pairs (a text, b bigint, PRIMARY KEY ((a, b)))")
    insert = session.prepare("INSERT INTO pairs (b, a) VALUES (?, ?)")
    computed = {}
    for number in range(-50, 50):
        bound = insert.bind((number, "\u00e9" * abs(number)))
        session.execute(bound)
        computed[number] = Murmur3Token.hash_fn(bound.routing_key)
    expect({b: token for b, token in session.execute("SELECT b, token(a, b) FROM pairs")}, computed)


def cases() -> None:
    run_cases(connect("shop"))


def compare_ring(session: Session, addresses: set[str]) -> None:
    """Nothing here refreshes the metadata, so the driver depends on the server's events."""
    metadata = session.cluster.metadata

    def has_followed() -> bool:
        owners = metadata.token_map.token_to_host_owner.values()
        views = [metadata.all_hosts(), owners, session.get_pool_state()]
        return all({host.address for host in hosts} == addresses for hosts in views)

    eventually(has_followed)
    compare_replicas(session, "shop", 1000, 3)


def follow() -> None:
    session = connect("shop")
    for line in sys.stdin:
        name = f"the token map of the Python driver follows to the nodes {line.strip()}"
        judge(name, compare_ring, session, {f"127.0.0.{node}" for node in line.split()})


run(cases, follow)
