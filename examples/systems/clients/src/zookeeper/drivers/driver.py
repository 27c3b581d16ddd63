"""The output format and the assertions that the programs share."""

import json
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import zip_longest

# The time limit for anything that must happen. An expiry after an election takes a fifth of it.
TIMEOUT_SECONDS = 60


def report(name: str, failure: str | None) -> None:
    print(json.dumps({"name": name, "failure": failure}), flush=True)


def report_difference(reason: str) -> None:
    """Lists an intended difference from ZooKeeper."""
    print(f"differs: {reason}", flush=True)


def inject(fault: str) -> None:
    """Asks the parent process for a fault, and waits until it has happened."""
    print(f"fault: {fault}", flush=True)
    expect(sys.stdin.readline(), "done\n")


def expect(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r:.300}\nfound    {found!r:.300}"


def eventually(observe: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (found := observe()) != expected and time.monotonic() < deadline:
        time.sleep(0.05)
    expect(found, expected)


@contextmanager
def raises(error: type[Exception]) -> Iterator[None]:
    try:
        yield
    except error:
        return
    raise AssertionError(f"expected {error.__name__}")


def first_difference(ours: list[str], control: list[str]) -> str | None:
    for number, (found, expected) in enumerate(zip_longest(ours, control), 1):
        if found != expected:
            before = f", after {ours[number - 2]}" if number > 1 else ""
            return f"line {number}{before}\nours      {found}\nZooKeeper {expected}"
    return None
