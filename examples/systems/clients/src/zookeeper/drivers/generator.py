"""Makes random requests for a small subtree. README.md lists the requests that it avoids."""

import base64
import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from random import Random

from jute import Acl, Field, Long, Op, Part
from request import Request, Tolerance

INVALID_PATH = Tolerance(-8, "an invalid path gets -8, where ZooKeeper often only looks it up")
UNSUPPORTED = Tolerance(-6, "reconfiguration, SASL and a multi of reads get -6")
TTL_PART = Tolerance(-6, "a multi that creates a node with a ttl gets -6 as a whole")

OPEN = [Acl(31, "world", "anyone")]
CREDENTIALS = [b"ann:secret", b"bob:word", b"ann:wrong", b"colonless", b"eve:a:b"]
INVALID_ACLS = [
    Acl(31, "world", "someone"),
    Acl(31, "digest", "ann"),
    Acl(31, "digest", "a:b:c"),
    Acl(31, "ip", "127.0.0"),
    Acl(31, "ip", "127.0.0.1/33"),
    Acl(31, "unknown", "x"),
]
ADDRESSES = ["127.0.0.1", "127.0.0.0/8", "0.0.0.0/0", "127.0.0.2", "127.0.0.2/31", "10.0.0.0/8"]
NAMES = ["a", "b", "c", "ab", "\u00e9 .x"]
INVALID_ENDS = ["/", "//a", "/.", "/..", "/./a", "/a\0", "/\x01", "/\x7f", "/\ue000"]
END_OF_MULTI: list[Field] = [-1, True, -1]
EPHEMERAL = 1
SEQUENTIAL = 2
CONTAINER = 4
WITH_TTL = 5
ANY_WATCH = 3


class Mode(Enum):
    PERSISTENT = 0
    RECURSIVE = 1
    ONE_TIME = 2


@dataclass
class Link:
    """The facts about a connection that limit its requests."""

    server: int
    # The mode of each path on which the connection may have a watch.
    modes: dict[str, Mode] = field(default_factory=dict)

    def claim(self, path: str, mode: Mode) -> bool:
        return self.modes.setdefault(path, mode) == mode


class Generator:
    def __init__(self, random: Random, root: str) -> None:
        self.random = random
        self.root = root
        # The nodes below the root that probably exist.
        self.nodes: list[str] = []

    def burst(self, link: Link, is_alone: bool) -> list[Request]:
        """Returns requests that are sent without waiting for their responses."""
        length = self.random.choice([1, 1, 1, 2, 3, 6])
        requests = [self.pipelined(link, is_alone)]
        while len(requests) < length and requests[-1].op != Op.SET_ACL:
            requests.append(self.pipelined(link, is_alone))
        return requests

    def pipelined(self, link: Link, is_alone: bool) -> Request:
        """Returns a request that keeps its place among others, and the connection open."""
        makers: dict[Callable[[], Request], int] = {
            lambda: self.write(self.create()): 20,
            lambda: self.write(self.delete()): 8,
            lambda: self.write(self.set_data()): 10,
            lambda: Request(Op.SET_ACL, [self.node(), self.acls(0.3), self.version()]): 4,
            self.multi: 10,
            lambda: self.watched_read(link): 28,
            self.plain_read: 12,
            lambda: self.add_watch(link): 6,
            lambda: self.drop_watch(link, is_alone): 6,
            self.invalid_path: 4,
        }
        return self.random.choices(list(makers), list(makers.values()))[0]()

    def solitary(self) -> Request:
        """Returns a request that ZooKeeper may answer ahead of earlier ones, or a last one."""
        unknown = self.random.choice([Op.UNKNOWN_SMALL, Op.UNKNOWN_LARGE])
        digest = Request(Op.AUTH, [0, "digest", self.random.choice(CREDENTIALS)])
        no_members: list[Field] = [None, None, None, Long(-1)]
        others = [
            Request(Op.AUTH, [0, "ip", b"10.0.0.1"]),
            Request(Op.AUTH, [0, "unknown", b"x"], ends_connection=True),
            Request(unknown, [], ends_connection=True),
            Request(Op.SASL, [b"token"], ends_connection=True, tolerance=UNSUPPORTED),
            Request(Op.RECONFIGURE, no_members, ends_connection=True, tolerance=UNSUPPORTED),
        ]
        close = Request(Op.CLOSE, [], ends_connection=True)
        return self.random.choices([digest, close, self.random.choice(others)], [6, 2, 2])[0]

    def set_watches(self, link: Link, writes: int) -> Request:
        """Returns the first request of a client that has missed some of `writes`."""
        op = self.random.choice([Op.SET_WATCHES, Op.SET_WATCHES2])
        modes = [Mode.ONE_TIME] * 3
        if op == Op.SET_WATCHES2:
            modes += [Mode.PERSISTENT, Mode.RECURSIVE]
        lists: list[Field] = []
        for mode in modes:
            paths = sorted({self.readable() for _ in range(self.random.randrange(4))})
            lists.append([path for path in paths if link.claim(path, mode)])
        return Request(op, lists, after_write=max(0, writes - self.random.randint(1, 20)))

    def write(self, part: Part) -> Request:
        return Request(part.op, list(part.fields))

    def multi(self) -> Request:
        makers = [self.create, self.create, self.delete, self.set_data, self.check]
        parts = [self.random.choice(makers)() for _ in range(self.random.randrange(5))]
        if self.chance(0.3):
            # Later parts see the effects of earlier ones.
            path = self.new_node()
            parts[:0] = [
                Part(Op.CREATE, [path, b"", OPEN, self.random.choice([0, CONTAINER])]),
                Part(Op.CREATE, [f"{path}/s", b"", OPEN, SEQUENTIAL]),
                Part(Op.SET_DATA, [path, self.data(), 0]),
                Part(Op.CHECK, [path, 1]),
                Part(Op.DELETE, [f"{path}/s0000000000", 0]),
            ][: self.random.randint(2, 5)]
        if self.chance(0.03):
            parts.append(Part(Op.CHECK, [self.node() + "/", -1]))
        has_ttl = any(part.op == Op.CREATE_TTL for part in parts)
        return Request(Op.MULTI, [*parts, *END_OF_MULTI], tolerance=TTL_PART if has_ttl else None)

    def create(self) -> Part:
        path = self.new_node()
        op = self.random.choice([Op.CREATE, Op.CREATE2])
        flags = self.random.choice([0, 0, 0, 0, EPHEMERAL, EPHEMERAL, SEQUENTIAL, CONTAINER])
        if flags == EPHEMERAL and self.chance(0.3):
            flags |= SEQUENTIAL
        if flags & SEQUENTIAL and self.chance(0.2):
            path = self.readable() + "/"
        if self.chance(0.03):
            flags = self.random.choice([-1, WITH_TTL, 7])
        if flags == CONTAINER:
            op = Op.CREATE_CONTAINER
        fields: list[Field] = [path, self.data(), self.acls(0.85), flags]
        if flags == WITH_TTL:
            return Part(Op.CREATE_TTL, [*fields, Long(60_000)])
        return Part(op, fields)

    def delete(self) -> Part:
        return Part(Op.DELETE, [self.node(), self.version()])

    def set_data(self) -> Part:
        return Part(Op.SET_DATA, [self.readable(), self.data(), self.version()])

    def check(self) -> Part:
        return Part(Op.CHECK, [self.readable(), self.version()])

    def watched_read(self, link: Link) -> Request:
        op = self.random.choice([Op.EXISTS, Op.GET_DATA, Op.CHILDREN, Op.CHILDREN2])
        path = self.readable()
        return Request(op, [path, self.chance(0.7) and link.claim(path, Mode.ONE_TIME)])

    def plain_read(self) -> Request:
        path = self.readable()
        prefix = self.random.choice([path, f"{path}/", f"{self.root}/a", "/"])
        reads = [Part(op, [self.readable(), False]) for op in (Op.GET_DATA, Op.CHILDREN)]
        requests = [
            Request(Op.GET_ACL, [path]),
            Request(Op.DESCENDANTS, [path]),
            Request(Op.EPHEMERALS, [prefix]),
            Request(Op.MULTI_READ, [*reads, *END_OF_MULTI], tolerance=UNSUPPORTED),
            Request(Op.SYNC, [path]),
            Request(Op.WHO_AM_I, []),
            Request(Op.PING, []),
        ]
        return self.random.choices(requests, [5, 2, 2, 1, 1, 1, 1])[0]

    def add_watch(self, link: Link) -> Request:
        path = self.readable()
        mode = self.random.choice([Mode.PERSISTENT, Mode.RECURSIVE])
        if link.claim(path, mode):
            return Request(Op.ADD_WATCH, [path, mode.value])
        del link.modes[path]
        return Request(Op.REMOVE_WATCHES, [path, ANY_WATCH])

    def drop_watch(self, link: Link, is_alone: bool) -> Request:
        path = self.random.choice([*link.modes, self.readable()])
        kind = self.random.randint(1, ANY_WATCH)
        if is_alone and self.chance(0.6):
            return Request(Op.CHECK_WATCHES, [path, kind])
        if link.modes.get(path, Mode.ONE_TIME) != Mode.ONE_TIME:
            kind = ANY_WATCH
        if kind == ANY_WATCH:
            link.modes.pop(path, None)
        return Request(Op.REMOVE_WATCHES, [path, kind])

    def invalid_path(self) -> Request:
        path = self.readable() + self.random.choice(INVALID_ENDS)
        if self.chance(0.1):
            path = self.node().removeprefix("/")
        rests: dict[Op, list[Field]] = {
            Op.CREATE: [b"", OPEN, 0],
            Op.DELETE: [-1],
            Op.SET_DATA: [b"", -1],
            Op.SET_ACL: [OPEN, -1],
            Op.EXISTS: [False],
            Op.GET_DATA: [False],
            Op.CHILDREN: [False],
            Op.GET_ACL: [],
            Op.DESCENDANTS: [],
            Op.SYNC: [],
            Op.REMOVE_WATCHES: [ANY_WATCH],
        }
        op = self.random.choice(list(rests))
        return Request(op, [path, *rests[op]], tolerance=INVALID_PATH)

    def readable(self) -> str:
        """Returns a node or the root, which must keep its ACL and must not be deleted."""
        return self.root if self.chance(0.15) else self.node()

    def node(self) -> str:
        if self.nodes and self.chance(0.85):
            return self.random.choice(self.nodes)
        return self.new_node()

    def new_node(self) -> str:
        parent = self.random.choice(self.nodes) if self.nodes and self.chance(0.55) else self.root
        if self.chance(0.03):
            parent += "/missing"
        return f"{parent}/{self.random.choice(NAMES)}"

    def data(self) -> bytes | None:
        return self.random.choice([None, b"", self.random.randbytes(self.random.randint(1, 8))])

    def version(self) -> int:
        return -1 if self.chance(0.65) else self.random.choice([0, 0, 0, 1, 1, 2, -2])

    def acls(self, open_share: float) -> list[Acl] | None:
        if self.chance(open_share):
            return OPEN
        if self.chance(0.15):
            return self.random.choice([None, [], [*OPEN, self.random.choice(INVALID_ACLS)]])
        acls = [self.acl() for _ in range(self.random.randint(1, 3))]
        return acls + acls[:1] if self.chance(0.1) else acls

    def acl(self) -> Acl:
        permissions = self.random.choice([31, self.random.randrange(32)])
        credentials = self.random.choice(CREDENTIALS[:2])
        user = credentials.partition(b":")[0]
        digest = user + b":" + base64.b64encode(hashlib.sha1(credentials).digest())
        ids = {
            "world": "anyone",
            "auth": "",
            "digest": digest.decode(),
            "ip": self.random.choice(ADDRESSES),
        }
        scheme = self.random.choice(list(ids))
        return Acl(permissions, scheme, ids[scheme])

    def chance(self, share: float) -> bool:
        return self.random.random() < share
