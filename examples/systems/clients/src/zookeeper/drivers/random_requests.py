"""Sends the same random requests to two ensembles, and compares all responses and events."""

import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from random import Random
from typing import TextIO

from driver import report, report_difference
from generator import OPEN, Generator, Link
from jute import Op
from request import CREATES, WRITES, Request
from side import Answer, Side

SESSIONS = ["A", "B", "C"]
SERVERS = 3
ROUND_REQUESTS = 250
# With more differences, a run would take long and show nothing new.
DIFFERENCES_MAX = 200
STALLS_MAX = 3
EVENTS = "events of other sessions"


class Diverged(Exception):
    """The trees or the watches of the two ensembles may differ from here on."""


class ControlStalled(Exception):
    """ZooKeeper has left a request unanswered, which is rare and says nothing about ours."""


@contextmanager
def asking_control() -> Iterator[None]:
    try:
        yield
    except (AssertionError, OSError) as error:
        raise ControlStalled(repr(error)) from error


@dataclass
class Tally:
    log: TextIO
    compared: Counter[str] = field(default_factory=Counter)
    differences: defaultdict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    tolerated: set[str] = field(default_factory=set)
    stalls: int = 0

    def requests(self) -> int:
        return self.compared.total() - self.compared[EVENTS]

    def differ(self, kind: str, step: str, ours: object, control: object) -> None:
        text = f"{step}\nours      {ours}\nZooKeeper {control}"
        self.differences[kind].append(text)
        print(f"DIFFERENT {text}", file=self.log)


class Round:
    """New sessions in a new subtree, so that a difference does not spread to later rounds."""

    def __init__(self, ours: Side, control: Side, generator: Generator, tally: Tally) -> None:
        self.ours = ours
        self.control = control
        self.generator = generator
        self.random = generator.random
        self.tally = tally
        self.links: dict[str, Link] = {}

    def run(self) -> None:
        for server, name in enumerate(SESSIONS):
            self.connect(name, server)
        self.exchange("A", [Request(Op.CREATE, [self.generator.root, b"", OPEN, 0])])
        end = self.tally.requests() + ROUND_REQUESTS
        while self.tally.requests() < end:
            self.step(self.random.choice(SESSIONS))

    def step(self, name: str) -> None:
        link = self.links[name]
        if self.generator.chance(0.02):
            self.move(name)
        elif self.generator.chance(0.1):
            request = self.generator.solitary()
            self.exchange(name, [request])
            if request.ends_connection:
                self.move(name)
        else:
            is_alone = [other.server for other in self.links.values()].count(link.server) == 1
            self.exchange(name, self.generator.burst(link, is_alone))

    def move(self, name: str) -> None:
        self.connect(name, self.random.randrange(SERVERS))
        writes = len(self.control.names.writes)
        self.exchange(name, [self.generator.set_watches(self.links[name], writes)])

    def connect(self, name: str, server: int) -> None:
        print(f"{name} connects to server {server}", file=self.tally.log)
        self.links[name] = Link(server)
        with asking_control():
            self.control.connect(name, server)
        self.ours.connect(name, server)

    def exchange(self, name: str, requests: list[Request]) -> None:
        with asking_control():
            expected = self.control.ask(name, requests)
            assert not any(answer.is_lost() for answer in expected), expected
        found = self.ours.ask(name, requests)
        for request, ours, control in zip(requests, found, expected):
            self.compare(name, request, ours, control)
            self.track_nodes(request, control)
        if requests[-1].op == Op.SET_ACL:
            # ZooKeeper's leader checks writes against the old ACL until it has applied the new one.
            with asking_control():
                self.control.settle()
            self.ours.settle()
        if any(request.op in WRITES for request in requests):
            for other in SESSIONS:
                if other != name:
                    self.compare_events(other, name, requests)

    def compare(self, name: str, request: Request, ours: Answer, control: Answer) -> None:
        kind = request.op.name
        self.tally.compared[kind] += 1
        step = f"request {self.tally.requests()}, {name}: {request}"
        print(f"{step} -> {control}", file=self.tally.log)
        if request.op == Op.CLOSE:
            # ZooKeeper deletes ephemeral nodes in the order of a hash set.
            ours.events.sort()
            control.events.sort()
        if ours == control:
            return
        tolerance = request.tolerance
        if tolerance and ours == Answer(control.events, f"error {tolerance.error}"):
            self.tally.tolerated.add(tolerance.reason)
            return
        self.tally.differ(kind, step, ours, control)
        is_outcome_equal = ours.response.split()[0] == control.response.split()[0]
        if request.op in WRITES or ours.is_lost() or not is_outcome_equal:
            raise Diverged

    def compare_events(self, name: str, writer: str, requests: list[Request]) -> None:
        with asking_control():
            control = self.control.catch_up(name)
        ours = self.ours.catch_up(name)
        if requests[-1].op == Op.CLOSE:
            ours.sort()
            control.sort()
        self.tally.compared[EVENTS] += len(control)
        for event in control:
            print(f"    {name}: {event}", file=self.tally.log)
        if ours != control:
            cause = "; ".join(map(str, requests))
            step = f"{name} after request {self.tally.requests()}, {writer}: {cause}"
            self.tally.differ(EVENTS, step, ours, control)
            raise Diverged

    def track_nodes(self, request: Request, answer: Answer) -> None:
        """Lets most later requests name nodes that exist."""
        nodes = self.generator.nodes
        if request.op in CREATES | {Op.MULTI}:
            pattern = rf"({self.generator.root}/.*?)(?: \(| \||$)"
            nodes += [path for path in re.findall(pattern, answer.response) if path not in nodes]
        is_deleted = request.op == Op.DELETE and answer.response == "ok"
        is_missing = request.op not in CREATES and answer.response == "error -101"
        if is_deleted or is_missing:
            nodes[:] = [path for path in nodes if path != request.fields[0]]


def main(hosts: str, control_hosts: str, seed: str, count: str) -> None:
    with open("requests.log", "w", encoding="utf-8") as log:
        tally = Tally(log)
        rounds = 0
        while tally.requests() < int(count):
            if sum(map(len, tally.differences.values())) >= DIFFERENCES_MAX:
                break
            rounds += 1
            generator = Generator(Random(f"{seed} {rounds}"), f"/round{seed}-{rounds}")
            run_round(Round(Side(hosts), Side(control_hosts), generator, tally))
    report_tally(tally, int(count))


def run_round(round_: Round) -> None:
    try:
        round_.run()
    except Diverged:
        print("the round ends early", file=round_.tally.log)
    except ControlStalled as stall:
        print(f"the control ends the round: {stall}", file=round_.tally.log)
        round_.tally.stalls += 1
        if round_.tally.stalls > STALLS_MAX:
            raise
    except (AssertionError, OSError) as error:
        step = f"after request {round_.tally.requests()}: {error!r}"
        round_.tally.differences["connections"].append(step)
    round_.ours.close()
    round_.control.close()


def report_tally(tally: Tally, count: int) -> None:
    never_sent = {Op.ERROR, Op.CHECK}
    kinds = [op.name for op in Op if op not in never_sent]
    for kind in dict.fromkeys([*kinds, EVENTS, *tally.differences]):
        differences = tally.differences[kind]
        failure = None
        if differences:
            shortest = sorted(differences, key=len)[:3]
            failure = "\n".join([f"{len(differences)} differences, see requests.log", *shortest])
        elif not tally.compared[kind]:
            failure = "the seed has produced none"
        report(f"{kind.lower().replace('_', ' ')}: {tally.compared[kind]} compared", failure)
    is_complete = tally.requests() >= count
    failure = None if is_complete else f"the run has stopped after {DIFFERENCES_MAX} differences"
    report(f"{tally.requests()} requests are compared", failure)
    for reason in sorted(tally.tolerated):
        report_difference(reason)


if __name__ == "__main__":
    main(*sys.argv[1:])
