"""Turns responses into text that has no id and no time, but keeps their relations."""

import time

from jute import Op, Reader
from request import WRITES

EVENT_TYPES = {1: "created", 2: "deleted", 3: "data changed", 4: "children changed"}
CONNECTED = 3
CLOCK_ERROR_MS = 3_600_000

# ZooKeeper answers these types, and unknown ones, with a zxid of 0 or -1.
WITHOUT_ZXID = {Op.AUTH, Op.SASL}
UNIMPLEMENTED = -6


class Names:
    """Names the zxids of one ensemble after the successful writes that have taken them."""

    def __init__(self) -> None:
        self.writes: list[int] = []
        self.last_zxid = 0
        self.sessions: dict[int, str] = {0: "none"}
        self.numbers: dict[int, int] = {}
        self.times: dict[int, int] = {}

    def response(self, op: Op, reader: Reader) -> str:
        """Describes a response whose xid has been read."""
        zxid = reader.long()
        error = reader.integer()
        words = [f"error {error}" if error else "ok"]
        if op in WRITES and not error and not is_failed_multi(op, reader):
            if zxid <= self.last_zxid:
                words.append("with a zxid that is not new")
            self.numbers[zxid] = len(self.writes)
            self.writes.append(zxid)
            self.last_zxid = zxid
        elif op not in WITHOUT_ZXID and error != UNIMPLEMENTED and zxid < self.last_zxid:
            words.append("with a zxid before the last write")
        if not error:
            words.append(self.body(op, reader))
        if reader.rest:
            words.append(f"and {len(reader.rest)} more bytes")
        return " ".join(filter(None, words))

    def body(self, op: Op, reader: Reader) -> str:
        match op:
            case Op.CREATE | Op.SYNC:
                return reader.string()
            case Op.CREATE2 | Op.CREATE_CONTAINER:
                return f"{reader.string()} {self.stat(reader)}"
            case Op.EXISTS | Op.SET_DATA | Op.SET_ACL:
                return self.stat(reader)
            case Op.GET_DATA:
                return f"{reader.buffer()!r} {self.stat(reader)}"
            case Op.GET_ACL:
                # ZooKeeper expands `auth` in the order of a hash set.
                return f"{sorted(reader.vector(reader.acl))} {self.stat(reader)}"
            case Op.CHILDREN | Op.EPHEMERALS:
                return str(sorted(reader.vector(reader.string)))
            case Op.CHILDREN2:
                return f"{sorted(reader.vector(reader.string))} {self.stat(reader)}"
            case Op.DESCENDANTS | Op.ADD_WATCH | Op.ERROR:
                return str(reader.integer())
            case Op.WHO_AM_I:
                return str(sorted(reader.vector(lambda: f"{reader.string()}:{reader.string()}")))
            case Op.SASL:
                return repr(reader.buffer())
            case Op.MULTI | Op.MULTI_READ:
                return self.parts(reader)
            case _:
                return ""

    def parts(self, reader: Reader) -> str:
        parts = []
        while True:
            op = Op(reader.integer())
            is_done = reader.boolean()
            parts.append(f"{op.name}({reader.integer()})")
            if is_done:
                return " | ".join(parts)
            parts[-1] += f" {self.body(op, reader)}"

    def stat(self, reader: Reader) -> str:
        czxid = reader.long()
        mzxid = reader.long()
        fields = {
            "czxid": self.zxid(czxid),
            "mzxid": self.zxid(mzxid),
            "ctime": self.time(reader.long(), czxid),
            "mtime": self.time(reader.long(), mzxid),
            "version": reader.integer(),
            "cversion": reader.integer(),
            "aversion": reader.integer(),
            "owner": self.sessions.get(reader.long(), "unknown"),
            "length": reader.integer(),
            "children": reader.integer(),
            "pzxid": self.zxid(reader.long()),
        }
        return "(" + " ".join(f"{name}={value}" for name, value in fields.items()) + ")"

    def zxid(self, zxid: int) -> str:
        return f"write{self.numbers[zxid]}" if zxid in self.numbers else "unknown"

    def time(self, milliseconds: int, zxid: int) -> str:
        """Checks that a write has one time, wherever it shows, and that this time is recent."""
        if abs(milliseconds - time.time() * 1000) > CLOCK_ERROR_MS:
            return "far"
        return "ok" if self.times.setdefault(zxid, milliseconds) == milliseconds else "changed"


def is_failed_multi(op: Op, reader: Reader) -> bool:
    first = Reader(reader.rest)
    return op == Op.MULTI and first.integer() == Op.ERROR and not first.boolean()


def event(reader: Reader) -> str:
    """Describes an event whose xid has been read. Its zxid is not compared: 3.8 sends -1."""
    reader.long()
    error = reader.integer()
    kind = reader.integer()
    state = reader.integer()
    text = f"event {EVENT_TYPES.get(kind, kind)} {reader.string()}"
    is_usual = error == 0 and state == CONNECTED and not reader.rest
    return text if is_usual else f"{text}, error {error}, state {state}, then {reader.rest!r}"
