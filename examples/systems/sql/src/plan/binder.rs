//! Resolves columns and parameters, and converts between types.

use std::sync::Arc;

use super::{Field, Parameters};
use crate::error::{Code, Error, Result};
use crate::expr::{Expr, Operator};
use crate::sql::{Expression, Form};
use crate::table::{SYSTEM_COLUMNS, Table};
use crate::value::{Cast, Coercion, DataType, Value, check_size};

pub(super) struct Binder {
    /// The tables whose columns are visible. Their rows are concatenated.
    pub(super) scopes: Vec<Scope>,
    pub(super) parameters: Vec<DataType>,
    accepts_more_parameters: bool,
    pub(super) fields: Option<Arc<[Field]>>,
    /// The name of the present clause, if that forbids aggregates.
    pub(super) clause: Option<&'static str>,
    pub(super) has_aggregates: bool,
    /// A column that was used where an aggregate could stand.
    pub(super) ungrouped_column: Option<String>,
    pub(super) weight: usize,
}

#[derive(Clone)]
pub(super) struct Scope {
    pub(super) name: String,
    pub(super) table: Arc<Table>,
    offset: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Typed {
    pub(super) expr: Expr,
    pub(super) data_type: DataType,
}

impl Binder {
    pub(super) fn new(parameters: Parameters<'_>) -> Self {
        let (Parameters::Fixed(types) | Parameters::Open(types)) = parameters;
        Self {
            scopes: Vec::new(),
            parameters: types.to_vec(),
            accepts_more_parameters: matches!(parameters, Parameters::Open(_)),
            fields: None,
            clause: None,
            has_aggregates: false,
            ungrouped_column: None,
            weight: 0,
        }
    }

    pub(super) fn add_scope(&mut self, name: &str, table: &Arc<Table>) {
        let offset = self.scopes.iter().map(|scope| scope.table.columns.len()).sum();
        self.scopes.push(Scope { name: name.to_owned(), table: Arc::clone(table), offset });
    }

    pub(super) fn bind(&mut self, expression: &Expression) -> Result<Typed> {
        self.add_weight(1)?;
        let operands = &expression.operands[..];
        match &expression.form {
            Form::Null => Ok(Typed::constant(Value::Null, DataType::Unknown)),
            Form::Bool(value) => Ok(Typed::constant(Value::Bool(*value), DataType::Bool)),
            Form::Integer(number) => Ok(Typed::integer(*number)),
            Form::Decimal(text) => self.decimal(text),
            Form::String(text) => self.string(text),
            Form::Parameter(number) => self.parameter(*number),
            Form::Column { table, name } => self.column(table.as_deref(), name),
            Form::Default => Err(Code::Syntax.error("DEFAULT is not allowed in this context")),
            Form::Now(DataType::Date) => {
                let now = Typed { expr: Expr::Now, data_type: DataType::Timestamp };
                Ok(Typed { expr: self.convert(now, DataType::Date)?, data_type: DataType::Date })
            }
            Form::Now(data_type) => Ok(Typed { expr: Expr::Now, data_type: *data_type }),
            Form::Function { name, is_distinct, has_star } => {
                self.function(name, operands, *is_distinct, *has_star)
            }
            Form::Coalesce => self.coalesce(operands),
            Form::Cast(data_type) => self.cast(&operands[0], *data_type),
            Form::Plus => self.sign(&operands[0], false),
            Form::Minus => self.sign(&operands[0], true),
            Form::Arithmetic(operation) => self.arithmetic(*operation, operands),
            Form::Concatenate => self.concatenation(operands),
            Form::Compare(test) => self.comparison(Operator::Compare(*test), operands),
            Form::IsDistinct => self.comparison(Operator::IsDistinct, operands),
            Form::Not => self.logic(Operator::Not, "NOT", operands),
            Form::And => self.logic(Operator::And, "AND", operands),
            Form::Or => self.logic(Operator::Or, "OR", operands),
            Form::Is(None) => self.logic(Operator::IsNull, "IS UNKNOWN", operands),
            Form::Is(Some(value)) => self.logic(Operator::IsBool(*value), "IS", operands),
            Form::IsNull => self.null_test(&operands[0]),
            Form::In => self.membership(&operands[0], &operands[1..]),
            Form::Between => self.between(operands),
        }
    }

    pub(super) fn bind_all(&mut self, expressions: &[Expression]) -> Result<Vec<Typed>> {
        let mut bound = Vec::with_capacity(expressions.len());
        for expression in expressions {
            bound.push(self.bind(expression)?);
        }
        Ok(bound)
    }

    /// Binds an expression of a clause that allows no aggregates.
    pub(super) fn bind_in(&mut self, clause: &'static str, it: &Expression) -> Result<Typed> {
        let outer = self.clause.replace(clause);
        let typed = self.bind(it)?;
        self.clause = outer;
        Ok(typed)
    }

    pub(super) fn filter(&mut self, filter: Option<&Expression>) -> Result<Option<Expr>> {
        let Some(filter) = filter else { return Ok(None) };
        let typed = self.bind_in("WHERE", filter)?;
        self.argument(typed, DataType::Bool, "WHERE").map(Some)
    }

    /// Converts the argument of a keyword to the type that the keyword needs.
    pub(super) fn argument(&mut self, typed: Typed, to: DataType, keyword: &str) -> Result<Expr> {
        let from = typed.data_type;
        if !(Cast { from, to, coercion: Coercion::Assignment }).exists() {
            let message = format!("argument of {keyword} must be type {to}, not type {from}");
            return Err(Code::DatatypeMismatch.error(message));
        }
        self.convert(typed, to)
    }

    /// Converts by an assignment cast, which the caller knows to exist.
    pub(super) fn convert(&mut self, typed: Typed, to: DataType) -> Result<Expr> {
        self.coerce(typed, to, Coercion::Assignment)
    }

    /// Gives a literal or a parameter without a type the type `to`.
    pub(super) fn resolve(&mut self, typed: Typed, to: DataType) -> Result<Typed> {
        if typed.data_type != DataType::Unknown {
            return Ok(typed);
        }
        let data_type = to.plain();
        let expr = match typed.expr {
            Expr::Constant(Value::Text(text)) => {
                let value = Value::parse(&text, data_type)?;
                // A number such as 1e999 is much larger than its text.
                let growth = value.content_bytes().unwrap_or(0).saturating_sub(text.len());
                self.add_weight(growth / size_of::<Expr>())?;
                Expr::Constant(value)
            }
            Expr::Parameter(index) => {
                if ![DataType::Unknown, data_type].contains(&self.parameters[index]) {
                    let message =
                        format!("inconsistent types deduced for parameter ${}", index + 1);
                    return Err(Code::AmbiguousParameter.error(message));
                }
                self.parameters[index] = data_type;
                Expr::Parameter(index)
            }
            null => null,
        };
        Ok(Typed { expr, data_type })
    }

    /// `IN` and `BETWEEN` repeat their first operand, so nesting them doubles the size each time.
    pub(super) fn add_weight(&mut self, weight: usize) -> Result<()> {
        self.weight += weight;
        if self.weight > WEIGHT_MAX {
            let message = format!("a statement expands to more than {WEIGHT_MAX} expressions");
            return Err(Code::TooComplex.error(message));
        }
        Ok(())
    }

    pub(super) fn column(&mut self, qualifier: Option<&str>, name: &str) -> Result<Typed> {
        if let Some(qualifier) = qualifier {
            self.scope(qualifier)?;
        }
        let scopes = self.scopes.iter().filter(|it| qualifier.is_none_or(|name| it.name == name));
        let mut found = scopes.filter_map(|scope| Some((scope, scope.table.find(name)?)));
        let Some((scope, position)) = found.next() else { return Err(self.missing_column(name)) };
        if found.next().is_some() {
            let message = format!("column reference \"{name}\" is ambiguous");
            return Err(Code::AmbiguousColumn.error(message));
        }
        if self.clause.is_none() && self.ungrouped_column.is_none() {
            self.ungrouped_column = Some(format!("{}.{name}", scope.name));
        }
        let data_type = scope.table.columns[position].data_type;
        Ok(Typed { expr: Expr::Column(scope.offset + position), data_type })
    }

    pub(super) fn scope(&self, name: &str) -> Result<&Scope> {
        self.scopes.iter().find(|scope| scope.name == name).ok_or_else(|| {
            Code::UndefinedTable.error(format!("missing FROM-clause entry for table \"{name}\""))
        })
    }

    fn missing_column(&self, name: &str) -> Error {
        if self.clause == Some(DEFAULT_CLAUSE) {
            Error::unsupported("columns in a DEFAULT expression")
        } else if self.scopes.iter().any(|scope| scope.name == name) {
            Error::unsupported("whole rows as values")
        } else if !self.scopes.is_empty() && SYSTEM_COLUMNS.contains(&name) {
            Error::unsupported(format!("the system column {name}"))
        } else {
            Code::UndefinedColumn.error(format!("column \"{name}\" does not exist"))
        }
    }

    fn string(&mut self, text: &Arc<str>) -> Result<Typed> {
        check_size("text", text.len())?;
        self.add_weight(text.len() / size_of::<Expr>())?;
        Ok(Typed::constant(Value::Text(Arc::clone(text)), DataType::Unknown))
    }

    fn decimal(&mut self, text: &str) -> Result<Typed> {
        self.resolve(Typed::constant(Value::text(text), DataType::Unknown), DataType::Numeric(None))
    }

    fn parameter(&mut self, number: u32) -> Result<Typed> {
        let count = number as usize;
        if self.accepts_more_parameters && (self.parameters.len()..=PARAMETERS_MAX).contains(&count)
        {
            self.parameters.resize(count, DataType::Unknown);
        }
        if count == 0 || count > self.parameters.len() {
            return Err(Code::UndefinedParameter.error(format!("there is no parameter ${number}")));
        }
        Ok(Typed { expr: Expr::Parameter(count - 1), data_type: self.parameters[count - 1] })
    }

    fn cast(&mut self, operand: &Expression, to: DataType) -> Result<Typed> {
        let typed = self.bind(operand)?;
        let from = typed.data_type;
        if !(Cast { from, to, coercion: Coercion::Explicit }).exists() {
            return Err(Code::CannotCoerce.error(format!("cannot cast type {from} to {to}")));
        }
        Ok(Typed { expr: self.coerce(typed, to, Coercion::Explicit)?, data_type: to })
    }

    fn coerce(&mut self, typed: Typed, to: DataType, coercion: Coercion) -> Result<Expr> {
        let Typed { expr, data_type: from } = self.resolve(typed, to)?;
        if from == to {
            return Ok(expr);
        }
        Ok(Expr::Call(Operator::Cast(Cast { from, to, coercion }), vec![expr]))
    }
}

impl Typed {
    pub(super) const fn constant(value: Value, data_type: DataType) -> Self {
        Self { expr: Expr::Constant(value), data_type }
    }

    pub(super) const fn test(operator: Operator, operands: Vec<Expr>) -> Self {
        Self { expr: Expr::Call(operator, operands), data_type: DataType::Bool }
    }

    fn integer(number: i128) -> Self {
        match [DataType::Integer, DataType::Bigint].into_iter().find(|it| it.holds(number)) {
            Some(fitting) => Self::constant(Value::Integer(number), fitting),
            None => Self::constant(Value::numeric(number), DataType::Numeric(None)),
        }
    }
}

pub(super) const DEFAULT_CLAUSE: &str = "DEFAULT expressions";

const WEIGHT_MAX: usize = 1_000_000;

/// The protocol counts parameters in 16 bits.
const PARAMETERS_MAX: usize = 65_535;
