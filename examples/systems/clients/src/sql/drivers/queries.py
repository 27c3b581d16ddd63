"""Random SELECT statements. Their order is either total or not compared."""

from driver import Request
from expressions import Expressions
from literals import Literals
from tables import BIGINT, INT, Kind, Table


def scope(literals: Literals, table: Table) -> tuple[Expressions, str]:
    """Returns the expressions over a table, and its name with or without an alias."""
    if literals.random.random() < 0.1:
        alias = literals.random.choice([" x", " AS x"])
        return Expressions(literals, table, ["", "x."]), table.name + alias
    return Expressions(literals, table, [""] * 9 + [f"{table.name}."]), table.name


def select_rows(literals: Literals, table: Table) -> Request:
    random = literals.random
    expressions, source = scope(literals, table)
    if random.random() < 0.3:
        items = ["*"]
        width = len(table.columns)
    else:
        width = random.randint(1, 4)
        items = [output(expressions, place) for place in range(width)]
    is_distinct = random.random() < 0.15
    distinct = "DISTINCT " if is_distinct else ""
    sql = f"SELECT {distinct}{', '.join(items)} FROM {source}{expressions.filter()}"
    if random.random() < 0.4:
        return literals.request(sql)

    # Rows that are equal in the whole key, or in all outputs, cannot be told apart.
    terms = [str(place) for place in random.sample(range(1, width + 1), width)]
    if table.key and not is_distinct and random.random() < 0.5:
        terms = [expressions.column(column).sql for column in table.key]
    if not is_distinct and random.random() < 0.4:
        terms.insert(0, expressions.variable(1).sql)
    if " AS out0" in items[0]:
        terms.insert(0, "out0")
    directions = random.choice([[""], [" DESC"], DIRECTIONS])
    sql += " ORDER BY " + ", ".join(term + random.choice(directions) for term in terms)
    if random.random() < 0.4:
        count = random.choice(["0", "1", "1", "2", "3", "5", "10", str(BIGINT.limit), None])
        sql += f" LIMIT {literals.inferred(BIGINT, count).sql}"
    return literals.request(sql, is_ordered=True)


def output(expressions: Expressions, place: int) -> str:
    random = expressions.random
    sql = expressions.any(random.choice([0, 0, 1, 2, 3])).sql
    return f"{sql} AS out{place}" if random.random() < 0.2 else sql


def select_aggregates(literals: Literals, table: Table) -> Request:
    expressions, source = scope(literals, table)
    items = [aggregate(expressions) for _ in range(literals.random.randint(1, 3))]
    limit = literals.random.choice([""] * 8 + [" LIMIT 1", " LIMIT 0"])
    return literals.request(f"SELECT {', '.join(items)} FROM {source}{expressions.filter()}{limit}")


def aggregate(expressions: Expressions) -> str:
    random = expressions.random
    if random.random() < 0.25:
        return random.choice(["count(*)", "COUNT(*) AS n", "count(1)", "count(*) * 2 + 1"])
    argument = expressions.variable(random.randint(0, 1))
    function = random.choice(AGGREGATES[argument.type.kind])
    call = f"{function}({random.choice([''] * 5 + ['DISTINCT '])}{argument.sql})"
    return f"{call} IS NULL" if random.random() < 0.05 else call


def select_constants(literals: Literals, _: Table) -> Request:
    expressions = Expressions(literals, Table("", [], []), [])
    items = [output(expressions, place) for place in range(literals.random.randint(1, 3))]
    if literals.random.random() < 0.3 and (fallible := expressions.fallible()):
        return literals.request(f"SELECT {', '.join(items)}, {fallible.sql}")
    condition = expressions.filter() if literals.random.random() < 0.2 else ""
    return literals.request(f"SELECT {', '.join(items)}{condition}")


def select_fallible(literals: Literals, table: Table) -> Request:
    """Puts an operation that may fail where every plan evaluates it for the same rows."""
    expressions, source = scope(literals, table)
    fallible = expressions.fallible()
    if fallible is None:
        return select_rows(literals, table)
    bound = literals.typed(INT, INT.random_value(literals.random))
    forms = [
        f"SELECT {fallible.sql} FROM {source}{expressions.filter()}",
        f"SELECT sum({fallible.sql}) FROM {source}{expressions.filter()}",
        f"SELECT * FROM {source} WHERE {fallible.sql} > {bound.sql}",
    ]
    return literals.request(literals.random.choice(forms))


DIRECTIONS = ["", "", " ASC", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST"]

AGGREGATES = {
    Kind.INTEGER: ["count", "sum", "sum", "min", "max"],
    Kind.BOOLEAN: ["count"],
    Kind.STRING: ["count", "min", "max"],
    Kind.TIMESTAMP: ["count", "min", "MAX"],
}
