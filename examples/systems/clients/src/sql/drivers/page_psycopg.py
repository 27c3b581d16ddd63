"""The basic usage of psycopg 3: a table, parameters, ways to fetch, and a commit."""

import datetime
import decimal
import uuid
from collections.abc import Iterator

import psycopg


def run(port: str, database: str) -> Iterator[object]:
    address = f"host=127.0.0.1 port={port} user=postgres dbname={database}"
    with psycopg.connect(address) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE notes (id serial PRIMARY KEY, stars integer, body text)")
        cursor.execute("INSERT INTO notes (stars, body) VALUES (%s, %s)", (5, "it's fine"))
        yield cursor.execute("SELECT * FROM notes").fetchone()

        cursor.executemany("INSERT INTO notes (stars) VALUES (%s)", [(1,), (2,), (3,)])
        yield list(cursor.execute("SELECT id, stars FROM notes ORDER BY stars"))
        connection.commit()

    with psycopg.connect(address) as connection:
        yield connection.execute("SELECT count(*) FROM notes").fetchall()
        for value in VALUES:
            yield connection.execute("SELECT %t", [value]).fetchone()
            yield connection.execute("SELECT %b", [value], binary=True).fetchone()


VALUES = [
    -1.5e-7,
    decimal.Decimal("-12345.678900"),
    datetime.date(2024, 2, 29),
    datetime.time(23, 59, 1, 500),
    datetime.datetime(2024, 2, 29, 12, 0),
    b"\0\\\xff",
    uuid.UUID(int=7 << 100),
]
