"""Sessions of psycopg. Each yields what it observes, which must be the same at the control."""

import sys
from collections.abc import Callable, Iterator
from datetime import datetime
from functools import partial
from itertools import count

import psycopg

from driver import Connection, connect, first_difference, read, report

Session = Callable[[Connection], Iterator[object]]
SESSIONS: list[Session] = []


def session(steps: Session) -> Session:
    """Registers a function whose name says what it checks."""
    SESSIONS.append(steps)
    return steps


def attempt(connection: Connection, sql: str, *parameters: object, binary: bool = False) -> object:
    """Returns all that a caller can learn from one statement."""
    try:
        cursor = connection.execute(sql.encode(), parameters or None, binary=binary)
    except psycopg.Error as error:
        return [sql, error.sqlstate, connection.info.transaction_status.name]
    columns = [(it.name, it.type_display) for it in cursor.description or []]
    rows = cursor.fetchall() if columns else None
    return [sql, cursor.statusmessage, columns, rows, connection.info.transaction_status.name]


def sqlstate(action: Callable[[], object]) -> str | None:
    try:
        action()
    except psycopg.Error as error:
        return error.sqlstate or repr(error)
    return None


def contents(connection: Connection) -> object:
    return connection.execute("SELECT * FROM items ORDER BY id").fetchall()


@session
def the_startup_reports_the_settings(connection: Connection) -> Iterator[object]:
    yield connection.info.server_version // 10_000
    for name in [
        "client_encoding",
        "DateStyle",
        "integer_datetimes",
        "standard_conforming_strings",
    ]:
        yield name, connection.info.parameter_status(name)
    # The server has only version 3.0, and must say so.
    with psycopg.connect(connection.info.dsn, max_protocol_version="latest") as newer:
        yield newer.info.full_protocol_version, newer.execute("SELECT 1").fetchall()


@session
def each_type_travels_as_text_and_in_binary(connection: Connection) -> Iterator[object]:
    columns = "i int, b bigint, o boolean, t text, v varchar(4), c char(4), s timestamp"
    connection.execute(f"CREATE TABLE typed (id int PRIMARY KEY, {columns})")
    rows: list[list[object]] = [
        [-(2**31), 2**63 - 1, True, "\U0001f600'\\", "\u00e9" * 4, "a", datetime.max],
        [1, -40_000, False, "", "", "", datetime(1999, 12, 31, 23, 59, 59, 1)],
        [None] * 7,
    ]
    ids = count()
    for placeholder in ["%s", "%t", "%b"]:
        insert = f"INSERT INTO typed VALUES ({', '.join([placeholder] * 8)})"
        for row in rows:
            yield attempt(connection, insert, next(ids), *row)
    for binary in [False, True]:
        yield attempt(
            connection, "SELECT * FROM typed WHERE id >= %s ORDER BY id", 0, binary=binary
        )
        yield attempt(connection, "SELECT sum(i), sum(b), min(c), max(s) FROM typed", binary=binary)


@session
def bad_parameters_are_refused(connection: Connection) -> Iterator[object]:
    for value in [2**31, "one", True, None, datetime.min]:
        yield attempt(connection, "INSERT INTO items VALUES (%s)", value)
    wire = connection.pgconn
    yield read(wire.exec_params(b"SELECT $1 + $2", [b"1"], [23]), True).sqlstate
    yield read(wire.exec_params(b"SELECT $1", [b"\0\0\0\0\1"], [23], [1]), True).sqlstate
    yield read(wire.exec_params(b"SELECT $1", [b"\xff"], [25]), True).sqlstate
    yield read(wire.exec_params(b"SELECT $1", [b"a\0b"], [25], [1]), True).sqlstate
    yield read(wire.exec_params(b"SELECT 1; SELECT 2", []), True).sqlstate
    yield attempt(connection, "SELECT $1")


@session
def statements_are_prepared_after_five_uses(connection: Connection) -> Iterator[object]:
    connection.autocommit = False
    for end in [connection.rollback, connection.commit, connection.commit]:
        for id in range(8):
            yield attempt(connection, UPSERT, id, "x")
            yield attempt(connection, "SELECT name FROM items WHERE id = %s", id)
        # A rollback sends DEALLOCATE ALL, and a full cache closes its oldest statement.
        end()
        connection.prepared_max = 1
    yield contents(connection)


@session
def a_prepared_statement_follows_its_table(connection: Connection) -> Iterator[object]:
    wire = connection.pgconn
    wire.prepare(b"all", b"SELECT * FROM items")
    for change in [
        "INSERT INTO items VALUES (1, 'a')",
        "TRUNCATE items",
        "DROP TABLE items",
        "CREATE TABLE items (id int, name text); INSERT INTO items VALUES (2, 'b')",
        "DROP TABLE items; CREATE TABLE items (id text)",
        'DEALLOCATE "all"',
    ]:
        wire.exec_(change.encode())
        result = read(wire.exec_prepared(b"all", []), True)
        yield change, result.sqlstate or result


@session
def describe_infers_the_types_of_parameters(connection: Connection) -> Iterator[object]:
    wire = connection.pgconn
    for sql in [
        b"INSERT INTO items (name, id) VALUES ($1, $2)",
        b"UPDATE items SET id = id + $2 WHERE name = $1",
        b"SELECT name || $1 FROM items WHERE id BETWEEN $2 AND $3 OR $4 LIMIT $5",
        b"SELECT count(*) FROM items WHERE id IN ($1, $2)",
        b"BEGIN",
        b"",
    ]:
        wire.prepare(b"", sql)
        found = wire.describe_prepared(b"")
        yield sql, [found.param_type(it) for it in range(found.nparams)], read(found, True).columns
    for sql in [b"SELECT 1", b"SELECT 2"]:
        yield read(wire.prepare(b"twice", sql), True).sqlstate
    yield read(wire.prepare(b"early", b"SELECT * FROM nowhere"), True).sqlstate


@session
def a_pipeline_is_a_transaction_up_to_its_sync(connection: Connection) -> Iterator[object]:
    def insert(ids: list[int]) -> None:
        with connection.pipeline():
            for id in ids:
                connection.execute("INSERT INTO items VALUES (%s)", [id])

    for ids in [[1, 2, 3], [4, 1, 5], [6]]:
        yield sqlstate(partial(insert, ids))
        yield contents(connection)
    with connection.pipeline():
        connection.execute(UPSERT, [7, "a"])
        # This fetch sends Flush, and no Sync.
        yield contents(connection)


@session
def executemany_counts_its_rows(connection: Connection) -> Iterator[object]:
    cursor = connection.cursor()
    cursor.executemany(UPSERT, [(id % 300, str(id)) for id in range(1000)])
    yield cursor.rowcount
    cursor.executemany("DELETE FROM items WHERE id > %s", [(200,), (250,), (5,)])
    yield cursor.rowcount, contents(connection)


@session
def copy_loads_all_rows_or_none(connection: Connection) -> Iterator[object]:
    cursor = connection.cursor()
    with cursor.copy("COPY items FROM STDIN") as copy:
        for id in range(5000):
            copy.write_row([id, [None, "", "a\tb\n\\", "\u65e5"][id % 4]])
    yield cursor.rowcount
    with cursor.copy("COPY items (name, id) FROM STDIN") as copy:
        # Messages end within lines and within characters.
        for byte in "\u65e5\\n\t-1\nno newline\t-2".encode():
            copy.write(bytes([byte]))

    def give_up() -> None:
        with cursor.copy("COPY items FROM STDIN") as copy:
            copy.write(b"-3\tlost\n")
            raise psycopg.DataError("the client gives up")

    yield sqlstate(give_up)
    yield attempt(connection, "SELECT * FROM items WHERE id < 4 ORDER BY id")
    yield attempt(connection, "SELECT count(*), count(name), sum(id) FROM items")


@session
def an_error_fails_the_rest_of_its_transaction(connection: Connection) -> Iterator[object]:
    connection.autocommit = False
    for id in [1, 1, 2]:
        yield attempt(connection, "INSERT INTO items VALUES (%s)", id)
    yield attempt(connection, "COMMIT")
    yield contents(connection)


@session
def sessions_are_isolated(connection: Connection) -> Iterator[object]:
    with connect(connection.info.port) as other:
        connection.execute("BEGIN")
        connection.execute(UPSERT, [1, "dirty"])
        yield contents(other)
        other.execute(UPSERT, [2, "later"])
        yield contents(connection)
        connection.execute("ROLLBACK")
        other.execute("BEGIN")
        other.execute(UPSERT, [3, "abandoned"])
        other.close()
    yield contents(connection)


@session
def write_skew_is_refused_only_if_serializable(connection: Connection) -> Iterator[object]:
    with connect(connection.info.port) as other:
        for level in ["REPEATABLE READ", "SERIALIZABLE"]:
            connection.execute("DELETE FROM items")
            for id, doctor in enumerate([connection, other]):
                doctor.execute(f"BEGIN ISOLATION LEVEL {level}")
                # The searched range is empty, so only the range can show the conflict.
                doctor.execute("SELECT * FROM items WHERE id BETWEEN 0 AND 9")
                doctor.execute(UPSERT, [id, "leaves"])
            yield level, sqlstate(connection.commit), sqlstate(other.commit), contents(connection)


@session
def cancel_ends_only_a_running_statement(connection: Connection) -> Iterator[object]:
    connection.cancel_safe()
    connection.cursor().executemany(UPSERT, [(id, "x" * 1000) for id in range(500)])
    # The result is larger than the buffers of the sockets, so the statement runs until it is read.
    rows = connection.cursor().stream(f"SELECT {', '.join(['name'] * 60)} FROM items")
    next(rows)
    connection.cancel_safe()
    yield sqlstate(lambda: list(rows))
    yield attempt(connection, "SELECT count(*) FROM items")


def observe(steps: Session, port: str) -> list[str]:
    with connect(port) as connection:
        connection.execute("DROP TABLE IF EXISTS items, typed")
        connection.execute("CREATE TABLE items (id int PRIMARY KEY, name text)")
        return [repr(observation) for observation in steps(connection)]


def main() -> None:
    ours, control = sys.argv[1:]
    for steps in SESSIONS:
        expected = observe(steps, control)
        try:
            failure = first_difference(observe(steps, ours), expected)
        except psycopg.Error as error:
            failure = f"{error.sqlstate} {error!r}"
        report(steps.__name__.replace("_", " "), failure)


UPSERT = """
INSERT INTO items VALUES (%s, %s) ON CONFLICT (id) DO UPDATE SET name = items.name || excluded.name
"""

if __name__ == "__main__":
    main()
