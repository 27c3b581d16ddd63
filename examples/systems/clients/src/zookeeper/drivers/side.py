"""The sessions of one round at one of the two ensembles."""

import time
from dataclasses import dataclass
from itertools import count

import answers
from connection import Connection, Session
from driver import TIMEOUT_SECONDS
from jute import Long, Op, encode
from request import EVENT_XID, FIXED_XIDS, Request


@dataclass
class Answer:
    """A response, and the events that have arrived before it."""

    events: list[str]
    response: str

    def is_lost(self) -> bool:
        return self.response.startswith("lost")

    def __str__(self) -> str:
        return "; ".join([*self.events, self.response])


class Side:
    def __init__(self, hosts: str) -> None:
        self.addresses = hosts.split(",")
        self.names = answers.Names()
        self.sessions: dict[str, Session] = {}
        self.connections: dict[str, Connection] = {}
        self.xids = count(1)

    def connect(self, name: str, server: int) -> None:
        """Resumes the session `name` at a server, or begins it."""
        if name in self.connections:
            self.connections.pop(name).close()
        asked = self.sessions.get(name, Session())
        deadline = time.monotonic() + TIMEOUT_SECONDS
        # ZooKeeper refuses a client that has seen a later state.
        while True:
            connection = Connection(self.addresses[server])
            if session := connection.greet(asked, self.names.last_zxid):
                break
            connection.close()
            assert time.monotonic() < deadline, f"server {server} refuses session {name}"
            time.sleep(0.01)
        assert session.timeout_ms > 0, f"session {name} has expired"
        assert asked.id == 0 or session == asked, f"{asked} is resumed as {session}"
        self.connections[name] = connection
        self.sessions[name] = session
        self.names.sessions[session.id] = name

    def ask(self, name: str, requests: list[Request]) -> list[Answer]:
        """Sends all requests before it reads the first response."""
        xids = [FIXED_XIDS.get(request.op) or next(self.xids) for request in requests]
        self.connections[name].send(*map(self.frame, xids, requests))
        found = [self.receive(name, xid, request.op) for xid, request in zip(xids, requests)]
        if requests[-1].op == Op.CLOSE:
            self.connections.pop(name).close()
            del self.sessions[name]
        return found

    def catch_up(self, name: str) -> list[str]:
        """Returns the events of a session up to the last write of any session."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        events = []
        # At ZooKeeper's leader, a sync can overtake a write that a follower has answered.
        while True:
            [answer] = self.ask(name, [Request(Op.SYNC, ["/"])])
            events += answer.events
            if answer.response == "ok /":
                return events
            is_behind = answer.response.startswith("ok")
            assert is_behind and time.monotonic() < deadline, f"a sync of {name}: {answer}"

    def settle(self) -> None:
        """Waits until all servers have applied the last write."""
        for server in range(len(self.addresses)):
            name = f"observer {server}"
            if name not in self.sessions:
                self.connect(name, server)
            self.catch_up(name)

    def close(self) -> None:
        for connection in self.connections.values():
            connection.send(encode(next(self.xids), Op.CLOSE))
            connection.close()

    def frame(self, xid: int, request: Request) -> bytes:
        header = encode(xid, request.op)
        if request.after_write is not None:
            header += encode(Long(self.names.writes[request.after_write]))
        return header + encode(*request.fields)

    def receive(self, name: str, xid: int, op: Op) -> Answer:
        events: list[str] = []
        try:
            while reader := self.connections[name].receive():
                found = reader.integer()
                if found == xid:
                    return Answer(events, self.names.response(op, reader))
                if found != EVENT_XID:
                    return Answer(events, f"lost: the response has the xid {found}, not {xid}")
                events.append(answers.event(reader))
        except (EOFError, ValueError, OSError) as error:
            return Answer(events, f"lost: {error!r}")
        return Answer(events, "lost: the connection is closed")
