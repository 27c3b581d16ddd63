//! Plans `INSERT`, `UPDATE` and `DELETE`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::binder::{Binder, DEFAULT_CLAUSE, Typed};
use super::{Parameters, Search};
use crate::error::{Code, Error, Result};
use crate::expr::{Expr, Folder};
use crate::sql::{self, Assignment, ColumnDefinition, Expression, Form};
use crate::table::Table;
use crate::value::{Cast, Coercion, Value};

#[derive(Debug)]
pub(super) struct Insert {
    table: Arc<Table>,
    /// The values that all rows have. For a single row, these are all values.
    shared: Vec<Setter>,
    columns: Vec<usize>,
    rows: Vec<Vec<Expr>>,
    draws: Arc<[Draw]>,
    on_conflict: Option<OnConflict>,
    returning: Vec<Expr>,
}

#[derive(Debug)]
struct OnConflict {
    /// `None` if no key has the named columns.
    arbiters: Option<Arbiters>,
    setters: Vec<Setter>,
    filter: Option<Expr>,
}

#[derive(Debug)]
pub(super) struct Update {
    table: Arc<Table>,
    setters: Option<Vec<Setter>>,
    filter: Option<Expr>,
    returning: Vec<Expr>,
}

/// The new value of a column.
#[derive(Debug)]
pub(crate) struct Setter {
    pub(crate) column: usize,
    pub(crate) value: Expr,
}

#[derive(Debug)]
pub(crate) struct Insertion {
    pub(crate) table: Arc<Table>,
    /// A whole row, into which each of `rows` puts its `columns`.
    pub(crate) template: Vec<Value>,
    pub(crate) columns: Vec<usize>,
    pub(crate) rows: Vec<Vec<Value>>,
    pub(crate) draws: Arc<[Draw]>,
    pub(crate) arbiters: Arbiters,
    pub(crate) resolution: Resolution,
    pub(crate) returning: Vec<Expr>,
}

/// The rows that take a number from the sequence of a column. Until then, that column is null.
#[derive(Debug)]
pub(crate) struct Draw {
    pub(crate) column: usize,
    /// Ascending positions among the rows of the statement.
    pub(crate) rows: Vec<usize>,
}

/// The keys to which a [`Resolution`] applies. A duplicate in any other key is an error.
#[derive(Clone, Debug)]
pub(crate) struct Arbiters {
    pub(crate) has_key: bool,
    /// Positions among the indexes of the table.
    pub(crate) indexes: Vec<usize>,
}

/// The effect of a row whose key exists.
#[derive(Debug)]
pub(crate) enum Resolution {
    Fail,
    Skip,
    /// The expressions see the existing row, followed by the new one.
    Update {
        setters: Vec<Setter>,
        conditions: Vec<Expr>,
    },
}

#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) search: Search,
    /// `None` deletes the rows.
    pub(crate) setters: Option<Vec<Setter>>,
    pub(crate) returning: Vec<Expr>,
}

/// Returns the value that `column` has in a row that does not name it.
pub(crate) fn default_of(column: &ColumnDefinition) -> Result<Expr> {
    Binder::new(Parameters::Fixed(&[])).stored_default(column)
}

impl Binder {
    pub(super) fn insert(&mut self, insert: &sql::Insert) -> Result<Insert> {
        let sql::Insert { source: _, columns: names, rows: lists, on_conflict, returning } = insert;
        // The values cannot refer to the table.
        let scope = self.scopes.remove(0);
        let table = Arc::clone(&scope.table);
        let mut columns = match names {
            Some(names) => table.positions(names)?,
            None => (0..table.columns.len().min(lists[0].len())).collect(),
        };
        let mut rows = Vec::with_capacity(lists.len());
        for list in lists {
            rows.push(self.values(list, &columns, &table)?);
        }
        self.scopes.push(scope);
        let draws = self.draws(lists, &columns, &table)?;

        let mut shared = Vec::new();
        for column in (0..table.columns.len()).filter(|column| !columns.contains(column)) {
            shared.push(Setter { column, value: self.assign(None, &table.columns[column])? });
        }
        if let [row] = &mut rows[..] {
            let values = columns.drain(..).zip(row.drain(..));
            shared.extend(values.map(|(column, value)| Setter { column, value }));
            shared.sort_by_key(|setter| setter.column);
        }
        let on_conflict =
            on_conflict.as_ref().map(|it| self.on_conflict(it, &table)).transpose()?;
        let returning = self.returning(returning)?;
        check_assigned_once(on_conflict.as_ref().map_or(&[], |it| &it.setters), &table)?;
        Ok(Insert { table, shared, columns, rows, draws, on_conflict, returning })
    }

    pub(super) fn update(&mut self, update: &sql::Update) -> Result<Update> {
        let sql::Update { source: _, assignments, filter, returning } = update;
        let table = Arc::clone(&self.scopes[0].table);
        let filter = self.filter(filter.as_ref())?;
        let returning = self.returning(returning)?;
        let setters = assignments.as_ref().map(|it| self.setters(it, &table)).transpose()?;
        check_assigned_once(setters.as_deref().unwrap_or_default(), &table)?;
        Ok(Update { table, setters, filter, returning })
    }

    fn values(&mut self, list: &[Expression], into: &[usize], table: &Table) -> Result<Vec<Expr>> {
        let values = list.iter().map(|value| self.value_or_default("VALUES", value));
        let values = values.collect::<Result<Vec<_>>>()?;
        if values.len() != into.len() {
            let message = format!("INSERT has {} values for {} columns", values.len(), into.len());
            return Err(Code::Syntax.error(message));
        }
        let pairs = values.into_iter().zip(into);
        pairs.map(|(value, column)| self.assign(value, &table.columns[*column])).collect()
    }

    fn draws(
        &mut self,
        lists: &[Vec<Expression>],
        into: &[usize],
        table: &Table,
    ) -> Result<Arc<[Draw]>> {
        let mut draws = Vec::new();
        for column in (0..table.columns.len()).filter(|it| table.columns[*it].sequence.is_some()) {
            let place = into.iter().position(|named| *named == column);
            let is_default =
                |row: &usize| place.is_none_or(|it| matches!(lists[*row][it].form, Form::Default));
            let rows: Vec<usize> = (0..lists.len()).filter(is_default).collect();
            self.add_weight(rows.len())?;
            if !rows.is_empty() {
                draws.push(Draw { column, rows });
            }
        }
        Ok(draws.into())
    }

    fn on_conflict(&mut self, clause: &sql::OnConflict, table: &Arc<Table>) -> Result<OnConflict> {
        let sql::OnConflict { columns, assignments, filter } = clause;
        if columns.is_empty() && !assignments.is_empty() {
            return Err(Code::Syntax.error("ON CONFLICT DO UPDATE needs the columns of the key"));
        }
        let named = columns.iter().map(|name| table.position(name));
        let named = named.collect::<Result<BTreeSet<usize>>>()?;
        let arbiters = Arbiters::of(table, &named);
        if !assignments.is_empty() && self.scopes[0].name == "excluded" {
            return Err(Code::DuplicateAlias.error("give the table \"excluded\" an alias"));
        }
        self.add_scope("excluded", table);
        let setters = self.setters(assignments, table)?;
        let filter = self.filter(filter.as_ref())?;
        self.scopes.pop();
        Ok(OnConflict { arbiters, setters, filter })
    }

    /// Returns the setters in the order of their columns.
    fn setters(&mut self, assignments: &[Assignment], table: &Table) -> Result<Vec<Setter>> {
        let values = assignments.iter().map(|it| self.value_or_default("UPDATE", &it.value));
        let values = values.collect::<Result<Vec<_>>>()?;
        let mut setters = Vec::new();
        for (assignment, value) in assignments.iter().zip(values) {
            let column = table.position(&assignment.column)?;
            if value.is_none() && table.columns[column].sequence.is_some() {
                return Err(Error::unsupported("setting a serial column to DEFAULT"));
            }
            setters.push(Setter { column, value: self.assign(value, &table.columns[column])? });
        }
        setters.sort_by_key(|setter| setter.column);
        Ok(setters)
    }

    /// Returns `None` for `DEFAULT`.
    fn value_or_default(&mut self, clause: &'static str, it: &Expression) -> Result<Option<Typed>> {
        match it.form {
            Form::Default => Ok(None),
            _ => self.bind_in(clause, it).map(Some),
        }
    }

    fn stored_default(&mut self, column: &ColumnDefinition) -> Result<Expr> {
        let text = column.default.as_deref().unwrap_or_default();
        self.add_weight(1 + text.len() / size_of::<Expr>())?;
        if text.is_empty() {
            return Ok(Expr::NULL);
        }
        let typed = self.bind_in(DEFAULT_CLAUSE, &sql::parse_expression(text)?)?;
        self.assign(Some(typed), column)
    }

    fn assign(&mut self, value: Option<Typed>, column: &ColumnDefinition) -> Result<Expr> {
        let Some(typed) = value else {
            // A default sees neither the columns nor the parameters of the statement.
            let mut binder = Self::new(Parameters::Fixed(&[]));
            let default = binder.stored_default(column)?;
            self.add_weight(binder.weight)?;
            return Ok(default);
        };
        let ColumnDefinition { name, data_type: to, .. } = column;
        let from = typed.data_type;
        if !(Cast { from, to: *to, coercion: Coercion::Assignment }).exists() {
            let message =
                format!("column \"{name}\" is of type {to} but expression is of type {from}");
            return Err(Code::DatatypeMismatch.error(message));
        }
        self.convert(typed, *to)
    }
}

fn check_assigned_once(sorted: &[Setter], table: &Table) -> Result<()> {
    match sorted.windows(2).find(|pair| pair[0].column == pair[1].column) {
        Some(pair) => {
            let name = &table.columns[pair[0].column].name;
            Err(Code::Syntax.error(format!("multiple assignments to same column \"{name}\"")))
        }
        None => Ok(()),
    }
}

impl Insert {
    pub(super) fn fold(&self, folder: &mut Folder<'_>) -> Result<Insertion> {
        let mut template = vec![Value::Null; self.table.columns.len()];
        for setter in &self.shared {
            template[setter.column] = folder.value(&setter.value)?;
        }
        let returning = folder.fold_all(&self.returning)?;
        let resolution = match &self.on_conflict {
            None => Resolution::Fail,
            Some(clause) if clause.setters.is_empty() => Resolution::Skip,
            Some(clause) => Resolution::Update {
                setters: fold_setters(&clause.setters, folder)?,
                conditions: folder.conditions(clause.filter.as_ref())?,
            },
        };
        let mut rows = Vec::with_capacity(self.rows.len());
        for row in &self.rows {
            rows.push(row.iter().map(|value| folder.value(value)).collect::<Result<_>>()?);
        }
        let arbiters =
            self.on_conflict.as_ref().map_or(Some(Arbiters::KEY), |it| it.arbiters.clone());
        let Some(arbiters) = arbiters else {
            let message = "no primary key or unique index has the columns of ON CONFLICT";
            return Err(Code::InvalidColumnReference.error(message));
        };
        let table = Arc::clone(&self.table);
        let columns = self.columns.clone();
        let draws = Arc::clone(&self.draws);
        Ok(Insertion { table, template, columns, rows, draws, arbiters, resolution, returning })
    }
}

impl Arbiters {
    pub(crate) const KEY: Self = Self { has_key: true, indexes: Vec::new() };

    /// Returns the unique keys that have exactly the `named` columns, or all if none is named.
    fn of(table: &Table, named: &BTreeSet<usize>) -> Option<Self> {
        let fits =
            |columns: &[usize]| named.is_empty() || *named == columns.iter().copied().collect();
        let indexes = table.indexes.iter().enumerate();
        let indexes = indexes.filter(|(_, index)| index.is_unique() && fits(&index.columns));
        let indexes: Vec<usize> = indexes.map(|(position, _)| position).collect();
        let has_key = fits(&table.key);
        (has_key || !indexes.is_empty()).then_some(Self { has_key, indexes })
    }
}

impl Insertion {
    /// Returns the whole row for one entry of `rows`.
    pub(crate) fn complete(&self, values: &[Value]) -> Vec<Value> {
        let mut row = self.template.clone();
        for (column, value) in self.columns.iter().zip(values) {
            row[*column] = value.clone();
        }
        row
    }
}

impl Update {
    pub(super) fn fold(&self, folder: &mut Folder<'_>) -> Result<Change> {
        let setters = self.setters.as_ref().map(|it| fold_setters(it, folder)).transpose()?;
        let returning = folder.fold_all(&self.returning)?;
        let search = Search::new(&self.table, folder.conditions(self.filter.as_ref())?);
        Ok(Change { search, setters, returning })
    }
}

fn fold_setters(setters: &[Setter], folder: &mut Folder<'_>) -> Result<Vec<Setter>> {
    let fold = |it: &Setter| Ok(Setter { column: it.column, value: folder.fold(&it.value)? });
    setters.iter().map(fold).collect()
}
