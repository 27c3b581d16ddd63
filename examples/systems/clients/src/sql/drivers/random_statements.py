"""Sends the same random statements to a server and to the control, and compares the answers."""

import sys
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import TextIO

from psycopg.pq import TransactionStatus

import queries
import writes
from driver import Answer, Request, ask, connect, report, sections
from expressions import Expressions
from literals import Literals
from tables import Kind, Table, random_table


class Diverged(Exception):
    """The servers may have different data."""


class Comparison:
    def __init__(self, ports: list[str], seed: int, log: TextIO) -> None:
        self.ours, self.control = map(connect, ports)
        self.random = Random(seed)
        self.log = log
        self.tables: dict[str, Table] = {}
        self.committed_tables: dict[str, Table] = {}
        self.status = TransactionStatus.IDLE
        self.outcomes: Counter[str] = Counter()
        self.differences: list[str] = []

    def run(self, count: int) -> None:
        while self.outcomes.total() < count and len(self.differences) < DIFFERENCES_MAX:
            try:
                self.step()
            except Diverged:
                self.start_over()

    def step(self) -> None:
        random = self.random
        missing = [name for name in TABLE_NAMES if name not in self.tables]
        if random.random() < END_CHANCES[self.status]:
            self.begin_or_end()
        elif missing:
            self.create(random_table(random, missing[0]))
        else:
            table = self.tables[random.choice(TABLE_NAMES)]
            literals = Literals(random, has_parameters=random.random() < 0.35)
            choice = random.random()
            if choice < 0.006 or len(table.rows) > ROWS_MAX:
                self.remove(table)
            elif len(table.rows) < ROWS_MIN and choice > 0.7:
                self.write(writes.insert(literals, table), table)
            elif choice < 0.02:
                self.write(several_statements(random, table), table)
            elif choice < 0.035:
                self.send(create_index(random, table))
            elif choice < 0.08:
                self.write(mistake(literals, table), table)
            elif choice < 0.4:
                self.write(pick(random, WRITES)(literals, table), table)
            else:
                self.send(pick(random, QUERIES)(literals, table))

    def begin_or_end(self) -> None:
        is_idle = self.status == TransactionStatus.IDLE
        # A few come at the wrong time, which is only a warning.
        if self.random.random() < 0.05:
            choices = ENDS if is_idle else ["BEGIN"]
        else:
            choices = BEGINS if is_idle else ENDS
        answer = self.send(Request(self.random.choice(choices)))
        if is_idle:
            self.committed_tables = dict(self.tables)
        elif answer.status == TransactionStatus.IDLE:
            if answer.results[0].tag == "ROLLBACK":
                self.tables = self.committed_tables
            for table in self.tables.values():
                self.read_back(table)

    def create(self, table: Table) -> None:
        if self.send(writes.create_table(self.random, table)).sqlstate is None:
            self.tables[table.name] = table

    def remove(self, table: Table) -> None:
        if self.random.random() < 0.25:
            self.write(Request(f"TRUNCATE {self.random.choice(['', 'TABLE '])}{table.name}"), table)
            return
        form = self.random.choice(["DROP TABLE {}", "DROP TABLE IF EXISTS nowhere, {}"])
        if self.send(Request(form.format(table.name))).sqlstate is None:
            del self.tables[table.name]

    def write(self, request: Request, table: Table) -> None:
        self.send(request)
        if self.status != TransactionStatus.INERROR:
            self.read_back(table, f"after {request}\n")

    def read_back(self, table: Table, context: str = "") -> None:
        """Compares a whole table, and remembers its rows for the next statements."""
        answer, is_equal = self.compare(Request(f"SELECT * FROM {table.name}"), context)
        if not is_equal:
            raise Diverged
        rows = answer.results[0].rows
        table.rows = [[None if cell is None else cell.decode() for cell in row] for row in rows]

    def send(self, request: Request) -> Answer:
        answer, is_equal = self.compare(request, "")
        self.outcomes[outcome(answer)] += 1
        is_harmless = request.sql.startswith("SELECT") and answer.status == TransactionStatus.IDLE
        if not is_equal and not is_harmless:
            raise Diverged
        return answer

    def compare(self, request: Request, context: str) -> tuple[Answer, bool]:
        """Returns the answer of the control, and whether ours is the same."""
        print(request, file=self.log, flush=True)
        expected = ask(self.control, request)
        found = ask(self.ours, request)
        self.status = expected.status
        if found != expected:
            difference = f"{context}{request}\nours       {found}\nPostgreSQL {expected}"
            self.differences.append(difference)
            print(f"DIFFERENT {difference}\n", file=self.log)
        return expected, found == expected

    def start_over(self) -> None:
        """Drops all tables, so that one fault is not reported again for later statements."""
        for connection in (self.ours, self.control):
            ask(connection, Request("ROLLBACK"))
            answer = ask(connection, Request(f"DROP TABLE IF EXISTS {', '.join(TABLE_NAMES)}"))
            if answer.sqlstate:
                sys.exit(f"the tables cannot be dropped: {answer}")
        self.tables = {}
        self.status = TransactionStatus.IDLE


Form = Callable[[Literals, Table], Request]


def pick(random: Random, weights: dict[Form, int]) -> Form:
    return random.choices(list(weights), list(weights.values()))[0]


def several_statements(random: Random, table: Table) -> Request:
    """Returns a simple query that is one transaction, and may fail after its write."""
    write = pick(random, WRITES)(Literals(random, has_parameters=False), table)
    last = random.choice([f"SELECT * FROM {table.name}", "SELECT 1 / 0", "SELECT * FROM nowhere"])
    return Request(f"{write.sql}; {last};")


def create_index(random: Random, table: Table) -> Request:
    """An index changes no answer. Names repeat, so that no table gets too many."""
    name = f"i{TABLE_NAMES.index(table.name)}_{random.randrange(4)}"
    columns = ", ".join(it.name for it in random.sample(table.columns, random.randint(1, 2)))
    return Request(f"DROP INDEX IF EXISTS {name}; CREATE INDEX {name} ON {table.name} ({columns})")


def mistake(literals: Literals, table: Table) -> Request:
    """Fills a line of `mistakes.sql` with the names of a table, and with typed operands."""
    expressions = Expressions(literals, table, [""])
    words = {kind.name.lower(): expressions.leaf(kind).sql for kind in Kind}
    words["string"] = f"({words['string']} || '')"
    column = literals.random.choice(table.columns)
    line = literals.random.choice(MISTAKES)
    return literals.request(line.format(table=table.name, column=column.name, **words))


def outcome(answer: Answer) -> str:
    result = answer.results[-1]
    if result.sqlstate:
        return result.sqlstate
    words = result.tag.split()
    if words[-1].isdigit():
        return f"{words[0]} of {'no rows' if words[-1] == '0' else 'rows'}"
    return result.tag


def main() -> None:
    *ports, seed, count = sys.argv[1:]
    with open("statements.log", "w", encoding="utf-8") as log:
        comparison = Comparison(ports, int(seed), log)
        comparison.start_over()
        comparison.run(int(count))
    outcomes = comparison.outcomes
    differences = sorted(comparison.differences, key=len)
    failure = "\n".join([f"{len(differences)} differ; the shortest:", *differences[:3]])
    name = f"{outcomes.total()} statements of SEED={seed} have the answers of PostgreSQL"
    report(name, failure if differences else None)

    for name, share in SHARES_MIN.items():
        is_enough = outcomes[name] >= share * int(count)
        report(f"{outcomes[name]} are {name}", None if is_enough else f"expected {share:.0%}")
    others = [f"{name}: {outcomes[name]}" for name in sorted(outcomes) if name not in SHARES_MIN]
    absent = [name for name in REQUIRED_OUTCOMES if name not in outcomes]
    report(f"the others are {', '.join(others)}", f"none is {absent}" if absent else None)


QUERIES: dict[Form, int] = {
    queries.select_rows: 12,
    queries.select_aggregates: 4,
    queries.select_constants: 2,
    queries.select_fallible: 2,
}
WRITES: dict[Form, int] = {
    writes.insert: 5,
    writes.upsert: 4,
    writes.update: 5,
    writes.update_key: 2,
    writes.delete: 2,
    writes.write_bad_value: 2,
}
MISTAKES = [line for lines in sections("mistakes.sql").values() for line in lines]

BEGINS = [
    *["BEGIN", "begin work", "START TRANSACTION", "BEGIN ISOLATION LEVEL SERIALIZABLE"],
    *["BEGIN TRANSACTION ISOLATION LEVEL REPEATABLE READ", "BEGIN ISOLATION LEVEL READ COMMITTED"],
]
ENDS = ["COMMIT", "COMMIT", "COMMIT", "END", "commit work", "ROLLBACK", "ABORT"]
# The chance that the next statement begins or ends a transaction.
END_CHANCES = {
    TransactionStatus.IDLE: 0.04,
    TransactionStatus.INTRANS: 0.12,
    TransactionStatus.INERROR: 0.6,
}

TABLE_NAMES = ["t", "t1", "items", '"T"']
ROWS_MIN = 4
ROWS_MAX = 60
DIFFERENCES_MAX = 300

# Equal errors and equal empty results prove little.
SHARES_MIN = {
    "SELECT of rows": 0.3,
    "INSERT of rows": 0.08,
    "UPDATE of rows": 0.04,
    "DELETE of rows": 0.01,
}
REQUIRED_OUTCOMES = [
    *["COMMIT", "ROLLBACK", "DROP TABLE", "TRUNCATE TABLE", "21000", "22001", "22003", "22012"],
    "CREATE INDEX",
    *["22P02", "23502", "23505", "25P02", "42601", "42703", "42804", "42883", "42P01"],
]

if __name__ == "__main__":
    main()
