"""Random statements that write. Each can fail in at most one way, whatever the order of rows."""

from dataclasses import replace
from random import Random

from driver import Request
from expressions import Expressions
from literals import Literals
from queries import scope
from tables import BIGINT, INT, TEXT, Column, Kind, Row, Table, type_name


def create_table(random: Random, table: Table) -> Request:
    literals = Literals(random, has_parameters=False)
    is_inline = len(table.key) == 1 and random.random() < 0.6
    parts = []
    for column in table.columns:
        options = []
        if column.default is not None:
            options.append(f" DEFAULT {literals.inferred(column.type, column.default).sql}")
        if column.is_nullable:
            options.append(random.choice(["", "", "", " NULL"]))
        elif column not in table.key or random.random() < 0.3:
            options.append(" NOT NULL")
        if is_inline and column in table.key:
            options.append(" PRIMARY KEY")
        random.shuffle(options)
        parts.append(f"{column.name} {type_name(random, column.type)}{''.join(options)}")
    head = f"CREATE TABLE {random.choice(['', '', 'IF NOT EXISTS '])}{table.name}"
    if is_inline or not table.key:
        return Request(f"{head} ({', '.join(parts)})")
    key = f"PRIMARY KEY ({names(table.key)})"
    if random.random() < 0.3:
        return Request(f"{head} ({', '.join(parts)}); ALTER TABLE {table.name} ADD {key}")
    return Request(f"{head} ({', '.join(parts)}, {key})")


def insert(literals: Literals, table: Table) -> Request:
    """Mostly has new keys. The other statements may get 23505."""
    random = literals.random
    rows = [table.random_row(random) for _ in range(random.choice([1, 1, 2, 4, 8]))]
    if random.random() < 0.85:
        rows = with_new_keys(table, rows, table.rows)
    return literals.request(insertion(literals, table, rows)) if rows else delete(literals, table)


def upsert(literals: Literals, table: Table) -> Request:
    random = literals.random
    rows = [table.random_row(random) for _ in range(random.randint(1, 4))]
    if table.rows:
        old = random.choice(table.rows)
        for column in table.key:
            rows[0][table.columns.index(column)] = table.cell(old, column)
    target = f" ({names(random.sample(table.key, len(table.key)))})" if table.key else ""
    if not table.key or len(table.key) == len(table.columns) or random.random() < 0.35:
        conflict = f"ON CONFLICT{random.choice(['', target])} DO NOTHING"
        return literals.request(f"{insertion(literals, table, rows)} {conflict}")

    both = replace(table, rows=table.rows + rows)
    expressions = Expressions(literals, both, [f"{table.name}.", "excluded.", "EXCLUDED."])
    action = f"DO UPDATE SET {assignments(expressions)}"
    rows = with_new_keys(table, rows, [])
    if random.random() < 0.08:
        # The second change of a row is 21000.
        rows.append(random.choice(rows))
    elif random.random() < 0.4:
        action += f" WHERE {expressions.condition(1).sql}"
    return literals.request(f"{insertion(literals, table, rows)} ON CONFLICT{target} {action}")


def with_new_keys(table: Table, rows: list[Row], taken: list[Row]) -> list[Row]:
    if not table.key:
        return rows
    kept: list[Row] = []
    for row in rows:
        if all(table.key_of(row) != table.key_of(other) for other in taken + kept):
            kept.append(row)
    return kept


def insertion(literals: Literals, table: Table, rows: list[Row]) -> str:
    """Writes exactly these rows, with or without the help of defaults."""
    random = literals.random
    columns = table.columns
    listed = ""
    if random.random() < 0.6:
        needed = [it for it in columns if any(table.cell(row, it) != it.default for row in rows)]
        columns = random.sample(needed, len(needed))
        if not columns and len(rows) == 1:
            return f"INSERT INTO {table.name} DEFAULT VALUES"
        columns = columns or table.columns
        listed = f" ({names(columns)})"
    tuples = [", ".join(cell(literals, it, table.cell(row, it)) for it in columns) for row in rows]
    return f"INSERT INTO {table.name}{listed} VALUES ({'), ('.join(tuples)})"


def cell(literals: Literals, column: Column, value: str | None) -> str:
    random = literals.random
    if value == column.default and random.random() < 0.4:
        return "DEFAULT"
    if value is not None and column.type.kind == Kind.STRING and column.type != TEXT:
        # Padding is added, and spaces beyond the length are cut without an error.
        spellings = [value, value.rstrip(" "), value + "  "]
        value = random.choice([it for it in spellings if column.type.stored(it) == value])
    return literals.inferred(column.type, value).sql


def update(literals: Literals, table: Table) -> Request:
    if len(table.key) == len(table.columns):
        return update_key(literals, table)
    expressions, source = scope(literals, table)
    return literals.request(f"UPDATE {source} SET {assignments(expressions)}{expressions.filter()}")


def assignments(expressions: Expressions) -> str:
    random = expressions.random
    table = expressions.table
    columns = [column for column in table.columns if column not in table.key]
    parts = []
    for column in random.sample(columns, min(len(columns), random.randint(1, 3))):
        has_default = column.is_nullable or column.default is not None
        is_default = has_default and random.random() < 0.08
        value = "DEFAULT" if is_default else expressions.assignable(column).sql
        parts.append(f"{column.name} = {value}")
    return ", ".join(parts)


def update_key(literals: Literals, table: Table) -> Request:
    """No row takes a key that another row leaves: PostgreSQL checks keys row by row."""
    if not table.key:
        return update(literals, table)
    random = literals.random
    expressions, source = scope(literals, table)
    column = random.choice(table.key)
    old = table.values(column)
    value = literals.inferred(column.type, column.type.random_value(random)).sql
    if column.type.kind == Kind.INTEGER and random.random() < 0.8:
        step = random.choice([1, -1, 20, -20, 100, 1000])
        moved = [int(it) + step for it in old]
        if all(abs(it) <= column.type.limit and str(it) not in old for it in moved):
            value = f"{column.name} + {literals.typed(INT, str(step)).sql}"
        elif random.random() < 0.5:
            value = f"{column.name} % 100"
    elif column.type == TEXT and all(f"{it}z" not in old for it in old) and random.random() < 0.8:
        value = f"{column.name} || 'z'"
    return literals.request(f"UPDATE {source} SET {column.name} = {value}{expressions.filter()}")


def write_bad_value(literals: Literals, table: Table) -> Request:
    """Gives one column a value that it refuses, in a statement that reaches at least one row."""
    random = literals.random
    column = random.choice(table.columns)
    bad = [literals.untyped(text) for text in bad_texts(column)]
    if not column.is_nullable:
        bad.append(literals.untyped(None))
    if column.type.kind == Kind.INTEGER:
        bad += [f"{column.type.limit} + 1", "1 / 0", "true", "'1' || '2'"]
    if column.type == INT:
        bad.append(literals.typed(BIGINT, str(-(2**31) - 1)).sql)
    if column.type.kind in (Kind.BOOLEAN, Kind.TIMESTAMP):
        bad.append("1")
    value = random.choice(bad or ["nothing"])
    if table.rows and random.random() < 0.4:
        return literals.request(f"UPDATE {table.name} SET {column.name} = {value}")
    rows = with_new_keys(table, [table.random_row(random) for _ in range(3)], table.rows)
    cells = [[cell(literals, it, table.cell(row, it)) for it in table.columns] for row in rows]
    if not cells:
        return delete(literals, table)
    # The rows before the bad one must not stay.
    cells[-1][table.columns.index(column)] = value
    tuples = "), (".join(", ".join(row) for row in cells)
    return literals.request(f"INSERT INTO {table.name} VALUES ({tuples})")


def bad_texts(column: Column) -> list[str]:
    limit = column.type.limit
    match column.type.kind:
        case Kind.INTEGER:
            return ["", "x", "1.5", "1 2", "--1", str(limit + 1), str(-limit - 2)]
        case Kind.BOOLEAN:
            return ["", "o", "2", "truth"]
        case Kind.STRING:
            return [] if column.type == TEXT else ["\u00e9" * (limit + 1), " " * limit + "\t"]
        case Kind.TIMESTAMP:
            return ["", "soon", "2023-02-29", "2024-04-31 00:00:00", "2024-01-01 25:00:00"]


def delete(literals: Literals, table: Table) -> Request:
    expressions, source = scope(literals, table)
    condition = expressions.filter()
    # Most random conditions hold for half of the rows, and would keep the tables nearly empty.
    if table.rows and literals.random.random() < 0.6:
        row = literals.random.choice(table.rows)
        parts = [expressions.equality(row, column).sql for column in table.key or table.columns[:1]]
        condition = f" WHERE {' AND '.join(parts)}"
    return literals.request(f"DELETE FROM {source}{condition}")


def names(columns: list[Column]) -> str:
    return ", ".join(column.name for column in columns)
