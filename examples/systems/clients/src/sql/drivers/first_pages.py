"""Runs the first program of each client in a new database, and compares it with the control."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial

import page_asyncpg
import page_psycopg
import page_sqlalchemy
from driver import address, connect, first_difference, report, sections
from with_psql import transcript

Page = Callable[[str, str], Iterator[object]]


def observe(page: Page, port: str) -> list[str]:
    with connect(port) as connection:
        connection.execute(f"CREATE DATABASE {DATABASE}")
        try:
            return [repr(seen) for seen in page(port, DATABASE)]
        finally:
            connection.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")


def with_psql(psql: str, lines: list[str], port: str, database: str) -> Iterator[object]:
    yield from transcript(psql, port, [f"\\connect {database}", *lines])[1:]


def check_refusal(pg_dump: str, port: str) -> str | None:
    dump = subprocess.run([pg_dump, address(port)], capture_output=True, text=True, check=False)
    is_refused = dump.returncode != 0 and "not supported" in dump.stderr and not dump.stdout
    return None if is_refused else f"exit code {dump.returncode}: {dump.stderr}"


def main() -> None:
    ours, control, psql, pg_dump = sys.argv[1:]
    pages: dict[str, Page] = {
        "psycopg: basic usage": page_psycopg.run,
        "asyncpg: a connection and a pool": page_asyncpg.run,
        "SQLAlchemy: the quick start of the ORM": page_sqlalchemy.run,
    }
    for name, lines in sections("page_psql.sql").items():
        pages[f"psql: {name}"] = partial(with_psql, psql, lines)

    for name, page in pages.items():
        expected = observe(page, control)
        try:
            report(name, first_difference(observe(page, ours), expected))
        except Exception as error:
            # Each client has its own classes of errors, and the other pages must still run.
            report(name, repr(error))
    report("pg_dump is refused, and writes nothing", check_refusal(pg_dump, ours))


DATABASE = "first_page"

if __name__ == "__main__":
    main()
