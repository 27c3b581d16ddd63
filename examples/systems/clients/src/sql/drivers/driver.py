"""Connections, answers and the output format that the programs share."""

import json
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path

import psycopg
from psycopg import pq
from psycopg.pq.abc import PGresult

Connection = psycopg.Connection[tuple[object, ...]]


@dataclass(frozen=True)
class Parameter:
    oid: int
    value: bytes | None
    format: pq.Format = pq.Format.TEXT

    def __repr__(self) -> str:
        return f"{self.value!r} of type {self.oid}"


@dataclass
class Request:
    sql: str
    # `None` selects the simple protocol.
    parameters: list[Parameter] | None = None
    result_format: pq.Format = pq.Format.TEXT
    # Whether SQL defines the order of the rows.
    is_ordered: bool = False

    def __str__(self) -> str:
        if self.parameters is None:
            return self.sql
        return f"{self.sql} -- {self.parameters}, {self.result_format.name.lower()} results"


@dataclass
class Result:
    """The result of one statement. The words of an error are not compared."""

    sqlstate: str | None = None
    message: str = field(default="", compare=False)
    tag: str = ""
    # The name and the type OID of each column.
    columns: list[str] = field(default_factory=list)
    rows: list[list[bytes | None]] = field(default_factory=list)

    def __repr__(self) -> str:
        if self.sqlstate:
            return f"{self.sqlstate} ({self.message})"
        return f"{self.tag} {self.columns} {self.rows}" if self.columns else self.tag


@dataclass
class Answer:
    results: list[Result]
    status: pq.TransactionStatus

    @property
    def sqlstate(self) -> str | None:
        return self.results[-1].sqlstate

    def __str__(self) -> str:
        return f"{self.status.name} {self.results}"


def address(port: int | str) -> str:
    return f"host=127.0.0.1 port={port} user=postgres dbname=postgres connect_timeout=5"


def connect(port: int | str) -> Connection:
    return psycopg.connect(address(port), autocommit=True)


def ask(connection: Connection, request: Request) -> Answer:
    """Sends a request through libpq, so that no conversion hides a difference in the bytes."""
    wire = connection.pgconn
    wire.nonblocking = 0
    if request.parameters is None:
        wire.send_query(request.sql.encode())
    else:
        wire.send_query_params(
            request.sql.encode(),
            [parameter.value for parameter in request.parameters],
            [parameter.oid for parameter in request.parameters],
            [parameter.format for parameter in request.parameters],
            request.result_format,
        )
    results = [read(result, request.is_ordered) for result in iter(wire.get_result, None)]
    return Answer(results, pq.TransactionStatus(wire.transaction_status))


def read(result: PGresult, is_ordered: bool) -> Result:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        sqlstate = result.error_field(pq.DiagnosticField.SQLSTATE) or b"lost connection"
        message = result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or b""
        return Result(sqlstate.decode(), message.decode())
    places = range(result.nfields)
    columns = [f"{(result.fname(place) or b'').decode()}:{result.ftype(place)}" for place in places]
    rows = [[result.get_value(row, place) for place in places] for row in range(result.ntuples)]
    if not is_ordered:
        rows.sort(key=repr)
    return Result(tag=(result.command_status or b"").decode(), columns=columns, rows=rows)


def sections(name: str) -> dict[str, list[str]]:
    """Returns the lines of a file in this directory, under the comments that precede them."""
    found: dict[str, list[str]] = {}
    lines: list[str] = []
    for line in Path(__file__).with_name(name).read_text(encoding="utf-8").splitlines():
        if line.startswith("-- "):
            lines = found.setdefault(line.removeprefix("-- "), [])
        elif line:
            lines.append(line)
    return found


def first_difference(ours: list[str], control: list[str]) -> str | None:
    for number, (found, expected) in enumerate(zip_longest(ours, control), 1):
        if found != expected:
            return f"line {number}\nours       {found}\nPostgreSQL {expected}"
    return None


def report(name: str, failure: str | None) -> None:
    print(json.dumps({"name": name, "failure": failure}), flush=True)
