"""Inserts, overwrites, deletes and reads rows at QUORUM, and exits with 1 at a wrong result.

Each partition has one client, which therefore knows all results that a read may have.
"""

import itertools
from collections import defaultdict
from random import Random

from cassandra.cluster import Session

from driver import eventually, expect, run
from load import (
    FAILURES,
    REFUSALS,
    back_off,
    connect_without_retries,
    emit,
    repeat_until_input_ends,
)

CLIENTS = 8
PARTITIONS_PER_CLIENT = 150
ROWS = range(4)
# The rows are so large that a move lasts until the kill.
FILLER = bytes(4000)


class Client:
    def __init__(self, session: Session, number: int) -> None:
        self.session = session
        self.insert = session.prepare(
            "INSERT INTO versions (k, n, version, filler) VALUES (?, ?, ?, ?)"
        )
        self.delete_row = session.prepare("DELETE FROM versions WHERE k = ? AND n = ?")
        self.delete_partition = session.prepare("DELETE FROM versions WHERE k = ?")
        self.select = session.prepare("SELECT n, version FROM versions WHERE k = ?")

        self.random = Random(number)
        self.keys = range(number * PARTITIONS_PER_CLIENT, (number + 1) * PARTITIONS_PER_CLIENT)
        self.unwritten = list(itertools.product(self.keys, ROWS))
        self.versions = itertools.count()
        # For each row, the last certain version and all later attempts. None is a deletion.
        self.possible: dict[tuple[int, int], list[int | None]] = defaultdict(lambda: [None])

    def step(self) -> None:
        if self.unwritten:
            key, row = self.unwritten.pop()
            self.write(key, row, next(self.versions))
            return

        key = self.choose_key()
        choice = self.random.random()
        if choice < 0.1:
            is_acknowledged = self.write(key, None, None)
        elif choice < 0.3:
            is_acknowledged = self.write(key, self.random.choice(ROWS), None)
        else:
            is_acknowledged = self.write(key, self.random.choice(ROWS), next(self.versions))
        if is_acknowledged:
            emit("acknowledged")
        self.read(self.random.choice([key, self.choose_key()]))

    def choose_key(self) -> int:
        """Most keys are cold, so that no later write or read repair hides a loss."""
        return self.keys[int(self.random.random() ** 4 * len(self.keys))]

    def write(self, key: int, row: int | None, version: int | None) -> bool:
        affected = ROWS if row is None else [row]
        try:
            if row is None:
                self.session.execute(self.delete_partition, [key])
            elif version is None:
                self.session.execute(self.delete_row, [key, row])
            else:
                self.session.execute(self.insert, [key, row, version, FILLER])
        except FAILURES as error:
            if not isinstance(error, REFUSALS):
                for each in affected:
                    self.possible[key, each].append(version)
            back_off(error)
            return False

        for each in affected:
            self.possible[key, each] = [version]
        return True

    def read(self, key: int) -> None:
        try:
            found = dict(list(self.session.execute(self.select, [key])))
        except FAILURES as error:
            back_off(error)
            return
        for row in ROWS:
            self.observe(key, row, found.get(row))

    def observe(self, key: int, row: int, version: int | None) -> None:
        possible = self.possible[key, row]
        assert version in possible, f"row {key}, {row} has {version}, and not one of {possible}"
        # Blocking read repair makes quorum reads monotonic.
        del possible[: possible.index(version)]


def scan(session: Session, clients: list[Client]) -> bool:
    try:
        rows = list(session.execute("SELECT k, n, version FROM versions"))
    except FAILURES as error:
        back_off(error)
        return False

    found = {(key, row): version for key, row, version in rows}
    expect(len(found), len(rows))
    for client in clients:
        for key, row in itertools.product(client.keys, ROWS):
            client.observe(key, row, found.pop((key, row), None))
    expect(found, {})
    return True


def load() -> None:
    session = connect_without_retries()
    session.default_fetch_size = 500
    clients = [Client(session, number) for number in range(CLIENTS)]
    repeat_until_input_ends([client.step for client in clients])
    eventually(lambda: scan(session, clients))


run(load)
