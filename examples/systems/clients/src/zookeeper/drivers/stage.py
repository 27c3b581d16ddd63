"""Runs cases with kazoo concurrently, so that all of them share one fault."""

import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import TypeVar

from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from driver import TIMEOUT_SECONDS, eventually, expect, inject, report

Result = TypeVar("Result")

# Living clients must outlast an election on a busy machine.
SESSION_SECONDS = 20
WORKERS = 3
# The number of rounds that each worker completes before the fault, and again after it.
ROUNDS = 5


def connect(hosts: str, timeout: float = SESSION_SECONDS, **options: object) -> KazooClient:
    retry = KazooRetry(max_tries=-1, delay=0.1, max_delay=0.5)
    client = KazooClient(hosts, timeout, connection_retry=retry, command_retry=retry, **options)
    client.start(TIMEOUT_SECONDS)
    return client


def spawn(function: Callable[[], Result]) -> Future[Result]:
    """Calls `function` in a thread that cannot keep the program alive, unlike that of a pool."""
    future: Future[Result] = Future()

    def run() -> None:
        try:
            future.set_result(function())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Stage:
    """The path, the clients and the child processes of one case."""

    def __init__(self, hosts: str, path: str) -> None:
        self.hosts = hosts
        self.path = path
        self.clients: list[KazooClient] = []
        self.holders: list[subprocess.Popen[str]] = []
        self.is_ready = threading.Event()
        self.has_fault_happened = threading.Event()

    def client(self, hosts: str | None = None, **options: object) -> KazooClient:
        self.clients.append(connect(hosts or self.hosts, SESSION_SECONDS, **options))
        return self.clients[-1]

    def hold(self, recipe: str) -> None:
        """Starts a process that holds a `recipe` of holder.py until `fault` kills it."""
        script = Path(__file__).with_name("holder.py")
        command = [sys.executable, str(script), self.hosts, recipe, self.path]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.holders.append(holder)
        expect(holder.stdout and holder.stdout.readline(), "holding\n")
        self.catch_up()

    def fault(self) -> None:
        """Waits until the holders are dead, and in a run with failover also the leader."""
        self.is_ready.set()
        self.has_fault_happened.wait()
        self.catch_up()

    def contend(self, work: Callable[[KazooClient], None]) -> None:
        """Repeats `work` with several clients before, during and after the fault."""
        is_over = threading.Event()
        rounds = [0] * WORKERS

        def repeat(worker: int, client: KazooClient) -> None:
            while not is_over.wait(0.02):
                work(client)
                rounds[worker] += 1

        def stuck_workers(goal: int) -> list[str]:
            # A worker that has failed shows its error at the end.
            if any(worker.done() for worker in workers):
                return []
            return [f"a worker at round {done} of {goal}" for done in rounds if done < goal]

        def wait_for_rounds() -> None:
            goal = max(rounds) + ROUNDS
            eventually(lambda: stuck_workers(goal), [])

        workers = [spawn(partial(repeat, worker, self.client())) for worker in range(WORKERS)]
        try:
            wait_for_rounds()
            self.fault()
            wait_for_rounds()
        finally:
            is_over.set()
        for worker in workers:
            worker.result(TIMEOUT_SECONDS)
        self.catch_up()

    def catch_up(self) -> None:
        """Waits until all clients are connected, and see all earlier writes."""
        # At ZooKeeper's leader, a sync can overtake a write that a follower has answered.
        for client in self.clients:
            client.retry(client.set, "/", b"")

    def kill_holders(self) -> None:
        for holder in self.holders:
            holder.kill()
            holder.wait()

    def play(self, check: "Case") -> None:
        try:
            check(self)
        finally:
            self.is_ready.set()
            self.kill_holders()
            for client in self.clients:
                client.stop()
                client.close()


Case = Callable[[Stage], None]


class Cases(list[Case]):
    def add(self, check: Case) -> Case:
        """Registers a function whose name says what it checks."""
        self.append(check)
        return check


def run_cases(hosts: str, cases: list[Case], has_failover: bool = False) -> None:
    suffix = ", while the leader is killed" if has_failover else ""
    stages = [Stage(hosts, f"/{check.__name__}-{has_failover}") for check in cases]
    results = [spawn(partial(stage.play, check)) for stage, check in zip(stages, cases)]
    deadline = time.monotonic() + 2 * TIMEOUT_SECONDS
    for stage in stages:
        stage.is_ready.wait(deadline - time.monotonic())
    for stage in stages:
        stage.kill_holders()
    if has_failover:
        inject("kill the leader")
    for stage in stages:
        stage.has_fault_happened.set()
    if has_failover:
        inject("restart")

    deadline = time.monotonic() + 2 * TIMEOUT_SECONDS
    for check, result in zip(cases, results):
        failure = None
        try:
            result.result(deadline - time.monotonic())
        except Exception as error:
            failure = describe(error)
        report(check.__name__.replace("_", " ") + suffix, failure)


def describe(error: Exception) -> str:
    """Returns the error, and the lines of the case that have led to it."""
    frames = traceback.extract_tb(error.__traceback__)
    in_cases = [frame for frame in frames if Path(frame.filename).name.startswith("kazoo_")]
    places = [f"{Path(it.filename).name}:{it.lineno}: {it.line}" for it in in_cases]
    return "\n".join([*places, f"{type(error).__name__}: {error}"])
