"""Runs the cases of kazoo, first with all servers and then while the leader is killed."""

import logging
import sys

import kazoo_client
import kazoo_locks
import kazoo_sharing
from stage import run_cases


def main(hosts: str) -> None:
    logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(name)s: %(message)s")
    run_cases(hosts, kazoo_client.CASES)
    for has_failover in [False, True]:
        cases = [*kazoo_client.SESSIONS, *kazoo_locks.CASES, *kazoo_sharing.CASES]
        run_cases(hosts, cases, has_failover)
    run_cases(hosts, [kazoo_client.no_write_succeeds_without_a_majority])


if __name__ == "__main__":
    main(*sys.argv[1:])
