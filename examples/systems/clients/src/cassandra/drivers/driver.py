"""The command line, the sessions and the output formats that the Python programs share."""

import json
import re
import sys
import time
import traceback
from collections.abc import Callable, Iterable
from datetime import datetime

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.policies import ConstantReconnectionPolicy

HOST, PORT, OPERATION, *ARGUMENTS = sys.argv[1:]
TIMEOUT_SECONDS = 30
CASES: list[Callable[..., None]] = []


def run(*operations: Callable[..., None]) -> None:
    """Calls the function that the command line names."""
    {operation.__name__: operation for operation in operations}[OPERATION](*ARGUMENTS)


def connect(keyspace: str | None = None, profile: ExecutionProfile | None = None) -> Session:
    """Negotiates the version of the protocol, and discovers the other nodes."""
    profile = profile or ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM)
    cluster = Cluster(
        [HOST],
        port=int(PORT),
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        reconnection_policy=ConstantReconnectionPolicy(0.3, max_attempts=None),
    )
    return cluster.connect(keyspace, wait_for_all_pools=True)


def case(check: Callable[..., None]) -> Callable[..., None]:
    """Registers a function whose name says what it checks."""
    CASES.append(check)
    return check


def run_cases(*arguments: object) -> None:
    for check in CASES:
        judge(check.__name__.replace("_", " "), check, *arguments)


def judge(name: str, check: Callable[..., None], *arguments: object) -> None:
    failure = None
    try:
        check(*arguments)
    except Exception:
        failure = traceback.format_exc(limit=2)
    print(json.dumps({"name": name, "failure": failure}), flush=True)


def expect(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r:.300}\nfound    {found!r:.300}"


def eventually(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "the condition does not become true"
        time.sleep(0.1)


def answer_lines(execute: Callable[[str], Iterable[Iterable[object]]]) -> None:
    """Prints the rows or the error for each statement of the input."""
    for line in sys.stdin:
        try:
            rows = [" | ".join(map(show, row)) for row in execute(line)]
            print(json.dumps({"rows": rows}), flush=True)
        except Exception as error:
            print(json.dumps({"error": with_code(repr(error))}), flush=True)


def with_code(error: str) -> str:
    """Puts the server's code first. The driver's text has it, except for AlreadyExists."""
    if "AlreadyExists" in error:
        return f"2400 {error}"
    code = re.search(r"code=(\w{4})", error)
    return f"{code[1] if code else 'none'} {error}"


def show(cell: object) -> str:
    if cell is None:
        return "null"
    if isinstance(cell, bytes):
        return f"0x{cell.hex()}"
    if isinstance(cell, datetime):
        return f"{cell:%Y-%m-%d %H:%M:%S.%f}+0000"
    return str(cell)
