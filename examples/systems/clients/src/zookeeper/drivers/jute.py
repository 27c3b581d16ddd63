"""ZooKeeper's encoding, and the types of its requests."""

import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import TypeVar

Item = TypeVar("Item")


class Op(IntEnum):
    CLOSE = -11
    ERROR = -1
    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    CHILDREN = 8
    SYNC = 9
    PING = 11
    CHILDREN2 = 12
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    RECONFIGURE = 16
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    SET_WATCHES = 101
    SASL = 102
    EPHEMERALS = 103
    DESCENDANTS = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106
    WHO_AM_I = 107
    # No version of ZooKeeper has these types.
    UNKNOWN_SMALL = 10
    UNKNOWN_LARGE = 999


@dataclass(frozen=True, order=True)
class Acl:
    permissions: int
    scheme: str
    id: str

    def __repr__(self) -> str:
        return f"{self.scheme}:{self.id}:{self.permissions}"


@dataclass(frozen=True)
class Long:
    """A number of 64 bits. A plain `int` is encoded with 32."""

    value: int


@dataclass(frozen=True)
class Part:
    """One operation of a multi."""

    op: Op
    fields: Sequence["Field"]

    def __repr__(self) -> str:
        return f"{self.op.name}{list(self.fields)}"


Field = bool | int | Long | str | bytes | None | Acl | Part | list[str] | list[Acl]


def encode(*fields: Field) -> bytes:
    return b"".join(map(encode_field, fields))


def encode_field(field: Field) -> bytes:
    match field:
        case bool():
            return struct.pack(">?", field)
        case int():
            return struct.pack(">i", field)
        case Long():
            return struct.pack(">q", field.value)
        case str():
            return encode(field.encode())
        case bytes():
            return encode(len(field)) + field
        case None:
            return encode(-1)
        case Acl():
            return encode(field.permissions, field.scheme, field.id)
        case Part():
            return encode(field.op, False, -1, *field.fields)
        case list():
            return encode(len(field), *field)


class Reader:
    """Consumes a frame. Raises `EOFError` at its end."""

    def __init__(self, frame: bytes) -> None:
        self.rest = frame

    def take(self, length: int) -> bytes:
        if not 0 <= length <= len(self.rest):
            raise EOFError(f"{length} bytes are needed, and {len(self.rest)} are left")
        taken, self.rest = self.rest[:length], self.rest[length:]
        return taken

    def boolean(self) -> bool:
        return self.take(1) != b"\0"

    def integer(self) -> int:
        return int.from_bytes(self.take(4), "big", signed=True)

    def long(self) -> int:
        return int.from_bytes(self.take(8), "big", signed=True)

    def buffer(self) -> bytes | None:
        length = self.integer()
        return None if length == -1 else self.take(length)

    def string(self) -> str:
        buffer = self.buffer()
        return "<null>" if buffer is None else buffer.decode(errors="backslashreplace")

    def acl(self) -> Acl:
        return Acl(self.integer(), self.string(), self.string())

    def vector(self, read: Callable[[], Item]) -> list[Item]:
        count = self.integer()
        if count < 0:
            raise EOFError("a vector is null")
        return [read() for _ in range(count)]
