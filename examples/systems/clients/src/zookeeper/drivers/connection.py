"""Frames and the handshake over a plain socket, so that no library hides a difference."""

import socket
from contextlib import suppress
from dataclasses import dataclass

from jute import Field, Long, Reader, encode

SILENCE_SECONDS = 15


@dataclass(frozen=True)
class Session:
    """The fields of a handshake. The defaults ask for a new session."""

    timeout_ms: int = 40_000
    id: int = 0
    password: bytes = bytes(16)


class Connection:
    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), SILENCE_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def greet(self, session: Session, last_zxid: int = 0) -> Session | None:
        """Returns the answer to a handshake, or `None` if the server closes the connection."""
        self.send(encode(*handshake(session, last_zxid), False))
        reader = self.receive()
        if reader is None:
            return None
        assert reader.integer() == 0, "the version of the protocol is not 0"
        return Session(reader.integer(), reader.long(), reader.buffer() or b"")

    def send(self, *frames: bytes) -> None:
        # The next `receive` reports a closed connection.
        with suppress(ConnectionError):
            self.socket.sendall(encode(*frames))

    def receive(self) -> Reader | None:
        """Returns the next frame, or `None` if the server has closed the connection."""
        try:
            length = Reader(self.input.read(4)).integer()
            return Reader(Reader(self.input.read(length)).take(length))
        except (EOFError, ConnectionError):
            return None

    def close(self) -> None:
        """Waits until the server has closed its side, and so has dropped the watches."""
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_WR)
            self.input.read()
        self.input.close()
        self.socket.close()


def handshake(session: Session, last_zxid: int = 0) -> list[Field]:
    """Returns the fields that precede the optional flag for read-only clients."""
    return [0, Long(last_zxid), session.timeout_ms, Long(session.id), session.password]
