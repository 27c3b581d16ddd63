"""Appends to lists and reads them until the input ends, and prints the history.

A call is printed before it is sent, and its outcome after it has arrived. The order of the lines
is therefore the order of real time, and needs no clock.
"""

import itertools
import json
import os
import sys
import threading
import time
from dataclasses import dataclass, replace
from random import Random

import psycopg

from driver import Connection, connect


@dataclass(frozen=True)
class Operation:
    key: int
    # The element to append, or `None` for a read.
    element: int | None = None
    found: list[int] | None = None

    def run(self, connection: Connection) -> "Operation":
        if self.element is not None:
            connection.execute(APPEND, [self.key, f" {self.element}"])
            return self
        row = connection.execute("SELECT elements FROM lists WHERE id = %s", [self.key]).fetchone()
        return replace(self, found=[int(it) for it in str(row[0]).split()] if row else [])

    def words(self) -> list[object]:
        is_read = self.element is None
        return ["r", self.key, self.found] if is_read else ["append", self.key, self.element]


class Workload:
    def __init__(self, level: str) -> None:
        self.level = level
        self.is_over = threading.Event()
        self.lock = threading.Lock()
        self.processes = itertools.count()
        self.appends = [0] * LANES

    def client(self, port: str) -> None:
        random = Random()
        while not self.is_over.is_set():
            try:
                with connect(port) as connection:
                    process = next(self.processes)
                    while not self.is_over.is_set():
                        if self.transact(connection, process, self.plan(random)) == "info":
                            break
            except psycopg.OperationalError:
                time.sleep(RECONNECT_SECONDS)

    def plan(self, random: Random) -> list[Operation]:
        operations = []
        with self.lock:
            for lane in random.choices(range(LANES), k=random.randint(1, 4)):
                key = lane * LANE_KEYS + self.appends[lane] // APPENDS_PER_LIST
                if random.random() < 0.5:
                    operations.append(Operation(key))
                else:
                    operations.append(Operation(key, self.appends[lane]))
                    self.appends[lane] += 1
        return operations

    def transact(self, connection: Connection, process: int, plan: list[Operation]) -> str:
        self.record(process, "invoke", plan)
        # The server itself repeats a statement outside a transaction, and must not apply it twice.
        is_explicit = len(plan) > 1 or self.level != "SERIALIZABLE"
        try:
            if is_explicit:
                connection.execute(f"BEGIN ISOLATION LEVEL {self.level}")
            done = [operation.run(connection) for operation in plan]
            connection.commit()
        except psycopg.errors.SerializationFailure:
            self.record(process, "fail", plan)
            connection.rollback()
            return "fail"
        except psycopg.OperationalError as error:
            # 40003, a lost connection, or a node that cannot serve.
            print(error.sqlstate, error, file=sys.stderr)
            self.record(process, "info", plan)
            return "info"
        self.record(process, "ok", done)
        return "ok"

    def read_all(self, port: str) -> None:
        """A lost append shows only in a later read."""
        for lane, appends in enumerate(self.appends):
            lists = range(appends // APPENDS_PER_LIST + 1)
            plan = [Operation(lane * LANE_KEYS + number) for number in lists]
            outcome = None
            while outcome != "ok":
                with connect(port) as connection:
                    outcome = self.transact(connection, next(self.processes), plan)

    def record(self, process: int, type: str, operations: list[Operation]) -> None:
        line = {"process": process, "type": type, "value": [it.words() for it in operations]}
        with self.lock:
            print(json.dumps(line), flush=True)


def create(port: str) -> None:
    """Puts so many other rows between the lanes that each lane gets a range of its own."""
    with connect(port) as connection:
        connection.execute("CREATE TABLE lists (id int PRIMARY KEY, elements text NOT NULL)")
        with connection.cursor().copy("COPY lists FROM STDIN") as copy:
            for lane, number in itertools.product(range(1, LANES + 1), range(1, FILLER_ROWS + 1)):
                copy.write_row([lane * LANE_KEYS - number, "x" * FILLER_BYTES])


def crash(failure: threading.ExceptHookArgs) -> None:
    print(f"a client has got an unexpected error: {failure.exc_value!r}", file=sys.stderr)
    os._exit(1)


def main() -> None:
    *ports, operation = sys.argv[1:]
    if operation == "create":
        create(ports[0])
        return
    threading.excepthook = crash
    workload = Workload(operation)
    threads = [
        threading.Thread(target=workload.client, args=[it]) for it in ports * CLIENTS_PER_NODE
    ]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    workload.is_over.set()
    for thread in threads:
        thread.join()
    workload.read_all(ports[0])


APPEND = """
INSERT INTO lists VALUES (%s, %s)
ON CONFLICT (id) DO UPDATE SET elements = lists.elements || excluded.elements
"""

CLIENTS_PER_NODE = 2
RECONNECT_SECONDS = 0.1
# Each lane has one list in use, and goes on to its next key when that list is full.
LANES = 8
LANE_KEYS = 1_000_000
APPENDS_PER_LIST = 32
FILLER_ROWS = 128
FILLER_BYTES = 1024

if __name__ == "__main__":
    main()
