"""Runs each session of `sessions.sql` in `psql`, and compares the output with the control."""

import subprocess
import sys

from driver import address, first_difference, report, sections


def transcript(psql: str, port: str, lines: list[str]) -> list[str]:
    command = [psql, "--no-psqlrc", "--echo-queries", "--set=VERBOSITY=sqlstate", address(port)]
    script = "\n".join(lines) + "\n"
    output = subprocess.check_output(command, input=script, stderr=subprocess.STDOUT, text=True)
    return output.splitlines()


def main() -> None:
    ours, control, psql = sys.argv[1:]
    for name, lines in sections("sessions.sql").items():
        expected = transcript(psql, control, lines)
        report(name, first_difference(transcript(psql, ours, lines), expected))


if __name__ == "__main__":
    main()
