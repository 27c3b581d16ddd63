"""Changes rows with lightweight transactions, and prints the history for `quorate-check`."""

import itertools
import json
import time
from functools import partial
from random import Random

from cassandra import ConsistencyLevel
from cassandra.cluster import ResultSet

from driver import eventually, run
from load import (
    FAILURES,
    REFUSALS,
    back_off,
    connect_without_retries,
    emit,
    repeat_until_input_ends,
)

CLIENTS = 16
ROWS_PER_PARTITION = 2
# The rows in use are a window that slides, so that all ranges of the ring get some.
WINDOW_ROWS = 12
CALLS_PER_ROW = 100


class Registers:
    """A missing row is a register with the value None."""

    def __init__(self) -> None:
        self.session = connect_without_retries()
        prepare = self.session.prepare
        self.insert = prepare("INSERT INTO registers (k, n, v) VALUES (?, ?, ?) IF NOT EXISTS")
        self.update = prepare("UPDATE registers SET v = ? WHERE k = ? AND n = ? IF v = ?")
        self.delete = prepare("DELETE FROM registers WHERE k = ? AND n = ? IF v = ?")
        self.select = prepare("SELECT v FROM registers WHERE k = ? AND n = ?")
        self.select.consistency_level = ConsistencyLevel.SERIAL

        self.calls = itertools.count()
        self.processes = itertools.count()
        # All clients share their last results, so that they compete with the same condition.
        self.seen: dict[int, int | None] = {}

    def step(self, random: Random) -> None:
        call = next(self.calls)
        row = call // CALLS_PER_ROW + random.randrange(WINDOW_ROWS)
        old = self.seen.setdefault(row, None)
        choice = random.random()
        if choice < 0.2:
            self.read(row)
        elif choice < 0.3 or old is None:
            self.compare_and_set(row, None, call)
        elif choice < 0.4:
            self.compare_and_set(row, old, None)
        else:
            self.compare_and_set(row, old, call)

    def read(self, row: int) -> bool:
        called = time.monotonic_ns()
        try:
            found = self.session.execute(self.select, key_of(row)).one()
        except FAILURES as error:
            back_off(error)
            return False
        self.observe(row, called, found.v if found else None)
        return True

    def compare_and_set(self, row: int, old: int | None, new: int | None) -> None:
        called = time.monotonic_ns()
        operation = {"f": "cas", "key": row, "value": [old, new]}
        try:
            result = self.send(row, old, new)
        except FAILURES as error:
            self.record(called, "fail" if isinstance(error, REFUSALS) else "info", operation)
            back_off(error)
            return

        if result.was_applied:
            self.record(called, "ok", operation)
            self.seen[row] = new
            return
        # A failed condition returns the current value, which is checked as a read.
        found = getattr(result.one(), "v", None)
        assert found != old, f"row {row} has the expected {old}, but {new} was not applied"
        self.observe(row, called, found)

    def send(self, row: int, old: int | None, new: int | None) -> ResultSet:
        if old is None:
            return self.session.execute(self.insert, [*key_of(row), new])
        if new is None:
            return self.session.execute(self.delete, [*key_of(row), old])
        return self.session.execute(self.update, [new, *key_of(row), old])

    def observe(self, row: int, called: int, value: int | None) -> None:
        self.record(called, "ok", {"f": "read", "key": row, "value": value})
        self.seen[row] = value

    def record(self, called: int, outcome: str, operation: dict[str, object]) -> None:
        """Each call is a process of its own, because an unknown outcome ends a process."""
        process = next(self.processes)
        for kind, at in [("invoke", called), (outcome, time.monotonic_ns())]:
            emit(json.dumps({"process": process, "type": kind, **operation, "time": at}))


def key_of(row: int) -> tuple[int, int]:
    return divmod(row, ROWS_PER_PARTITION)


def load() -> None:
    registers = Registers()
    repeat_until_input_ends([partial(registers.step, Random(seed)) for seed in range(CLIENTS)])
    # A lost write shows only in a later read.
    for row in list(registers.seen):
        eventually(partial(registers.read, row))


run(load)
