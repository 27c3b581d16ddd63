"""Random expressions over the rows of one table.

A plan decides for which rows, and in which order, PostgreSQL evaluates an expression. Expressions
therefore carry a bound of their values, and only those of `fallible` can fail.
"""

from dataclasses import replace

from literals import Expression, Literals, Precedence, size_of
from tables import BIGINT, BOOLEAN, INT, TEXT, TIMESTAMP, Column, Kind, Row, Table, Type


class Expressions:
    def __init__(self, literals: Literals, table: Table, qualifiers: list[str]) -> None:
        self.random = literals.random
        self.literals = literals
        self.table = table
        self.qualifiers = qualifiers

    def column(self, column: Column) -> Expression:
        size = max((size_of(column.type, it) for it in self.table.values(column)), default=0)
        # Names without quotes are not case-sensitive.
        is_upper = '"' not in column.name and self.random.random() < 0.05
        name = column.name.upper() if is_upper else column.name
        sql = self.random.choice(self.qualifiers) + name
        return Expression(sql, column.type, size=size, is_nullable=column.is_nullable)

    def any(self, depth: int) -> Expression:
        kinds = [column.type.kind for column in self.table.columns] + list(Kind)
        return self.of(self.random.choice(kinds), depth)

    def variable(self, depth: int) -> Expression:
        """Returns an expression that has a column."""
        column = self.random.choice(self.table.columns)
        expression = self.of(column.type.kind, depth)
        return self.column(column) if expression.is_constant else expression

    def of(self, kind: Kind, depth: int) -> Expression:
        if depth == 0 or kind == Kind.TIMESTAMP or self.random.random() < 0.2:
            return self.leaf(kind)
        if kind == Kind.INTEGER:
            return self.arithmetic(depth - 1)
        return self.concatenation(depth - 1) if kind == Kind.STRING else self.condition(depth - 1)

    def leaf(self, kind: Kind) -> Expression:
        columns = [column for column in self.table.columns if column.type.kind == kind]
        if columns and self.random.random() < 0.8:
            return self.column(self.random.choice(columns))
        type = self.random.choice([it for it in LITERAL_TYPES if it.kind == kind])
        return self.literals.typed(type, type.random_value(self.random))

    def beside(self, other: Expression, depth: int) -> Expression:
        """Returns the second operand for `other`, from which it may take its type."""
        if self.random.random() < 0.5:
            return self.of(other.type.kind, depth)
        if self.random.random() < 0.12:
            return self.literals.inferred(other.type, None)
        columns = [column for column in self.table.columns if column.type == other.type]
        known = [value for column in columns for value in self.table.values(column)]
        value = self.random.choice([*known, other.type.random_value(self.random)])
        return self.literals.inferred(other.type, value)

    def arithmetic(self, depth: int) -> Expression:
        left = self.of(Kind.INTEGER, depth)
        operator = self.random.choice(["+", "-", "*", "/", "%", "sign"])
        if operator == "sign":
            # The parser folds a sign into a literal, which may change its type.
            if left.is_constant or left.size > left.type.limit:
                return left
            return replace(left, sql=f"-{left.at(Precedence.ATOM)}", precedence=Precedence.SIGN)
        if operator in "/%":
            divisors = [1, 2, 3, -2, 7, -7, 2**31, -1 if operator == "%" else 10]
            right = self.literals.typed(BIGINT, str(self.random.choice(divisors)))
        else:
            right = self.beside(left, depth)
        if operator in "+-*" and self.random.random() < 0.3:
            result = calculate(right, operator, left)
        else:
            result = calculate(left, operator, right)
        return result if result.size <= result.type.limit else left

    def concatenation(self, depth: int) -> Expression:
        string = self.of(Kind.STRING, depth)
        other = self.any(depth) if self.random.random() < 0.3 else self.beside(string, depth)
        left, right = self.random.sample([string, other], 2)
        joined = infix(left, "||", right, Precedence.CONCATENATION, TEXT)
        return replace(joined, size=length(left) + length(right))

    def condition(self, depth: int) -> Expression:
        form = self.random.choice(["AND", "OR", "OR", "NOT", "truth"] + ["test"] * 7)
        if form == "test":
            return self.test(self.any(depth), depth)
        left = self.of(Kind.BOOLEAN, max(depth, 1))
        if form == "NOT":
            return predicate(f"NOT {left.at(Precedence.NOT)}", Precedence.NOT, left)
        if form == "truth":
            truth = self.negation() + self.random.choice(["TRUE", "FALSE", "UNKNOWN"])
            return predicate(f"{left.at(Precedence.COMPARISON)} IS {truth}", Precedence.IS, left)
        return infix(left, form, self.beside(left, max(depth, 1)), Precedence[form], BOOLEAN)

    def test(self, left: Expression, depth: int) -> Expression:
        right = self.beside(left, depth)
        match self.random.choice(["compare"] * 4 + ["null", "distinct", "in", "between"]):
            case "null":
                sql = f"{left.at(Precedence.COMPARISON)} IS {self.negation()}NULL"
                return predicate(sql, Precedence.IS, left)
            case "distinct":
                sql = f"{left.at(Precedence.COMPARISON)} IS {self.negation()}DISTINCT FROM"
                return predicate(f"{sql} {right.at(Precedence.COMPARISON)}", Precedence.IS, left)
            case "in":
                others = [self.beside(left, 0) for _ in range(self.random.randint(0, 3))]
                return self.is_in(left, [right, *others])
            case "between":
                return self.between(left, right, self.beside(left, depth))
            case _:
                return self.compare(left, self.random.choice(COMPARISONS), right)

    def compare(self, left: Expression, operator: str, right: Expression) -> Expression:
        if self.random.random() < 0.25:
            left, right = right, left
        sql = f"{left.at(Precedence.IN)} {operator} {right.at(Precedence.IN)}"
        return predicate(sql, Precedence.COMPARISON, left, right)

    def is_in(self, left: Expression, items: list[Expression]) -> Expression:
        listed = ", ".join(item.sql for item in items)
        sql = f"{left.at(Precedence.CONCATENATION)} {self.negation()}IN ({listed})"
        return predicate(sql, Precedence.IN, left, *items)

    def between(self, left: Expression, low: Expression, high: Expression) -> Expression:
        tested, first, last = (it.at(Precedence.CONCATENATION) for it in (left, low, high))
        sql = f"{tested} {self.negation()}BETWEEN {first} AND {last}"
        return predicate(sql, Precedence.IN, left, low, high)

    def negation(self) -> str:
        return self.random.choice(["", "", "", "NOT "])

    def fallible(self) -> Expression | None:
        """Returns one operation that can overflow or divide by zero, but not both."""
        left = self.of(Kind.INTEGER, 1)
        operator = self.random.choice("+-**/%")
        if operator in "/%":
            divisor = self.literals.typed(INT, self.random.choice(["0", "-1"]))
            # The smallest integer overflows when it is divided by -1.
            is_safe = left.size <= left.type.limit
            right = self.random.choice([divisor, self.beside(left, 1)]) if is_safe else divisor
        else:
            large = self.random.choice([left.type.limit, -left.type.limit, left.type.limit // 2])
            right = self.random.choice(
                [self.literals.typed(BIGINT, str(large)), self.leaf(Kind.INTEGER)]
            )
        result = calculate(left, operator, right)
        # The planner evaluates constants even if no row is selected.
        return None if result.is_constant and self.table.columns else result

    def filter(self) -> str:
        """Returns a WHERE clause, or nothing."""
        choice = self.random.random()
        if choice < 0.15:
            return ""
        if choice < 0.55 or not self.table.key:
            return f" WHERE {self.condition(self.random.randint(0, 2)).sql}"
        condition = self.span()
        if self.random.random() < 0.35:
            operator = self.random.choice(["AND", "OR"])
            other = self.span() if self.random.random() < 0.6 else self.condition(0)
            condition = infix(condition, operator, other, Precedence[operator], BOOLEAN)
        return f" WHERE {condition.sql}"

    def span(self) -> Expression:
        """Returns equalities for a prefix of the primary key, and bounds for its next column."""
        row = self.random.choice(self.table.rows or [self.table.random_row(self.random)])
        *prefix, last = self.table.key[: self.random.randint(1, len(self.table.key))]
        parts = [self.equality(row, column) for column in prefix]
        column = self.column(last)
        match self.random.choice(["equal", "equal", "bound", "bounds", "between", "in"]):
            case "equal":
                parts.append(self.equality(row, last))
            case "between":
                parts.append(self.between(column, self.near(last), self.near(last)))
            case "in":
                parts.append(self.is_in(column, [self.near(last) for _ in range(4)]))
            case form:
                for _ in range(1 if form == "bound" else 2):
                    operator = self.random.choice(COMPARISONS)
                    parts.append(self.compare(column, operator, self.near(last)))
        self.random.shuffle(parts)
        return predicate(" AND ".join(part.sql for part in parts), Precedence.AND, *parts)

    def equality(self, row: Row, column: Column) -> Expression:
        value = self.literals.inferred(column.type, self.table.cell(row, column))
        return self.compare(self.column(column), "=", value)

    def near(self, column: Column) -> Expression:
        """Returns a stored value or a neighbor, which the type of the column may not hold."""
        type = column.type
        value = self.random.choice([*self.table.values(column), type.random_value(self.random)])
        choice = self.random.random()
        if choice < 0.04:
            return self.literals.inferred(type, None)
        if choice < 0.3 and type.kind == Kind.INTEGER:
            return self.literals.typed(BIGINT, BIGINT.random_value(self.random))
        if choice < 0.5 and type.kind == Kind.STRING:
            value = self.random.choice([value[:-1], value.rstrip(" "), value + " ", value + "\x01"])
            return self.random.choice([self.literals.typed, self.literals.inferred])(type, value)
        return self.literals.inferred(type, value)

    def assignable(self, column: Column) -> Expression:
        """Returns an expression whose every value the column accepts."""
        type = column.type
        is_cast = type.kind == Kind.STRING and self.random.random() < 0.15
        value = self.any(1) if is_cast else self.of(type.kind, 2)
        size = length(value) if type.kind == Kind.STRING else value.size
        fits = type.limit == 0 or size <= type.limit
        if fits and (column.is_nullable or not value.is_nullable):
            return value
        return self.literals.inferred(
            type, self.table.cell(self.table.random_row(self.random), column)
        )


def calculate(left: Expression, operator: str, right: Expression) -> Expression:
    type = max(left.type, right.type, key=lambda it: it.limit)
    precedence = Precedence.SUM if operator in "+-" else Precedence.PRODUCT
    sizes = {"*": left.size * right.size, "/": left.size, "%": min(left.size, right.size)}
    size = sizes.get(operator, left.size + right.size)
    return replace(infix(left, operator, right, precedence, type), size=size)


def infix(
    left: Expression, operator: str, right: Expression, precedence: Precedence, type: Type
) -> Expression:
    return Expression(
        f"{left.at(precedence)} {operator} {right.at(precedence + 1)}",
        type,
        precedence,
        is_nullable=left.is_nullable or right.is_nullable,
        is_constant=left.is_constant and right.is_constant,
    )


def predicate(sql: str, precedence: Precedence, *operands: Expression) -> Expression:
    return Expression(sql, BOOLEAN, precedence, is_constant=all(it.is_constant for it in operands))


def length(expression: Expression) -> int:
    """Returns a bound for the number of characters of a value as text."""
    return expression.size if expression.type.kind == Kind.STRING else TIMESTAMP_CHARACTERS_MAX


COMPARISONS = ["=", "<>", "!=", "<", "<=", "<=", ">", ">=", ">="]
LITERAL_TYPES = [INT, INT, BIGINT, BOOLEAN, TEXT, TIMESTAMP]
TIMESTAMP_CHARACTERS_MAX = 26
