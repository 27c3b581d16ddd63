"""Takes part in a recipe of kazoo under the name "holder", until it is killed."""

import sys
import threading
from collections.abc import Callable
from datetime import timedelta

from kazoo.client import KazooClient

from stage import connect, spawn

NAME = "holder"
SESSION_SECONDS = 8
PARTITIONS = range(6)
LEASE = timedelta(hours=1)


def lead(client: KazooClient, path: str) -> bool:
    is_leader = threading.Event()

    def govern() -> None:
        is_leader.set()
        threading.Event().wait()

    spawn(lambda: client.Election(path, NAME).run(govern))
    return is_leader.wait()


def enter_barrier(client: KazooClient, path: str) -> bool:
    spawn(client.DoubleBarrier(path, 3, NAME).enter)
    return True


def join_parties(client: KazooClient, path: str) -> bool:
    client.Party(f"{path}/deep", NAME).join()
    client.ShallowParty(f"{path}/shallow", NAME).join()
    return True


def take_partitions(client: KazooClient, path: str) -> bool:
    partitioner = client.SetPartitioner(path, PARTITIONS, identifier=NAME, time_boundary=0.3)
    partitioner.wait_for_acquire(None)

    def follow_changes() -> None:
        while partitioner.state_change_event.wait():
            partitioner.state_change_event.clear()
            if partitioner.release:
                partitioner.release_set()

    spawn(follow_changes)
    return bool(partitioner.acquired)


RECIPES: dict[str, Callable[[KazooClient, str], object]] = {
    "lock": lambda client, path: client.Lock(path, NAME).acquire(),
    "read lock": lambda client, path: client.ReadLock(path, NAME).acquire(),
    "write lock": lambda client, path: client.WriteLock(path, NAME).acquire(),
    "semaphore": lambda client, path: client.Semaphore(path, NAME, max_leases=2).acquire(),
    "election": lead,
    "double barrier": enter_barrier,
    "entry": lambda client, path: client.LockingQueue(path).get(),
    "parties": join_parties,
    "partitions": take_partitions,
    "lease": lambda client, path: client.NonBlockingLease(path, LEASE, NAME),
    "node": lambda client, path: client.create(f"{path}/{NAME}", b"alive", ephemeral=True),
}


def main(hosts: str, recipe: str, path: str) -> None:
    assert RECIPES[recipe](connect(hosts, SESSION_SECONDS), path), f"{recipe} is refused"
    print("holding", flush=True)
    # The input ends with the parent, so this process cannot outlive it.
    sys.stdin.read()


if __name__ == "__main__":
    main(*sys.argv[1:])
