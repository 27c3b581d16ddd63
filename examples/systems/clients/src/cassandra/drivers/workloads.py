"""The requests that run under faults."""

import itertools
import os
import sys
import threading
import time

from cassandra import ConsistencyLevel, OperationTimedOut, Unavailable, WriteTimeout
from cassandra.cluster import ExecutionProfile, NoHostAvailable
from cassandra.policies import FallthroughRetryPolicy, WhiteListRoundRobinPolicy
from cassandra.query import PreparedStatement

from driver import HOST, answer_lines, connect, run

WRITERS = 8
# A deletion comes so many rows after its insertion that a fault often lies between them.
DELETION_LAG = 60


def at_contact(level: str) -> None:
    profile = ExecutionProfile(
        load_balancing_policy=WhiteListRoundRobinPolicy([HOST]),
        retry_policy=FallthroughRetryPolicy(),
        consistency_level=ConsistencyLevel.name_to_value[level],
    )
    answer_lines(connect(profile=profile).execute)


def write() -> None:
    """Concurrent writers share their partitions, so replicas get siblings."""
    session = connect("shop")
    insert = session.prepare("INSERT INTO events (k, n) VALUES (?, ?)")
    delete = session.prepare("DELETE FROM events WHERE k = ? AND n = ?")

    def is_acknowledged(statement: PreparedStatement, number: int) -> bool:
        try:
            session.execute(statement, (number // 50, number))
        except (NoHostAvailable, OperationTimedOut, Unavailable, WriteTimeout) as error:
            print(number, repr(error), file=sys.stderr)
            time.sleep(0.05)
            return False
        return True

    numbers = itertools.count()

    def write_rows() -> None:
        doomed: list[int] = []
        for number in numbers:
            if not is_acknowledged(insert, number):
                continue
            if number % 4 == 0:
                doomed.append(number)
            else:
                os.write(1, f"inserted {number}\n".encode())
            if len(doomed) > DELETION_LAG and is_acknowledged(delete, doomed[0]):
                os.write(1, f"deleted {doomed.pop(0)}\n".encode())

    threads = [threading.Thread(target=write_rows, daemon=True) for _ in range(WRITERS)]
    for thread in threads:
        thread.start()
    while all(thread.is_alive() for thread in threads):
        time.sleep(0.1)
    sys.exit("a writer has got an unexpected error")


run(at_contact, write)
