"""The recipes of kazoo that exclude others: locks, semaphores, elections, leases, partitions."""

import threading
import time
from datetime import datetime
from functools import partial

from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, LockTimeout
from kazoo.recipe.partitioner import SetPartitioner

from driver import TIMEOUT_SECONDS, eventually, expect, raises
from holder import LEASE, PARTITIONS
from stage import Cases, Stage, spawn

CASES = Cases()


class Section:
    """A critical section that records which roles have been inside together."""

    def __init__(self) -> None:
        self.mutex = threading.Lock()
        self.inside: list[str] = []
        self.seen: set[str] = set()

    def visit(self, role: str) -> None:
        with self.mutex:
            self.inside.append(role)
            self.seen.add("".join(sorted(self.inside)))
        # The visit is longer than the pause of a worker, so that the others have to wait.
        time.sleep(0.05)
        with self.mutex:
            self.inside.remove(role)


@CASES.add
def a_contended_lock_has_one_holder(stage: Stage) -> None:
    section = Section()

    def work(client: KazooClient) -> None:
        with client.Lock(stage.path):
            section.visit("x")

    stage.contend(work)
    expect(section.seen, {"x"})
    expect(stage.clients[0].get_children(stage.path), [])


@CASES.add
def a_lock_passes_from_a_dead_holder_to_the_waiters_in_order(stage: Stage) -> None:
    stage.hold("lock")
    first, second, third = [stage.client().Lock(stage.path, name) for name in "abc"]
    expect(third.acquire(blocking=False), False)
    with raises(LockTimeout):
        stage.client().Lock(stage.path).acquire(timeout=0.2)
    has_first = spawn(first.acquire)
    eventually(third.contenders, ["holder", "a"])
    has_second = spawn(second.acquire)
    eventually(third.contenders, ["holder", "a", "b"])
    expect(has_first.done(), False)

    stage.fault()
    expect(has_first.result(TIMEOUT_SECONDS), True)
    eventually(third.contenders, ["a", "b"])
    expect(has_second.done(), False)
    first.release()
    expect(has_second.result(TIMEOUT_SECONDS), True)


@CASES.add
def a_living_holder_keeps_its_lock_and_a_waiter_can_cancel(stage: Stage) -> None:
    held, waiting = [stage.client().Lock(stage.path, name) for name in "ab"]
    held.acquire()
    has_lock = spawn(waiting.acquire)
    eventually(held.contenders, ["a", "b"])

    stage.fault()
    expect(held.contenders(), ["a", "b"])
    waiting.cancel()
    with raises(CancelledError):
        has_lock.result(TIMEOUT_SECONDS)
    eventually(held.contenders, ["a"])


@CASES.add
def a_contended_write_lock_excludes_readers_and_writers(stage: Stage) -> None:
    section = Section()

    def work(client: KazooClient) -> None:
        with client.ReadLock(stage.path):
            section.visit("r")
        with client.WriteLock(stage.path):
            section.visit("w")

    stage.contend(work)
    expect({roles for roles in section.seen if "w" in roles}, {"w"})


@CASES.add
def readers_share_a_lock_and_a_writer_follows_a_dead_reader(stage: Stage) -> None:
    stage.hold("read lock")
    reader = stage.client().ReadLock(stage.path, "reader")
    writer = stage.client().WriteLock(stage.path, "writer")
    expect(reader.acquire(blocking=False), True)
    is_writing = spawn(writer.acquire)
    eventually(writer.contenders, ["holder", "reader", "writer"])
    reader.release()
    expect(reader.acquire(blocking=False), False)
    expect(is_writing.done(), False)

    stage.fault()
    expect(is_writing.result(TIMEOUT_SECONDS), True)
    expect(writer.contenders(), ["writer"])


@CASES.add
def all_readers_follow_a_dead_writer(stage: Stage) -> None:
    stage.hold("write lock")
    readers = [stage.client().ReadLock(stage.path, "reader") for _ in range(2)]
    are_reading = [spawn(reader.acquire) for reader in readers]
    eventually(readers[0].contenders, ["holder", "reader", "reader"])
    expect([it.done() for it in are_reading], [False, False])

    stage.fault()
    expect([it.result(TIMEOUT_SECONDS) for it in are_reading], [True, True])


@CASES.add
def a_contended_semaphore_keeps_its_limit(stage: Stage) -> None:
    section = Section()

    def work(client: KazooClient) -> None:
        with client.Semaphore(stage.path, max_leases=2):
            section.visit("x")

    stage.contend(work)
    expect(section.seen - {"xx"}, {"x"})


@CASES.add
def a_semaphore_regains_the_lease_of_a_dead_holder(stage: Stage) -> None:
    stage.hold("semaphore")
    first, second = [stage.client().Semaphore(stage.path, name, max_leases=2) for name in "ab"]
    expect(first.acquire(blocking=False), True)
    expect(second.acquire(blocking=False), False)
    has_lease = spawn(second.acquire)
    expect(sorted(first.lease_holders()), ["a", "holder"])

    stage.fault()
    expect(has_lease.result(TIMEOUT_SECONDS), True)
    eventually(lambda: sorted(first.lease_holders()), ["a", "b"])


@CASES.add
def an_election_replaces_a_dead_leader_by_the_candidates_in_order(stage: Stage) -> None:
    stage.hold("election")
    first, second = [stage.client().Election(stage.path, name) for name in "ab"]
    leaders: list[str] = []
    spawn(lambda: first.run(leaders.append, "a"))
    eventually(first.contenders, ["holder", "a"])
    has_led = spawn(lambda: second.run(leaders.append, "b"))
    eventually(first.contenders, ["holder", "a", "b"])
    expect(leaders, [])

    stage.fault()
    has_led.result(TIMEOUT_SECONDS)
    expect(leaders, ["a", "b"])


@CASES.add
def a_non_blocking_lease_outlives_its_holder_until_its_end(stage: Stage) -> None:
    stage.hold("lease")
    client = stage.client()
    expect(bool(client.NonBlockingLease(stage.path, LEASE, "a")), False)

    stage.fault()
    expect(bool(client.NonBlockingLease(stage.path, LEASE, "a")), False)
    later = datetime.utcnow() + 2 * LEASE
    expect(bool(client.NonBlockingLease(stage.path, LEASE, "a", lambda: later)), True)
    expect(bool(client.NonBlockingLease(stage.path, LEASE, "holder", lambda: later)), False)


@CASES.add
def two_of_four_contenders_get_and_renew_a_multi_non_blocking_lease(stage: Stage) -> None:
    clients = {name: stage.client() for name in "abcd"}

    def winners() -> list[str]:
        def ask(name: str) -> bool:
            return bool(clients[name].MultiNonBlockingLease(2, stage.path, LEASE, name))

        answers = {name: spawn(partial(ask, name)) for name in clients}
        return [name for name, answer in answers.items() if answer.result(TIMEOUT_SECONDS)]

    before = winners()
    expect(len(before), 2)
    stage.fault()
    expect(winners(), before)


@CASES.add
def set_partitioners_take_over_the_share_of_a_dead_member(stage: Stage) -> None:
    def join(name: str) -> SetPartitioner:
        client = stage.client()
        return client.SetPartitioner(stage.path, PARTITIONS, identifier=name, time_boundary=0.3)

    def shares() -> list[list[int] | None]:
        for member in members:
            assert not member.failed, "a partitioner has failed"
            if member.release:
                member.release_set()
        return [list(member) if member.acquired else None for member in members]

    stage.hold("partitions")
    members = [join("a"), join("b")]
    eventually(shares, [[0, 3], [1, 4]])
    stage.fault()
    eventually(shares, [[0, 2, 4], [1, 3, 5]])
