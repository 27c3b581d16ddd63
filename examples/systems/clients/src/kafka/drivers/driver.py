"""The command line and the text formats that the Python drivers share."""

import asyncio
import json
import signal
import sys
import threading
from collections.abc import Callable, Iterable, Iterator

# Kafka's shortest session, so that a dead member is noticed soon.
SESSION_MS = 6000
HEARTBEAT_MS = 500
COMMIT_MS = 200
TIMEOUT_SECONDS = 20


def run(connect: Callable[[str], object]) -> None:
    """Calls the method that the command line names, and prints its result."""
    brokers, operation, *arguments = sys.argv[1:]
    result = getattr(connect(brokers), operation)(*arguments)
    if asyncio.iscoroutine(result):
        result = asyncio.run(result)
    if result is not None:
        print(json.dumps(result))


def input_messages() -> Iterator[tuple[bytes, bytes]]:
    """Yields the key and the value of each input line."""
    for line in sys.stdin.buffer:
        key, value = line.rstrip(b"\n").split(b":", 1)
        yield key, value


def input_steps() -> Iterator[list[str]]:
    """Yields the words of each input line, and prints the line once the caller has done it."""
    for line in sys.stdin:
        yield line.split()
        print(line, end="", flush=True)


def numbered(first: int, end: int) -> Iterator[tuple[bytes, bytes]]:
    """Yields the same keys and values as `messages::numbered`."""
    for number in range(first, end):
        yield b"%08d" % number, b"%0200d" % number


def print_message(partition: int, offset: int, key: bytes, value: bytes) -> None:
    """Prints without buffering, so that no offset is committed before its line is written."""
    print(f"{partition} {offset} {key.decode()}:{value.decode()}", flush=True)


def termination() -> threading.Event:
    """Returns an event that SIGTERM sets."""
    event = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: event.set())
    return event


def parse_settings(settings: Iterable[str]) -> dict[str, str]:
    return dict(setting.split("=", 1) for setting in settings)
