//! Parses expressions and types, by precedence climbing.

use super::expression::{DEPTH_MAX, too_deep};
use super::keywords::{OTHER_EXPRESSIONS, RESERVED};
use super::lexer::{OPERATOR_BYTES, Token};
use super::parser::Parser;
use super::{Arithmetic, Comparison, Expression, Form};
use crate::error::{Code, Error, Result};
use crate::value::decimal::DIGITS_MAX;
use crate::value::{DataType, Precision};

/// The levels of table 4.2 in PostgreSQL's manual. Later ones bind tighter.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Precedence {
    Lowest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    Membership,
    Concatenation,
    Sum,
    Product,
    Power,
    Sign,
    Cast,
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expression> {
        self.above(Precedence::Lowest)
    }

    /// Reads an expression whose operators bind tighter than `floor`.
    pub(super) fn above(&mut self, floor: Precedence) -> Result<Expression> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let mut left = self.prefix()?;
        while let Some(precedence) = self.next_precedence()?.filter(|it| *it > floor) {
            left = match precedence {
                Precedence::Or => self.chain(left, "or", precedence)?,
                Precedence::And => self.chain(left, "and", precedence)?,
                Precedence::Is => self.test(left)?,
                Precedence::Membership => self.membership(left)?,
                Precedence::Cast => {
                    self.next += 1;
                    Expression::new(Form::Cast(self.data_type()?), vec![left])?
                }
                _ => self.binary(left, precedence)?,
            };
        }
        self.depth -= 1;
        Ok(left)
    }

    fn next_precedence(&self) -> Result<Option<Precedence>> {
        Ok(Some(match self.peek() {
            Token::Symbol("::") => Precedence::Cast,
            Token::Symbol("^") => Precedence::Power,
            Token::Symbol("*" | "/" | "%") => Precedence::Product,
            Token::Symbol("+" | "-") => Precedence::Sum,
            Token::Symbol("||") => Precedence::Concatenation,
            Token::Symbol("=" | "<>" | "!=" | "<" | "<=" | ">" | ">=") => Precedence::Comparison,
            Token::Symbol("[") => return Err(Error::unsupported("arrays")),
            Token::Symbol(".") => return Err(Error::unsupported("fields of composite values")),
            Token::Symbol(symbol) if is_operator(symbol) => {
                return Err(Error::unsupported(format!("the operator {symbol}")));
            }
            Token::Word(word) => match word.as_str() {
                "or" => Precedence::Or,
                "and" => Precedence::And,
                "is" | "isnull" | "notnull" => Precedence::Is,
                "in" | "between" => Precedence::Membership,
                "not" if self.is_any(&["not in", "not between"]) => Precedence::Membership,
                _ => return self.refuse_keywords(OTHER_OPERATORS).map(|()| None),
            },
            _ => return Ok(None),
        }))
    }

    fn chain(&mut self, first: Expression, word: &str, level: Precedence) -> Result<Expression> {
        let mut operands = vec![first];
        while self.eat(word) {
            operands.push(self.above(level)?);
        }
        Expression::new(if level == Precedence::And { Form::And } else { Form::Or }, operands)
    }

    fn binary(&mut self, left: Expression, precedence: Precedence) -> Result<Expression> {
        let form = match self.peek() {
            Token::Symbol("+") => Form::Arithmetic(Arithmetic::Add),
            Token::Symbol("-") => Form::Arithmetic(Arithmetic::Subtract),
            Token::Symbol("*") => Form::Arithmetic(Arithmetic::Multiply),
            Token::Symbol("/") => Form::Arithmetic(Arithmetic::Divide),
            Token::Symbol("%") => Form::Arithmetic(Arithmetic::Remainder),
            Token::Symbol("^") => Form::Arithmetic(Arithmetic::Power),
            Token::Symbol("||") => Form::Concatenate,
            Token::Symbol("=") => Form::Compare(Comparison::Equal),
            Token::Symbol("<>" | "!=") => Form::Compare(Comparison::NotEqual),
            Token::Symbol("<") => Form::Compare(Comparison::Less),
            Token::Symbol("<=") => Form::Compare(Comparison::LessOrEqual),
            Token::Symbol(">") => Form::Compare(Comparison::Greater),
            Token::Symbol(">=") => Form::Compare(Comparison::GreaterOrEqual),
            _ => return Err(self.unexpected()),
        };
        self.next += 1;
        let right = match precedence {
            Precedence::Comparison => self.last_operand(precedence)?,
            _ => self.above(precedence)?,
        };
        Expression::new(form, vec![left, right])
    }

    /// Reads the right side of an operator that does not associate, so that `a < b < c` fails.
    fn last_operand(&mut self, precedence: Precedence) -> Result<Expression> {
        let operand = self.above(precedence)?;
        if self.next_precedence()? == Some(precedence) {
            return Err(self.unexpected());
        }
        Ok(operand)
    }

    fn test(&mut self, left: Expression) -> Result<Expression> {
        let is_negated = self.is_any(&["is not", "notnull"]);
        let mut operands = vec![left];
        let form = if self.eat_any(&["isnull", "notnull", "is null", "is not null"]) {
            Form::IsNull
        } else if self.eat_any(&["is true", "is not true"]) {
            Form::Is(Some(true))
        } else if self.eat_any(&["is false", "is not false"]) {
            Form::Is(Some(false))
        } else if self.eat_any(&["is unknown", "is not unknown"]) {
            Form::Is(None)
        } else if self.eat_any(&["is distinct from", "is not distinct from"]) {
            operands.push(self.last_operand(Precedence::Is)?);
            Form::IsDistinct
        } else {
            self.eat_any(&["is not", "is"]);
            self.refuse_keywords(&["document", "normalized", "nfc", "nfd", "nfkc", "nfkd"])?;
            return Err(self.unexpected());
        };
        negate_if(is_negated, Expression::new(form, operands)?)
    }

    fn membership(&mut self, left: Expression) -> Result<Expression> {
        let is_negated = self.eat("not");
        let mut operands = vec![left];
        if self.eat("in") {
            operands.extend(self.tuple(Self::expression)?);
            return negate_if(is_negated, Expression::new(Form::In, operands)?);
        }
        self.refuse_keywords(&["between symmetric"])?;
        self.eat_any(&["between asymmetric", "between"]);
        operands.push(self.restricted_expression()?);
        self.expect("and")?;
        operands.push(self.last_operand(Precedence::Membership)?);
        negate_if(is_negated, Expression::new(Form::Between, operands)?)
    }

    /// Reads an expression that a keyword may follow: a lower bound, or the default of a column.
    pub(super) fn restricted_expression(&mut self) -> Result<Expression> {
        if self.is("not") {
            return Err(self.unexpected());
        }
        let expression = self.above(Precedence::Membership)?;
        let is_comparison = self.next_precedence()? == Some(Precedence::Comparison);
        if is_comparison || self.is_any(&["is distinct", "is not distinct"]) {
            return Err(Error::unsupported("a comparison without parentheses at this place"));
        }
        Ok(expression)
    }

    fn prefix(&mut self) -> Result<Expression> {
        if self.eat("not") {
            return Expression::new(Form::Not, vec![self.above(Precedence::Not)?]);
        }
        if self.eat("+") {
            return Expression::new(Form::Plus, vec![self.above(Precedence::Sign)?]);
        }
        if self.eat("-") {
            let operand = self.above(Precedence::Sign)?;
            // The sign belongs to a literal, so -2147483648 is an `integer`.
            return match operand.form {
                Form::Integer(number) => Ok(Expression::leaf(Form::Integer(-number))),
                _ => Expression::new(Form::Minus, vec![operand]),
            };
        }
        if self.eat("(") {
            let inner = self.expression()?;
            self.refuse(&[","], "row constructors")?;
            self.expect(")")?;
            return Ok(inner);
        }
        if self.eat("cast (") {
            let operand = self.expression()?;
            self.expect("as")?;
            let data_type = self.data_type()?;
            self.expect(")")?;
            return Expression::new(Form::Cast(data_type), vec![operand]);
        }
        match self.literal()? {
            Some(form) => Ok(Expression::leaf(form)),
            None => self.named(),
        }
    }

    fn literal(&mut self) -> Result<Option<Form>> {
        let form = match self.peek() {
            Token::String(text) => Form::String(text.clone()),
            Token::Parameter(number) => Form::Parameter(*number),
            Token::Number(text) => {
                text.parse().map_or_else(|_| Form::Decimal((*text).to_owned()), Form::Integer)
            }
            Token::Symbol(symbol) if ["~", "@", "|/", "||/"].contains(symbol) => {
                return Err(Error::unsupported(format!("the operator {symbol}")));
            }
            Token::Word(word) => match word.as_str() {
                "null" => Form::Null,
                "true" => Form::Bool(true),
                "false" => Form::Bool(false),
                "default" => Form::Default,
                "current_timestamp" => Form::Now(DataType::Timestamptz),
                "current_date" => Form::Now(DataType::Date),
                "localtimestamp" => Form::Now(DataType::Timestamp),
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        self.next += 1;
        if matches!(form, Form::Now(_)) {
            self.refuse(&["("], "the precision of timestamps")?;
        }
        Ok(Some(form))
    }

    /// Reads a column, a call of a function, or a literal after the name of its type.
    fn named(&mut self) -> Result<Expression> {
        self.refuse(&["select", "with", "table", "values (", "exists ("], "subqueries")?;
        if self.eat("current_schema (") {
            return self.call("current_schema".to_owned());
        }
        if let Token::Word(word) = self.peek()
            && OTHER_EXPRESSIONS.contains(word)
        {
            return Err(Error::unsupported(word.to_uppercase()));
        }
        self.refuse(&["left (", "right ("], "the functions left and right")?;
        self.refuse_keywords(&["character varying"])?;
        let long_names = [
            "double precision",
            "time with",
            "time without",
            "timestamp with",
            "timestamp without",
        ];
        let is_typed_literal = self.is_name() && matches!(self.peek_at(1), Token::String(_));
        if is_typed_literal || self.is_any(&long_names) {
            // `char 'abc'` is not cut to one character.
            let data_type = self.data_type()?.plain();
            let literal = Expression::leaf(Form::String(self.string()?));
            return Expression::new(Form::Cast(data_type), vec![literal]);
        }
        if self.eat("coalesce (") {
            let operands = self.list(Self::expression)?;
            self.expect(")")?;
            return Expression::new(Form::Coalesce, operands);
        }
        let mut table = None;
        let mut name = self.name()?;
        if self.eat(".") {
            self.refuse(&["*"], "whole rows as values")?;
            table = Some(name);
            name = self.label()?;
            self.refuse(&["."], "columns that are named with their schema")?;
        }
        if !self.eat("(") {
            return Ok(Expression::leaf(Form::Column { table, name }));
        }
        if table.is_some_and(|schema| schema != "pg_catalog") || !FUNCTIONS.contains(&&*name) {
            return Err(Error::unsupported(format!("the function {name}")));
        }
        self.call(name)
    }

    fn call(&mut self, name: String) -> Result<Expression> {
        let has_star = self.eat("*");
        let is_distinct = self.is("distinct");
        let mut operands = Vec::new();
        if !has_star && !self.is(")") {
            self.eat_any(&["distinct", "all"]);
            operands = self.list(Self::expression)?;
        }
        self.refuse(&["order by"], "ORDER BY in aggregates")?;
        self.expect(")")?;
        self.refuse(&["over"], "window functions")?;
        self.refuse_keywords(&["filter", "within group"])?;
        Expression::new(Form::Function { name, is_distinct, has_star }, operands)
    }

    pub(super) fn data_type(&mut self) -> Result<DataType> {
        self.eat("pg_catalog .");
        let name = match self.peek() {
            Token::Word(word) if !RESERVED.contains(word) => self.label()?,
            Token::QuotedName(_) => return Err(Error::unsupported("quoted names of types")),
            _ => return Err(self.unexpected()),
        };
        let data_type = match name.as_str() {
            "boolean" | "bool" => DataType::Bool,
            "smallint" | "int2" => DataType::Smallint,
            "integer" | "int" | "int4" => DataType::Integer,
            "bigint" | "int8" => DataType::Bigint,
            "numeric" | "decimal" | "dec" => DataType::Numeric(self.precision()?),
            "real" | "float4" => DataType::Real,
            "double" if self.eat("precision") => DataType::Double,
            "float8" => DataType::Double,
            "float" => self.float()?,
            "bytea" => DataType::Bytea,
            "uuid" => DataType::Uuid,
            "date" => DataType::Date,
            "time" => {
                self.refuse(&["with time zone"], "the type time with time zone")?;
                self.eat("without time zone");
                DataType::Time
            }
            "text" => DataType::Text,
            "varchar" => DataType::Varchar(self.length()?),
            "character" | "char" if self.eat("varying") => DataType::Varchar(self.length()?),
            "character" | "char" => DataType::Char(self.length()?.or(Some(1))),
            "bpchar" => DataType::Char(self.length()?),
            "timestamptz" => DataType::Timestamptz,
            "timestamp" if self.eat("with time zone") => DataType::Timestamptz,
            "timestamp" => {
                self.eat("without time zone");
                DataType::Timestamp
            }
            _ => return Err(Error::unsupported(format!("the type {name}"))),
        };
        if name.starts_with("time") {
            self.refuse(&["("], "the precision of timestamps")?;
        }
        self.refuse(&["[", "array"], "arrays")?;
        Ok(data_type)
    }

    fn precision(&mut self) -> Result<Option<Precision>> {
        if !self.eat("(") {
            return Ok(None);
        }
        let digits = self.unsigned()?;
        self.refuse(&[", -"], "a negative scale")?;
        let scale = if self.eat(",") { self.unsigned()? } else { 0 };
        self.expect(")")?;

        if !(1..=DIGITS_MAX).contains(&digits) {
            let message = format!("the precision of numeric must be from 1 to {DIGITS_MAX}");
            self.defer(Code::InvalidParameterValue, message);
        } else if scale > digits {
            return Err(Error::unsupported("a scale above the precision"));
        }
        Ok(Precision::new(digits, scale))
    }

    /// The number after `float` counts the bits of the mantissa.
    fn float(&mut self) -> Result<DataType> {
        match self.length()? {
            Some(..=24) => Ok(DataType::Real),
            Some(25..=53) | None => Ok(DataType::Double),
            Some(_) => Err(Code::InvalidParameterValue.error("a float has at most 53 bits")),
        }
    }

    fn length(&mut self) -> Result<Option<u32>> {
        if !self.eat("(") {
            return Ok(None);
        }
        let length = self.unsigned()?;
        self.expect(")")?;
        if !(1..=LENGTH_MAX).contains(&length) {
            let message = format!("the length of a type must be from 1 to {LENGTH_MAX}");
            self.defer(Code::InvalidParameterValue, message);
        }
        Ok(Some(length))
    }
}

fn negate_if(is_negated: bool, expression: Expression) -> Result<Expression> {
    if is_negated { Expression::new(Form::Not, vec![expression]) } else { Ok(expression) }
}

fn is_operator(symbol: &str) -> bool {
    symbol.bytes().all(|byte| OPERATOR_BYTES.contains(&byte))
}

const FUNCTIONS: [&str; 8] = [
    "count",
    "sum",
    "min",
    "max",
    "now",
    "pg_advisory_unlock_all",
    "transaction_timestamp",
    "version",
];

const OTHER_OPERATORS: &[&str] = &[
    "like",
    "not like",
    "ilike",
    "not ilike",
    "similar to",
    "not similar to",
    "collate",
    "at time zone",
    "operator (",
    "overlaps",
];

/// As in PostgreSQL.
const LENGTH_MAX: u32 = 10 << 20;
