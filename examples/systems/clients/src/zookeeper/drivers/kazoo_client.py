"""The methods and options of `KazooClient`, apart from its recipes."""

from kazoo import exceptions
from kazoo.protocol.states import WatchedEvent
from kazoo.security import CREATOR_ALL_ACL, READ_ACL_UNSAFE, make_acl, make_digest_acl

from connection import Connection, Session
from driver import TIMEOUT_SECONDS, eventually, expect, inject, raises
from generator import OPEN
from jute import Op, encode
from stage import SESSION_SECONDS, Cases, Stage

# These cases run without a failover, and those of `SESSIONS` also with one.
CASES = Cases()
SESSIONS = Cases()


@CASES.add
def nodes_are_created_read_changed_and_deleted(stage: Stage) -> None:
    client = stage.client()
    path, created = client.create(f"{stage.path}/a/b", b"one", makepath=True, include_data=True)
    expect(client.get(path), (b"one", created))
    changed = client.set(path, None, version=0)
    expect([changed.version, changed.czxid], [1, created.czxid])
    expect(client.get(path), (None, changed))
    names, parent = client.get_children(f"{stage.path}/a", include_data=True)
    expect([names, parent.numChildren, parent.pzxid], [["b"], 1, created.czxid])
    with raises(exceptions.BadVersionError):
        client.delete(path, version=0)
    with raises(exceptions.NodeExistsError):
        client.create(path)
    with raises(exceptions.NotEmptyError):
        client.delete(stage.path)
    client.delete(stage.path, recursive=True)
    expect(client.exists(stage.path), None)


@CASES.add
def a_value_of_a_million_bytes_reaches_all_servers(stage: Stage) -> None:
    value = bytes(range(250)) * 4_000
    stage.client().create(stage.path, value)
    for server in stage.hosts.split(","):
        reader = stage.client(hosts=server)
        eventually(lambda: reader.exists(stage.path) and reader.get(stage.path)[0], value)


@CASES.add
def asynchronous_calls_keep_their_order(stage: Stage) -> None:
    client = stage.client()
    client.create(stage.path, b"0")
    reads = []
    for version in range(200):
        client.set_async(stage.path, str(version + 1).encode(), version)
        reads.append(client.get_async(stage.path))
    expect([int(read.get(timeout=TIMEOUT_SECONDS)[0]) for read in reads], list(range(1, 201)))


@CASES.add
def a_transaction_is_applied_whole_or_not_at_all(stage: Stage) -> None:
    client = stage.client()
    client.create(stage.path)
    failing = client.transaction()
    failing.create(f"{stage.path}/s", sequence=True)
    failing.check(stage.path, 7)
    failing.set_data(stage.path, b"never")
    errors = [exceptions.RolledBackError, exceptions.BadVersionError]
    expect(list(map(type, failing.commit())), [*errors, exceptions.RuntimeInconsistency])

    passing = client.transaction()
    passing.create(f"{stage.path}/s", sequence=True)
    passing.check(stage.path, 0)
    passing.delete(f"{stage.path}/s0000000000")
    passing.set_data(stage.path, b"once")
    expect(passing.commit(), [f"{stage.path}/s0000000000", True, True, client.exists(stage.path)])


@CASES.add
def digest_and_auth_acls_admit_only_their_users(stage: Stage) -> None:
    ann = stage.client(auth_data=[("digest", "ann:secret")], default_acl=CREATOR_ALL_ACL)
    ann.create(stage.path, b"private")
    expect(ann.get_acls(stage.path)[0], [make_digest_acl("ann", "secret", all=True)])
    other = stage.client()
    with raises(exceptions.InvalidACLError):
        other.create(f"{stage.path}-other", acl=CREATOR_ALL_ACL)
    other.add_auth("digest", "ann:wrong")
    with raises(exceptions.NoAuthError):
        other.get(stage.path)
    other.add_auth("digest", "ann:secret")
    expect(other.get(stage.path)[0], b"private")

    with raises(exceptions.BadVersionError):
        ann.set_acls(stage.path, READ_ACL_UNSAFE, version=1)
    expect(ann.set_acls(stage.path, READ_ACL_UNSAFE, version=0).aversion, 1)
    expect(stage.client().get(stage.path)[0], b"private")


@CASES.add
def ip_acls_admit_only_their_networks(stage: Stage) -> None:
    client = stage.client()
    acl = [make_acl("ip", "127.0.0.0/8", read=True), make_acl("ip", "10.0.0.1", all=True)]
    client.create(stage.path, b"readable", acl)
    expect(client.get(stage.path)[0], b"readable")
    with raises(exceptions.NoAuthError):
        client.set(stage.path, b"")


@CASES.add
def an_unknown_scheme_fails_the_authentication(stage: Stage) -> None:
    with raises(exceptions.AuthFailedError):
        stage.client().add_auth("unknown", "ann:secret")


@CASES.add
def a_chroot_applies_to_paths_and_events(stage: Stage) -> None:
    outside = stage.client()
    outside.create(stage.path)
    inside = stage.client(hosts=stage.hosts + stage.path)
    events: list[WatchedEvent] = []
    expect(inside.exists("/a", watch=events.append), None)
    outside.create(f"{stage.path}/a")
    eventually(lambda: events, [WatchedEvent("CREATED", "CONNECTED", "/a")])
    expect(inside.create("/s", sequence=True), "/s0000000001")
    expect(sorted(inside.get_children("/")), ["a", "s0000000001"])


@CASES.add
def a_read_after_sync_sees_the_write_at_another_server(stage: Stage) -> None:
    clients = [stage.client(hosts=server) for server in stage.hosts.split(",")]
    # Only ZooKeeper's followers ask another server, so a sync at its leader can be early.
    readers = [client for client in clients if "Mode: follower" in client.command(b"srvr")]
    expect(len(readers), 2)
    clients[0].create(stage.path)
    for version in range(1, 31):
        clients[version % 3].set(stage.path, b"")
        for reader in readers:
            expect(reader.sync(stage.path), stage.path)
            expect(reader.exists(stage.path).version, version)


@CASES.add
def the_version_and_commands_are_answered(stage: Stage) -> None:
    client = stage.client()
    expect(client.server_version()[:2], (3, 8))
    expect([client.command(b"ruok"), client.command(b"isro")], ["imok", "rw"])


@CASES.add
def a_read_only_client_can_write_while_there_is_a_majority(stage: Stage) -> None:
    client = stage.client(read_only=True)
    expect(client.client_state, "CONNECTED")
    expect(client.create(stage.path), stage.path)


@CASES.add
def a_restarted_client_has_a_new_session_without_the_ephemeral_nodes(stage: Stage) -> None:
    client = stage.client()
    before = client.client_id
    client.create(stage.path, ephemeral=True)
    with raises(exceptions.NoChildrenForEphemeralsError):
        client.create(f"{stage.path}/a")
    client.restart()
    assert client.client_id[0] != before[0], "the session is the same"
    expect(client.exists(stage.path), None)


@SESSIONS.add
def a_session_is_resumed_only_with_its_password(stage: Stage) -> None:
    # A client of kazoo cannot drop its connection without ending or resuming the session.
    connection = Connection(stage.hosts.split(",")[0])
    session = connection.greet(Session(SESSION_SECONDS * 1000))
    assert session, "a new session is refused"
    connection.send(encode(1, Op.CREATE, stage.path, b"", OPEN, 1))
    connection.receive()
    connection.close()
    intruder = stage.client(client_id=(session.id, b"0123456789abcdef"))
    assert intruder.client_id[0] != session.id, "the wrong password is accepted"
    heir = stage.client(client_id=(session.id, session.password))

    stage.fault()
    expect(heir.client_id, (session.id, session.password))
    expect(intruder.exists(stage.path).ephemeralOwner, session.id)
    heir.stop()
    eventually(lambda: intruder.exists(stage.path), None)


@SESSIONS.add
def clients_of_all_servers_keep_their_sessions_and_credentials(stage: Stage) -> None:
    clients = [
        stage.client(server, auth_data=[("digest", "ann:secret")], default_acl=CREATOR_ALL_ACL)
        for server in stage.hosts.split(",")
    ]
    paths = [client.create(stage.path, ephemeral=True, sequence=True) for client in clients]

    stage.fault()
    for client, path in zip(clients, paths):
        expect(client.set(path, b"").ephemeralOwner, client.client_id[0])


def no_write_succeeds_without_a_majority(stage: Stage) -> None:
    """ZooKeeper's read-only mode is off by default, so even a read-only client loses its server."""
    clients = [stage.client(hosts=server, read_only=True) for server in stage.hosts.split(",")]
    paths = [client.create(stage.path, ephemeral=True, sequence=True) for client in clients]
    states: list[list[str]] = [[] for _ in clients]
    for client, seen in zip(clients, states):
        client.add_listener(seen.append)

    inject("kill the followers")
    try:
        writes = [client.set_async(path, b"") for client, path in zip(clients, paths)]
        eventually(lambda: [seen[:1] for seen in states], [["SUSPENDED"]] * 3)
        expect([write.successful() for write in writes], [False] * 3)
    finally:
        inject("restart")
    stage.catch_up()
    for client, path in zip(clients, paths):
        expect(client.exists(path).ephemeralOwner, client.client_id[0])
