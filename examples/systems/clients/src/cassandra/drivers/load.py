"""Runs concurrent clients until the input ends."""

import os
import sys
import threading
import time
from collections.abc import Callable

from cassandra import ConsistencyLevel, OperationTimedOut, Timeout, Unavailable
from cassandra.cluster import ExecutionProfile, NoHostAvailable, Session
from cassandra.connection import ConnectionException
from cassandra.policies import FallthroughRetryPolicy
from cassandra.protocol import IsBootstrappingErrorMessage, OverloadedErrorMessage

from driver import connect

# After these errors, a write must have had no effect.
REFUSALS = (Unavailable, OverloadedErrorMessage, IsBootstrappingErrorMessage)
FAILURES = (*REFUSALS, Timeout, OperationTimedOut, ConnectionException, NoHostAvailable)


def connect_without_retries() -> Session:
    """A retry by the driver would hide the unknown outcome of the first attempt."""
    profile = ExecutionProfile(
        retry_policy=FallthroughRetryPolicy(), consistency_level=ConsistencyLevel.QUORUM
    )
    return connect("shop", profile)


def repeat_until_input_ends(steps: list[Callable[[], None]]) -> None:
    """Gives each step a thread. An exception in one of them ends the process."""
    is_over = threading.Event()

    def repeat(step: Callable[[], None]) -> None:
        while not is_over.is_set():
            step()

    threading.excepthook = crash
    threads = [threading.Thread(target=repeat, args=[step]) for step in steps]
    for thread in threads:
        thread.start()

    sys.stdin.read()
    is_over.set()
    for thread in threads:
        thread.join()
    # The thread with which the driver reconnects may raise while the interpreter exits.
    threading.excepthook = threading.__excepthook__


def crash(failure: threading.ExceptHookArgs) -> None:
    print(repr(failure.exc_value), file=sys.stderr)
    os._exit(1)


def back_off(error: Exception) -> None:
    os.write(2, f"{time.strftime('%X')} {error!r}\n".encode())
    time.sleep(0.05)


def emit(text: str) -> None:
    """One system call keeps the lines of different threads apart."""
    os.write(1, f"{text}\n".encode())
