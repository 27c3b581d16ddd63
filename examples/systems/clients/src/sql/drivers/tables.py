"""Random types, values and tables. A value is the text that PostgreSQL prints for it."""

from dataclasses import dataclass, field
from enum import Enum, auto
from random import Random

Row = list[str | None]


class Kind(Enum):
    INTEGER = auto()
    BOOLEAN = auto()
    STRING = auto()
    TIMESTAMP = auto()


@dataclass(frozen=True)
class Type:
    kind: Kind
    oid: int
    # The greatest integer, or the greatest number of characters.
    limit: int = 0

    def random_value(self, random: Random) -> str:
        match self.kind:
            case Kind.INTEGER:
                fitting = [it for it in BOUNDARIES if -self.limit - 1 <= it <= self.limit]
                is_boundary = random.random() < 0.2
                return str(random.choice(fitting) if is_boundary else random.randint(-6, 12))
            case Kind.BOOLEAN:
                return random.choice("tf")
            case Kind.STRING:
                pieces = random.choices(PIECES, k=random.choice([0, 1, 1, 1, 2, 2, 3]))
                return self.stored("".join(pieces))
            case Kind.TIMESTAMP:
                return random.choice(list(TIMESTAMPS))

    def stored(self, value: str) -> str:
        if self.kind != Kind.STRING:
            return value
        return value[: self.limit].ljust(self.limit if self.oid == CHAR_OID else 0)


@dataclass(frozen=True)
class Column:
    name: str
    type: Type
    is_nullable: bool
    default: str | None


@dataclass
class Table:
    name: str
    columns: list[Column]
    # The columns of the primary key, in its order.
    key: list[Column]
    # The rows that the control has, in a reproducible order.
    rows: list[Row] = field(default_factory=list)

    def cell(self, row: Row, column: Column) -> str | None:
        return row[self.columns.index(column)]

    def key_of(self, row: Row) -> Row:
        return [self.cell(row, column) for column in self.key]

    def values(self, column: Column) -> list[str]:
        return [cell for row in self.rows if (cell := self.cell(row, column)) is not None]

    def random_row(self, random: Random) -> Row:
        """Repeats some values of other rows, so that composite keys share their prefixes."""
        row: Row = []
        for column in self.columns:
            known = self.values(column)
            if column.is_nullable and random.random() < 0.2:
                row.append(None)
            elif known and random.random() < 0.3:
                row.append(random.choice(known))
            else:
                row.append(column.type.random_value(random))
        return row


def random_table(random: Random, name: str) -> Table:
    names = random.sample(COLUMN_NAMES, random.randint(2, 7))
    key_names = random.sample(names, min(len(names), random.choice([0, 1, 1, 1, 2, 2, 3])))
    columns = {}
    for column_name in names:
        type = random_type(random)
        is_nullable = column_name not in key_names and random.random() < 0.75
        default = type.random_value(random) if random.random() < 0.3 else None
        columns[column_name] = Column(column_name, type, is_nullable, default)
    return Table(name, list(columns.values()), [columns[it] for it in key_names])


def random_type(random: Random) -> Type:
    varchar = Type(Kind.STRING, VARCHAR_OID, random.choice([1, 3, 8]))
    char = Type(Kind.STRING, CHAR_OID, random.choice([1, 3, 5]))
    return random.choice([INT, INT, INT, BIGINT, BOOLEAN, TEXT, TEXT, varchar, char, TIMESTAMP])


def type_name(random: Random, type: Type) -> str:
    if type.oid == CHAR_OID and type.limit == 1 and random.random() < 0.5:
        return "char"
    return random.choice(TYPE_NAMES[type.oid]).format(type.limit)


CHAR_OID = 1042
VARCHAR_OID = 1043

# No column has this type, but drivers choose it for small parameters.
SMALLINT = Type(Kind.INTEGER, 21, 2**15 - 1)
INT = Type(Kind.INTEGER, 23, 2**31 - 1)
BIGINT = Type(Kind.INTEGER, 20, 2**63 - 1)
BOOLEAN = Type(Kind.BOOLEAN, 16)
# The limit is that of the generator: repeated concatenation would double a value without end.
TEXT = Type(Kind.STRING, 25, 60)
TIMESTAMP = Type(Kind.TIMESTAMP, 1114)

TYPE_NAMES = {
    INT.oid: ["int", "INTEGER", "int4"],
    BIGINT.oid: ["bigint", "int8"],
    BOOLEAN.oid: ["boolean", "bool"],
    TEXT.oid: ["text"],
    VARCHAR_OID: ["varchar({})", "character varying({})"],
    CHAR_OID: ["char({})", "CHARACTER({})"],
    TIMESTAMP.oid: ["timestamp", "timestamp without time zone"],
}

COLUMN_NAMES = ["a", "b", "c", "d", "id", "value", "name", '"A"', '"select"', '"two words"']

BOUNDARIES = [
    sign * 2**bits + offset for bits in (8, 15, 31, 63) for sign in (1, -1) for offset in (-1, 0, 1)
] + [46341, 3037000500]

# Prefixes of each other, characters below the space, and UTF-8 of each length. The last two
# characters have another order in UTF-16.
PIECES = [
    *["a", "a", "b", "ab", "A", "z", "0", "10", " ", " ", "\t", "\n", "\x01", "\x7f"],
    *["'", '"', "\\", "%", "$1", "--", ";", "null"],
    *["\u00e9", "e\u0301", "\u00df", "\u00a0", "\u65e5\u672c", "\ufffd", "\U0001f600"],
]

# Each value, and another way to write it.
TIMESTAMPS = {
    "0001-01-01 00:00:00": "0001-01-01",
    "1900-02-28 23:59:59": "1900-02-28T23:59:59",
    "1969-12-31 23:59:59.999999": " 1969-12-31 23:59:59.999999 ",
    "1970-01-01 00:00:00": "1970-01-01 00:00",
    "1999-12-31 23:59:59.5": "1999-12-31 23:59:59.500",
    "2000-01-01 00:00:00": "1999-12-31 23:59:59.9999999",
    "2000-01-01 00:00:00.000001": "2000-01-01T00:00:00.0000011",
    "2024-02-29 12:30:00": "2024-2-29 12:30",
    "2038-01-19 03:14:08": "2038-01-19 3:14:08",
    "9999-12-31 23:59:59.999999": "9999-12-31T23:59:59.999999",
}
