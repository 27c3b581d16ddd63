"""The first steps with asyncpg: a connection, a transaction, and a pool."""

import asyncio
import datetime
import decimal
import uuid
from collections.abc import Iterator

import asyncpg


def run(port: str, database: str) -> Iterator[object]:
    address = f"postgresql://postgres@127.0.0.1:{port}/{database}"
    yield from asyncio.run(with_connection(address))
    yield from asyncio.run(with_pool(address))


async def with_connection(address: str) -> list[object]:
    connection = await asyncpg.connect(address)
    seen = [await connection.execute(TABLE)]
    insert = "INSERT INTO pets (name, born) VALUES ($1, $2)"
    seen.append(await connection.execute(insert, "Rex", datetime.date(2019, 2, 28)))
    seen.append(await connection.fetchrow("SELECT * FROM pets WHERE name = $1", "Rex"))

    async with connection.transaction():
        await connection.executemany(insert, [("Tom", None), ("Zoe", datetime.date.max)])
    update = """UPDATE pets SET weight = $1, height = $2, price = $3, fed = $4, photo = $5,
        chip = $6 WHERE id = $7 RETURNING *"""
    values = [4.1, 0.3, decimal.Decimal("19.995"), datetime.time(7, 30), b"\0\xff", CHIP, 2]
    seen.append(await connection.fetchrow(update, *values))
    seen.append(await connection.fetch("SELECT name, born FROM pets ORDER BY id"))
    await connection.close()
    return seen


async def with_pool(address: str) -> list[object]:
    async with asyncpg.create_pool(address, min_size=1, max_size=3) as pool:

        async def power_of_two(exponent: int) -> object:
            # The pool resets each connection that it gets back.
            async with pool.acquire() as connection, connection.transaction():
                return await connection.fetchval("SELECT 2 ^ $1", exponent)

        powers = await asyncio.gather(*map(power_of_two, range(8)))
        return [powers, await pool.fetchval("SELECT count(*) FROM pets")]


TABLE = """CREATE TABLE pets (id serial PRIMARY KEY, name text, born date, weight real,
    height double precision, price numeric(6, 2), fed time, photo bytea, chip uuid)"""

CHIP = uuid.UUID(int=0x0123456789ABCDEF << 32)
