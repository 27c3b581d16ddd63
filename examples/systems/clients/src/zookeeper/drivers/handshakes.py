"""Compares how two ensembles begin sessions, refuse frames and answer four-letter commands."""

import re
import sys
from collections.abc import Callable
from dataclasses import replace

from connection import Connection, Session, handshake
from driver import report
from generator import OPEN
from jute import Op, encode

FRAME_BYTES_MAX = 0xFFFFF
CASES: list[Callable[[list[str]], object]] = []


def case(observe: Callable[[list[str]], object]) -> Callable[[list[str]], object]:
    """Registers a function that observes an ensemble, given the addresses of its servers."""
    CASES.append(observe)
    return observe


@case
def timeouts_are_limited(servers: list[str]) -> object:
    asked = [-1, 0, 3_999, 4_001, 40_000, 40_001]
    answers = [Connection(servers[0]).greet(Session(timeout_ms)) for timeout_ms in asked]
    return [answer and answer.timeout_ms for answer in answers]


@case
def the_read_only_flag_is_optional(servers: list[str]) -> object:
    ends = []
    for flag in [b"", b"\0", b"\1"]:
        connection = Connection(servers[0])
        connection.send(encode(*handshake(Session())) + flag)
        reader = connection.receive()
        ends.append(reader and reader.rest[36:])
    return ends


@case
def a_client_from_the_future_is_refused(servers: list[str]) -> object:
    return Connection(servers[0]).greet(Session(), last_zxid=1 << 60)


@case
def a_wrong_password_is_reported_as_an_expiry(servers: list[str]) -> object:
    session = begin(Connection(servers[0]))
    passwords = [b"x" * 16, b"", session.password[:8], session.password + b"x"]
    return [refusal(servers[1], replace(session, password=password)) for password in passwords]


@case
def unknown_and_closed_sessions_are_reported_as_expired(servers: list[str]) -> object:
    connection = Connection(servers[0])
    session = begin(connection)
    closed = [error_of(connection, encode(1, Op.CLOSE)), connection.receive()]
    return [closed, refusal(servers[0], session), refusal(servers[0], Session(id=1 << 62))]


@case
def a_resumed_session_gets_a_new_timeout(servers: list[str]) -> object:
    session = replace(begin(Connection(servers[0])), timeout_ms=10_000)
    return Connection(servers[1]).greet(session) == session


@case
def the_former_connection_of_a_session_cannot_write(servers: list[str]) -> object:
    outcomes = []
    for server in servers:
        former = Connection(servers[0])
        current = Connection(server)
        current.greet(begin(former))
        create = encode(1, Op.CREATE, "/moved", b"", OPEN, 1)
        # The error -118 and a closed connection are both refusals.
        outcomes += [error_of(former, create) in (-118, None), error_of(current, create)]
        outcomes.append(error_of(current, encode(2, Op.DELETE, "/moved", -1)))
    return outcomes


@case
def the_largest_frame_is_accepted(servers: list[str]) -> object:
    connection = Connection(servers[0])
    begin(connection)
    overhead = len(encode(1, Op.SET_DATA, "/missing", b"", -1))
    data = bytes(FRAME_BYTES_MAX - overhead)
    return error_of(connection, encode(1, Op.SET_DATA, "/missing", data, -1))


@case
def a_negative_or_oversized_length_closes_the_connection(servers: list[str]) -> object:
    answers = []
    for length in [-2, 2 * FRAME_BYTES_MAX, 2**31 - 1]:
        connection = Connection(servers[0])
        begin(connection)
        connection.socket.sendall(encode(length))
        answers.append(connection.receive())
    return answers


@case
def four_letter_commands_have_the_usual_form(servers: list[str]) -> object:
    lines = {
        "srvr": ["Zookeeper version: 3", "Zxid: 0x", "Mode: ", "Node count: "],
        "stat": ["Zookeeper version: 3", "Clients:", "Mode: "],
        "mntr": ["zk_version\t", "zk_server_state\t", "zk_znode_count\t", "zk_watch_count\t"],
        "envi": ["Environment:", "zookeeper.version=3"],
        "conf": ["clientPort=", "tickTime=2000", "maxSessionTimeout=40000", "serverId=1"],
    }
    found = [command(servers[0], word) for word in ["ruok", "isro", "none"]]
    for word, beginnings in lines.items():
        answer = command(servers[0], word)
        found += [text for text in beginnings if re.search(f"^{text}", answer, re.MULTILINE)]
    return found


def begin(connection: Connection) -> Session:
    session = connection.greet(Session())
    assert session, "a new session is refused"
    return session


def refusal(server: str, session: Session) -> object:
    connection = Connection(server)
    return [connection.greet(session), connection.receive()]


def error_of(connection: Connection, frame: bytes) -> int | None:
    connection.send(frame)
    reader = connection.receive()
    if reader is None:
        return None
    reader.integer()
    reader.long()
    return reader.integer()


def command(server: str, word: str) -> str:
    connection = Connection(server)
    connection.socket.sendall(word.encode())
    return connection.input.read().decode()


def main(hosts: str, control_hosts: str) -> None:
    for observe in CASES:
        try:
            control = observe(control_hosts.split(","))
            ours = observe(hosts.split(","))
            failure = None if ours == control else f"ours      {ours}\nZooKeeper {control}"
        except (AssertionError, EOFError, OSError) as error:
            failure = repr(error)
        report(observe.__name__.replace("_", " "), failure)


if __name__ == "__main__":
    main(*sys.argv[1:])
