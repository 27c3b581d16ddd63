"""Each line of `unsupported.sql` must get 0A000 and change nothing, or work as in PostgreSQL."""

import sys

from driver import Answer, Request, ask, connect, report, sections


def attempt(port: str, sql: str) -> tuple[Answer, Answer]:
    """Returns the answer in a new session with new tables, and the tables after it."""
    with connect(port) as connection:
        connection.execute(SETUP)
        answer = ask(connection, Request(sql))
        connection.rollback()
    with connect(port) as connection:
        return answer, ask(connection, Request("SELECT * FROM t; SELECT * FROM u"))


def main() -> None:
    ours, control = sys.argv[1:]
    _, untouched = attempt(control, "SELECT 1")
    for name, lines in sections("unsupported.sql").items():
        refused = 0
        failures = []
        for sql in lines:
            found, found_tables = attempt(ours, sql)
            expected, expected_tables = attempt(control, sql)
            if found.sqlstate == "0A000":
                refused += 1
                expected_tables = untouched
            elif found != expected:
                failures.append(f"{sql}\nours       {found}\nPostgreSQL {expected}")
                continue
            if found_tables != expected_tables:
                failures.append(f"{sql}\nleaves   {found_tables}\nexpected {expected_tables}")
        name = f"{name}: {refused} of {len(lines)} get 0A000, the others PostgreSQL's answer"
        report(name, "\n".join(failures) or None)


SETUP = """
DROP TABLE IF EXISTS v, t, u;
CREATE TABLE t (id int PRIMARY KEY, n int, s text, big bigint);
CREATE TABLE u (id int);
INSERT INTO t VALUES (1, 10, 'ab', 1), (2, 10, 'Ac', 9223372036854775807), (3, NULL, NULL, 1);
INSERT INTO u VALUES (1), (5)
"""

if __name__ == "__main__":
    main()
