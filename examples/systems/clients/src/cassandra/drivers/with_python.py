"""The cases for the Python driver, on five nodes."""

import math
import time
import uuid
from datetime import datetime
from decimal import Decimal
from unittest import TestCase

from cassandra import AlreadyExists, ConsistencyLevel, DriverException, InvalidRequest, Unavailable
from cassandra.cluster import ResultSet, Session
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.metadata import Murmur3Token
from cassandra.policies import FallthroughRetryPolicy
from cassandra.protocol import SyntaxException
from cassandra.query import UNSET_VALUE, BatchStatement, BatchType, SimpleStatement
from cassandra.util import Date, Time, uuid_from_time

from driver import answer_lines, case, connect, eventually, expect, run, run_cases

raises = TestCase().assertRaises

# The values of each type, in ascending order.
VALUES: dict[str, list[object]] = {
    "text": ["\0", "A", "a", "a\0", "a'b", "\u00e9", "\U0001f600"],
    "blob": [b"\0", b"\0\0", b"\x7f", b"\x80", b"\xff" * 1000],
    "boolean": [False, True],
    "int": [-(2**31), -1, 0, 256, 2**31 - 1],
    "bigint": [-(2**63), -1, 0, 2**63 - 1],
    "double": [-math.inf, -1e300, -0.5, 0.0, 5e-324, math.inf],
    "timestamp": [datetime(1900, 1, 1), datetime(1970, 1, 1), datetime(2100, 1, 1, 1, 1, 1, 5000)],
    "uuid": [uuid.UUID(int=number << 120, version=4) for number in (0, 127, 128, 255)],
    "timeuuid": [uuid_from_time(seconds, 1, 1) for seconds in range(0, 3000, 300)],
    "ascii": ["A", "a", "a'b"],
    "tinyint": [-128, -1, 0, 127],
    "smallint": [-(2**15), -1, 0, 256, 2**15 - 1],
    "varint": [-(10**30), -129, -128, -1, 0, 127, 128, 10**30],
    "float": [-math.inf, -0.5, 0.0, 2.0**100],
    "decimal": [Decimal(text) for text in ("-1e30", "-1.5", "-1.25", "0", "0.001", "9.5", "10")],
    "date": [Date("1900-01-01"), Date("1970-01-01"), Date("2024-02-29")],
    "time": [Time(0), Time(1), Time("23:59:59.999999999")],
    "inet": ["::1", "127.0.0.2", "127.0.0.10"],
}


def column(rows: ResultSet) -> list[object]:
    return [row[0] for row in rows]


@case
def the_driver_negotiates_version_4_and_finds_all_nodes(session: Session) -> None:
    expect(session.cluster.protocol_version, 4)
    hosts = session.cluster.metadata.all_hosts()
    expect(sorted(host.address for host in hosts), [f"127.0.0.{n}" for n in range(1, 6)])
    expect({(host.is_up, host.datacenter) for host in hosts}, {(True, "datacenter1")})
    expect(len({host.host_id for host in hosts}), 5)


@case
def another_client_gets_events_and_the_metadata_of_a_table(session: Session) -> None:
    observed = connect().cluster.metadata.keyspaces
    created = session.execute(
        "CREATE TABLE described (z int, a text, c timeuuid, v blob, PRIMARY KEY ((z, a), c))"
        " WITH CLUSTERING ORDER BY (c DESC)"
    )
    assert created.response_future.is_schema_agreed
    eventually(lambda: "described" in observed["shop"].tables)
    table = observed["shop"].tables["described"]
    expect([key.name for key in table.partition_key], ["z", "a"])
    expect([(key.name, key.is_reversed) for key in table.clustering_key], [("c", True)])
    expect([it.cql_type for it in table.columns.values()], ["int", "text", "timeuuid", "blob"])
    session.execute("DROP TABLE described")
    eventually(lambda: "described" not in observed["shop"].tables)
    session.execute(table.as_cql_query())


@case
def each_type_is_a_value_and_a_key_and_sorts_by_its_meaning(session: Session) -> None:
    for kind, values in VALUES.items():
        table = f"of_{kind}"
        session.execute(f"CREATE TABLE {table} (k {kind}, c {kind}, v {kind}, PRIMARY KEY (k, c))")
        insert = f"INSERT INTO {table} (k, c, v) VALUES"
        select = session.prepare(f"SELECT c, v FROM {table} WHERE k = ?")
        # The driver sends bound values in binary, and the others as literals.
        statements = [session.prepare(f"{insert} (?, ?, ?)"), f"{insert} (%s, %s, %s)"]
        for key, statement in zip(values, statements):
            for value in reversed(values):
                session.execute(statement, (key, value, value))
            expect(list(session.execute(select, [key])), list(zip(values, values)))


@case
def unset_keeps_a_cell_and_null_deletes_it(session: Session) -> None:
    insert = session.prepare("INSERT INTO t (k, c, v) VALUES (1, 1, ?)")
    for value, expected in [("x", "x"), (UNSET_VALUE, "x"), ("", ""), (None, None)]:
        session.execute(insert, [value])
        expect(column(session.execute("SELECT v FROM t WHERE k = 1")), [expected])


@case
def markers_have_names_and_stand_for_lists_limits_and_options(session: Session) -> None:
    update = "UPDATE t USING TTL :life AND TIMESTAMP :at SET v = :v WHERE k = :k AND c IN :rows"
    values = {"life": 5000, "at": 9, "v": "x", "k": 2, "rows": [1, 2, 3, 4]}
    session.execute(session.prepare(update), values)
    select = session.prepare("SELECT c, writetime(v), ttl(v) FROM t WHERE k IN ? AND c > ? LIMIT ?")
    rows = list(session.execute(select, ([2, -2], 1, 2)))
    expect([row[:2] for row in rows], [(2, 9), (3, 9)])
    assert 4000 < rows[0][2] <= 5000, rows


@case
def cells_and_rows_expire(session: Session) -> None:
    session.execute("INSERT INTO t (k, c, v) VALUES (3, 1, 'x') USING TTL 1")
    session.execute("INSERT INTO t (k, c, v) VALUES (3, 2, 'old')")
    session.execute("UPDATE t USING TTL 1 SET v = 'new' WHERE k = 3 AND c = 2")
    eventually(lambda: list(session.execute("SELECT c, v FROM t WHERE k = 3")) == [(2, None)])


@case
def the_timestamp_comes_from_the_client_or_else_from_the_server(session: Session) -> None:
    other = connect("shop")
    other.cluster.timestamp_generator = lambda: 42
    other.execute("INSERT INTO t (k, c, v) VALUES (4, 1, 'x')")
    other.use_client_timestamp = False
    other.execute("INSERT INTO t (k, c, v) VALUES (4, 2, 'x')")
    (given,), (made,) = session.execute("SELECT writetime(v) FROM t WHERE k = 4")
    expect(given, 42)
    assert abs(made / 1e6 - time.time()) < 3600, made


@case
def a_batch_mixes_prepared_and_plain_statements(session: Session) -> None:
    for row, kind in enumerate([BatchType.UNLOGGED, BatchType.LOGGED]):
        batch = BatchStatement(kind)
        batch.add(session.prepare("INSERT INTO t (k, c, v) VALUES (?, ?, ?)"), (5, row, "a"))
        batch.add("UPDATE t SET v = 'b' WHERE k = 6 AND c = %s", [row])
        session.execute(batch)
    expect(column(session.execute("SELECT v FROM t WHERE k IN (5, 6)")), ["a", "a", "b", "b"])


@case
def a_prepared_statement_stores_no_value_as_another_type(session: Session) -> None:
    text = "INSERT INTO retyped (k, v) VALUES (1, ?)"
    session.execute("CREATE TABLE retyped (k int PRIMARY KEY, v bigint)")
    outdated = session.prepare(text)
    session.execute("DROP TABLE retyped")
    session.execute("CREATE TABLE retyped (k int PRIMARY KEY, v double)")
    for host in session.cluster.metadata.all_hosts() * 2:
        with raises(DriverException):
            session.execute(outdated, [100], host=host)
    expect(column(session.execute("SELECT v FROM retyped")), [])

    session.execute(session.prepare(text), [100])
    expect(column(session.execute("SELECT v FROM retyped")), [100.0])


@case
def prepared_statements_survive_a_new_column_and_truncate(session: Session) -> None:
    session.execute("CREATE TABLE altered (k int PRIMARY KEY, v text)")
    insert = session.prepare("INSERT INTO altered (k, v) VALUES (?, ?)")
    select = session.prepare("SELECT * FROM altered")
    session.execute(insert, [1, "old"])
    session.execute("ALTER TABLE altered ADD a int")
    session.execute("TRUNCATE altered")
    session.execute(insert, [2, "new"])
    for host in session.cluster.metadata.all_hosts():
        expect([(row.k, row.v) for row in session.execute(select, host=host)], [(2, "new")])


@case
def a_scan_in_token_order_continues_at_another_node_for_each_page(session: Session) -> None:
    session.execute("CREATE TABLE pages (k int, c int, PRIMARY KEY (k, c))")
    written = [(k, c) for k in range(300) for c in range(1 + k % 9)]
    insert = session.prepare("INSERT INTO pages (k, c) VALUES (?, ?)")
    insert.consistency_level = ConsistencyLevel.ALL
    execute_concurrent_with_args(session, insert, written, concurrency=50)
    written.sort(key=lambda row: Murmur3Token.hash_fn(row[0].to_bytes(4, "big")))
    hosts = session.cluster.metadata.all_hosts()
    for level in (ConsistencyLevel.ONE, ConsistencyLevel.QUORUM, ConsistencyLevel.ALL):
        scan = SimpleStatement("SELECT * FROM pages", fetch_size=37, consistency_level=level)
        found = []
        state = None
        for host in hosts * 20:
            page = session.execute(scan, paging_state=state, host=host)
            assert len(page.current_rows) <= 37
            found += page.current_rows
            state = page.paging_state
            if state is None:
                break
            expect(len(page.current_rows), 37)
        expect(found, written)
    limited = SimpleStatement("SELECT * FROM pages LIMIT 100", fetch_size=37)
    expect(list(session.execute(limited)), written[:100])


@case
def a_node_that_lacks_a_statement_has_it_prepared_again(_session: Session) -> None:
    other = connect("shop")
    other.cluster.prepare_on_all_hosts = False
    select = other.prepare("SELECT count(*) FROM t WHERE k = ?")
    for host in other.cluster.metadata.all_hosts():
        expect(column(other.execute(select, [-1], host=host)), [0])


@case
def each_consistency_level_writes_and_reads(session: Session) -> None:
    for name in ("ONE", "TWO", "THREE", "QUORUM", "ALL", "LOCAL_QUORUM", "LOCAL_ONE"):
        level = ConsistencyLevel.name_to_value[name]
        insert = "INSERT INTO t (k, c, v) VALUES (7, 1, %s)"
        session.execute(SimpleStatement(insert, consistency_level=level), [name])
        # The read at ALL repairs every replica.
        for read_level in (ConsistencyLevel.ALL, level):
            select = SimpleStatement("SELECT v FROM t WHERE k = 7", consistency_level=read_level)
            expect(column(session.execute(select)), [name])


@case
def errors_have_their_fields(session: Session) -> None:
    with raises(AlreadyExists) as exists:
        session.execute("CREATE TABLE t (k int PRIMARY KEY)")
    expect((exists.exception.keyspace, exists.exception.table), ("shop", "t"))
    replication = {"class": "SimpleStrategy", "replication_factor": 2}
    session.execute(f"CREATE KEYSPACE two WITH replication = {replication}")
    session.execute("CREATE TABLE two.t (k int PRIMARY KEY)")
    insert = SimpleStatement("INSERT INTO two.t (k) VALUES (1)", FallthroughRetryPolicy())
    insert.consistency_level = ConsistencyLevel.THREE
    with raises(Unavailable) as refused:
        session.execute(insert)
    expect((refused.exception.required_replicas, refused.exception.alive_replicas), (3, 2))
    expect(column(session.execute("SELECT k FROM two.t")), [])


@case
def deep_nesting_and_a_large_value_are_refused(session: Session) -> None:
    insert = session.prepare("INSERT INTO t (k, c, v) VALUES (8, 1, ?)")
    session.execute(insert, ["x" * 500_000])
    with raises(InvalidRequest):
        session.execute(insert, ["y" * 2_000_000])
    with raises(SyntaxException):
        session.execute(f"SELECT * FROM t WHERE k = {'(' * 10_000}1{')' * 10_000}")
    expect(column(session.execute("SELECT v FROM t WHERE k = 8")), ["x" * 500_000])


def cases() -> None:
    session = connect("shop")
    session.execute("CREATE TABLE t (k int, c int, v text, PRIMARY KEY (k, c))")
    run_cases(session)


def plain() -> None:
    answer_lines(connect().execute)


def prepared() -> None:
    session = connect()
    session.default_fetch_size = 2
    answer_lines(lambda text: session.execute(session.prepare(text)))


run(cases, plain, prepared)
