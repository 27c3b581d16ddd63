"""Compares the output of zkCli.sh at two ensembles, for the sessions of zkcli.txt."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from itertools import chain, islice
from pathlib import Path

from driver import TIMEOUT_SECONDS, first_difference, report, report_difference

# zkCli.sh prints no prompt without a terminal, so this command separates the outputs.
SEPARATOR = "ls /separator"
SEPARATOR_OUTPUT = "Node does not exist: /separator\n"
EVENT = re.compile(r"^WatchedEvent .*$", re.MULTILINE)
ZXID = re.compile(r"(?<=Zxid = )0x\w+")

# The lines that are not compared, and the reason.
INTENDED = {
    r"Output stat for .*": "listquota shows no usage, because quotas are only stored",
    r"server\.\d=.*|version=0|0 ,,": "config lists no servers",
}


@dataclass
class Transcript:
    # The lines of each command.
    outputs: list[list[str]]
    # Another thread prints the events, so their place among the other lines varies.
    events: list[str]


def sections() -> dict[str, list[str]]:
    """Returns the commands of zkcli.txt, under the comments that precede them."""
    found: dict[str, list[str]] = {}
    commands: list[str] = []
    for line in Path(__file__).with_name("zkcli.txt").read_text(encoding="utf-8").splitlines():
        if line.startswith("# "):
            commands = found.setdefault(line.removeprefix("# "), [])
        elif line:
            commands.append(line)
    return found


def run(zkcli: str, java_options: str, hosts: str, commands: list[str]) -> Transcript:
    script = "".join(f"{SEPARATOR}\n{command}\n" for command in [*commands, "quit"])
    text = subprocess.run(
        [zkcli, "-server", hosts],
        input=script,
        env={**os.environ, "CLIENT_JVMFLAGS": java_options},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT_SECONDS,
    ).stdout
    print(text, file=sys.stderr)
    events = [event for event in EVENT.findall(text) if "type:None" not in event]
    _greeting, *outputs = normalize(text).split(SEPARATOR_OUTPUT)
    assert len(outputs) == len(commands) + 1, f"zkCli.sh has ended at {commands[len(outputs) - 1]}"
    return Transcript([output.splitlines() for output in outputs], events)


def normalize(text: str) -> str:
    """Replaces zxids by their ranks, and removes ports, times, session ids and events."""
    zxids = sorted(set(ZXID.findall(text)), key=lambda zxid: int(zxid, 16))
    text = ZXID.sub(lambda match: f"rank {zxids.index(match[0])}", text)
    text = re.sub(r"(?<=127\.0\.0\.1:)[\d:]+", "ports:", text)
    text = re.sub(r"(?<=time = ).*", "a time", text)
    text = re.sub(r"(?<=ephemeralOwner = )0x(?!0\n)\w+", "a session", text)
    return EVENT.sub("", text).replace("WATCHER::", "")


def compare(command: str, ours: list[str], control: list[str]) -> str | None:
    difference = first_difference(compared(ours), compared(control))
    return difference and f"{command}: {difference}"


def compared(lines: list[str]) -> list[str]:
    return [line for line in lines if line.strip() and not re.fullmatch("|".join(INTENDED), line)]


def main(hosts: str, control_hosts: str, zkcli: str, java_options: str) -> None:
    commands = [command for section in sections().values() for command in section]
    ours = run(zkcli, java_options, hosts, commands)
    control = run(zkcli, java_options, control_hosts, commands)
    results = map(compare, commands, ours.outputs, control.outputs)
    for name, section in sections().items():
        failures = filter(None, islice(results, len(section)))
        report(f"{name}: {len(section)} commands", "\n".join(failures) or None)
    failure = first_difference(ours.events, control.events)
    report(f"{len(control.events)} events", failure if control.events else "none is printed")
    only_in_control = set(chain(*control.outputs)) - set(chain(*ours.outputs))
    for pattern, reason in INTENDED.items():
        if any(re.fullmatch(pattern, line) for line in only_in_control):
            report_difference(reason)


if __name__ == "__main__":
    main(*sys.argv[1:])
