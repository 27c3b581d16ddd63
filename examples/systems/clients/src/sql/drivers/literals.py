"""Writes values into a statement, as constants or as parameters."""

import re
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import IntEnum, auto
from random import Random

from psycopg.pq import Format

from driver import Parameter, Request
from tables import BIGINT, INT, SMALLINT, TEXT, TIMESTAMPS, Kind, Type


class Precedence(IntEnum):
    OR = auto()
    AND = auto()
    NOT = auto()
    IS = auto()
    COMPARISON = auto()
    IN = auto()
    CONCATENATION = auto()
    SUM = auto()
    PRODUCT = auto()
    SIGN = auto()
    ATOM = auto()


@dataclass(frozen=True)
class Expression:
    sql: str
    type: Type
    precedence: Precedence = Precedence.ATOM
    # The greatest absolute value or length that any row can give.
    size: int = 0
    is_nullable: bool = True
    is_constant: bool = False

    def at(self, precedence: int) -> str:
        """Adds only the parentheses that are needed, so the parser must know the precedences."""
        return self.sql if self.precedence >= precedence else f"({self.sql})"


class Literals:
    """The literals of one request."""

    def __init__(self, random: Random, has_parameters: bool) -> None:
        self.random = random
        self.has_parameters = has_parameters
        self.parameters: list[Parameter] = []

    def typed(self, type: Type, value: str) -> Expression:
        """Returns a literal that needs no context. An integer gets the type that its size needs."""
        is_parameter = self.has_parameters and self.random.random() < 0.6
        if type.kind == Kind.INTEGER:
            types = [SMALLINT, INT, BIGINT] if is_parameter else [INT, BIGINT]
            type = next(it for it in types if -it.limit - 1 <= int(value) <= it.limit)
        if type.kind == Kind.STRING:
            type = TEXT
        if is_parameter:
            format = self.random.choice(list(Format))
            encoded = binary(type, value) if format == Format.BINARY else value.encode()
            return constant(self.mark(Parameter(type.oid, encoded, format)), type, value)
        sql = {
            Kind.INTEGER: value,
            Kind.BOOLEAN: "true" if value == "t" else "FALSE",
            Kind.STRING: quote(value),
            Kind.TIMESTAMP: f"TIMESTAMP {quote(value)}",
        }[type.kind]
        return constant(sql, type, value)

    def inferred(self, type: Type, value: str | None) -> Expression:
        """Returns a literal for a place that expects `type`, which must be able to hold it."""
        if value is not None and type.kind != Kind.STRING and self.random.random() < 0.7:
            return self.typed(type, value)
        return constant(self.untyped(value and self.spelling(type, value)), type, value)

    def untyped(self, text: str | None) -> str:
        if self.has_parameters and self.random.random() < 0.6:
            return self.mark(Parameter(0, None if text is None else text.encode()))
        return "NULL" if text is None else quote(text)

    def request(self, sql: str, is_ordered: bool = False) -> Request:
        """Numbers the parameters. Those of discarded expressions are left out."""
        if not self.has_parameters:
            return Request(sql, is_ordered=is_ordered)
        used: list[Parameter] = []

        def number(mark: re.Match[str]) -> str:
            used.append(self.parameters[int(mark[1])])
            return f"${len(used)}"

        sql = re.sub("\0([0-9]+)\0", number, sql)
        return Request(sql, used, self.random.choice(list(Format)), is_ordered)

    def mark(self, parameter: Parameter) -> str:
        self.parameters.append(parameter)
        return f"\0{len(self.parameters) - 1}\0"

    def spelling(self, type: Type, value: str) -> str:
        match type.kind:
            case Kind.INTEGER:
                return self.random.choice([value, value, f" {value} ", f"{int(value):+04}"])
            case Kind.BOOLEAN:
                return self.random.choice(BOOLEAN_SPELLINGS[value])
            case Kind.STRING:
                return value
            case Kind.TIMESTAMP:
                return self.random.choice([value, TIMESTAMPS[value]])


def constant(sql: str, type: Type, value: str | None) -> Expression:
    precedence = Precedence.SIGN if sql.startswith("-") else Precedence.ATOM
    size = 0 if value is None else size_of(type, value)
    return Expression(sql, type, precedence, size, is_nullable=value is None, is_constant=True)


def size_of(type: Type, value: str) -> int:
    return abs(int(value)) if type.kind == Kind.INTEGER else len(value)


def quote(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def binary(type: Type, value: str) -> bytes:
    match type.kind:
        case Kind.INTEGER:
            return int(value).to_bytes((type.limit.bit_length() + 1) // 8, "big", signed=True)
        case Kind.BOOLEAN:
            return b"\1" if value == "t" else b"\0"
        case Kind.STRING:
            return value.encode()
        case Kind.TIMESTAMP:
            elapsed = datetime.fromisoformat(value) - datetime(2000, 1, 1)
            return (elapsed // timedelta(microseconds=1)).to_bytes(8, "big", signed=True)


BOOLEAN_SPELLINGS = {
    "t": ["t", "TRUE", "yes", "on", "1", " tr "],
    "f": ["f", "False", "n", "off", "0", " fal "],
}
