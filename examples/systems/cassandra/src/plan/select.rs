//! The plan of a `SELECT`, and the values of its rows.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_partitioning::hash::CassandraMurmur3;

use super::keys::{Bound, Keys};
use super::operand::{Markers, Operand};
use crate::cql::{self, Function, Ordering, Selector, Term, TokenBound};
use crate::error::{Error, Result, check_limit, invalid, unsupported};
use crate::partition::{Cell, Row};
use crate::protocol::Field;
use crate::schema::{Column, Layout, Place, Table};
use crate::value::{Type, Value, bigint, int, sortable};

pub(crate) struct Select {
    pub(crate) table: Arc<Table>,
    pub(crate) keys: Keys,
    pub(crate) fields: Arc<[Field]>,
    pub(crate) is_ordered: bool,
    pub(crate) is_reversed: bool,
    /// One for each field.
    outputs: Vec<Output>,
    token_bounds: Vec<Bound>,
    limit: Operand,
}

enum Output {
    Column(Place),
    /// Shares the value of an earlier field, so that a collection is in memory only once.
    Repeated(usize),
    /// Has the index of a regular column, as the next two do.
    Element {
        index: usize,
        key: Bytes,
    },
    Writetime(usize),
    Ttl(usize),
    Token,
    Count,
    Call(Function),
}

/// The values of one row.
pub(super) struct Values<'a> {
    layout: &'a Layout,
    partition_key: Vec<Bytes>,
    clustering_key: Vec<Bytes>,
    row: &'a Row,
}

impl Select {
    pub(super) fn new(
        table: Arc<Table>,
        select: cql::Select,
        markers: &mut Markers,
    ) -> Result<Self> {
        markers.table = Some(Arc::clone(&table));
        let layout = &table.layout;
        let field = |name, kind| Field { table: Some(Arc::clone(&table)), name, kind };
        let mut outputs = Vec::new();
        let mut fields = Vec::new();
        if select.selection.is_empty() {
            for (place, column) in layout.columns() {
                outputs.push(Output::Column(place));
                fields.push(field(column.name.clone(), column.kind.clone()));
            }
        }
        check_limit("columns", select.selection.len(), Layout::COLUMNS_MAX)?;
        for selected in select.selection {
            let (output, column) = resolve(selected.selector, layout)?;
            outputs.push(share(output, &outputs));
            fields.push(field(selected.alias.unwrap_or(column.name), column.kind));
        }
        if outputs.len() > 1 && outputs.iter().any(|it| matches!(it, Output::Count)) {
            return Err(unsupported("count(*) together with other columns"));
        }

        let mut token_bounds = Vec::new();
        for TokenBound { columns, operator, term } in select.token_bounds {
            check_token_columns(&columns, layout)?;
            token_bounds.push(Bound { operator, operand: markers.token(term, layout)? });
        }
        let keys = Keys::new(layout, select.relations, markers)?;
        Ok(Self {
            is_ordered: !select.order.is_empty(),
            is_reversed: is_reversed(&select.order, layout, &keys)?,
            limit: markers.option(select.limit, "[limit]", Type::Int)?,
            fields: fields.into(),
            outputs,
            token_bounds,
            keys,
            table,
        })
    }

    pub(crate) fn is_count(&self) -> bool {
        matches!(self.outputs[..], [Output::Count])
    }

    pub(crate) fn limit(&self, values: &[Value]) -> Result<usize> {
        let Some(limit) = self.limit.number("limit", values)? else { return Ok(usize::MAX) };
        let positive = usize::try_from(limit).ok().filter(|limit| *limit > 0);
        positive.ok_or_else(|| invalid(format!("the limit must be above 0, and is {limit}")))
    }

    /// The range has a wider type than tokens, so that it can end after the greatest one.
    pub(crate) fn tokens(&self, values: &[Value]) -> Result<Range<i128>> {
        let mut range = i128::MIN..i128::MAX;
        for Bound { operator, operand } in &self.token_bounds {
            let token = operand.number("token", values)?;
            let token = i128::from(token.ok_or_else(|| invalid("the token is not set"))?);
            match (operator.is_greater, operator.is_inclusive) {
                // No key has the least token. It stands for both ends of the ring.
                _ if token == i128::from(i64::MIN) => {}
                (true, true) => range.start = range.start.max(token),
                (true, false) => range.start = range.start.max(token + 1),
                (false, true) => range.end = range.end.min(token + 1),
                (false, false) => range.end = range.end.min(token),
            }
        }
        Ok(range)
    }

    /// Returns the value of each field, or `None` if the row is not one of this table.
    pub(crate) fn project(
        &self,
        routing_key: &Bytes,
        row: &Row,
        now: u64,
    ) -> Option<Vec<Option<Bytes>>> {
        let layout = &self.table.layout;
        let values = Values::new(layout, routing_key, row).ok()?;
        let cell = |index| row.column(Cell::column_at(index)).first();
        let ttl = |cell: &Cell| cell.ends_at?.checked_sub(now)?.try_into().ok().map(int);

        let mut projected = Vec::with_capacity(self.outputs.len());
        for output in &self.outputs {
            projected.push(match *output {
                Output::Column(place) => values.at(place).ok()?,
                Output::Repeated(earlier) => Option::clone(&projected[earlier]),
                Output::Element { index, ref key } => {
                    layout.regular[index].read_element(index, row, key)
                }
                Output::Writetime(index) => cell(index).map(|cell| bigint(cell.timestamp)),
                Output::Ttl(index) => cell(index).and_then(ttl),
                Output::Token => Some(bigint(CassandraMurmur3::token(routing_key))),
                Output::Call(function) => Some(function.call()),
                Output::Count => None,
            });
        }
        Some(projected)
    }
}

impl<'a> Values<'a> {
    pub(super) fn new(layout: &'a Layout, routing_key: &Bytes, row: &'a Row) -> Result<Self> {
        let corrupt = || Error::Server("the key of a row is corrupt".to_owned());
        let partition_key = layout.split_routing_key(routing_key.clone()).ok_or_else(corrupt)?;
        let clustering_key =
            sortable::split(&row.key, &layout.clustering_key).ok_or_else(corrupt)?;
        Ok(Self { layout, partition_key, clustering_key, row })
    }

    pub(super) fn at(&self, place: Place) -> Result<Option<Bytes>> {
        match place {
            Place::Partition(index) => Ok(Some(self.partition_key[index].clone())),
            Place::Clustering(index) => Ok(Some(self.clustering_key[index].clone())),
            Place::Regular(index) => self.layout.regular[index].read(index, self.row),
        }
    }
}

fn share(output: Output, earlier: &[Output]) -> Output {
    let Output::Column(place) = output else { return output };
    let twin = earlier.iter().position(|it| matches!(it, Output::Column(other) if *other == place));
    twin.map_or(output, Output::Repeated)
}

fn resolve(selector: Selector, layout: &Layout) -> Result<(Output, Column)> {
    let regular = |name: &str| match layout.find(name)? {
        (_, Column { kind, .. }) if kind.is_multi_cell() || *kind == Type::Counter => {
            Err(unsupported(format!("writetime and TTL of the {kind} {name}")))
        }
        (Place::Regular(index), _) => Ok(index),
        _ => Err(invalid(format!("the key column {name} has no writetime and no TTL"))),
    };
    Ok(match selector {
        Selector::Column(name) => {
            let (place, column) = layout.find(&name)?;
            (Output::Column(place), column.clone())
        }
        Selector::Element { column, key, text } => resolve_element(&column, key, &text, layout)?,
        Selector::Writetime(name) => {
            let column = Column::new(&format!("writetime({name})"), Type::Bigint);
            (Output::Writetime(regular(&name)?), column)
        }
        Selector::Ttl(name) => {
            (Output::Ttl(regular(&name)?), Column::new(&format!("ttl({name})"), Type::Int))
        }
        Selector::Token(names) => {
            check_token_columns(&names, layout)?;
            let name = format!("system.token({:.255})", names.join(", "));
            (Output::Token, Column::new(&name, Type::Bigint))
        }
        Selector::Count => (Output::Count, Column::new("count", Type::Bigint)),
        Selector::Call(function) => (Output::Call(function), function.result()),
    })
}

fn resolve_element(name: &str, key: Term, text: &str, layout: &Layout) -> Result<(Output, Column)> {
    let (Place::Regular(index), column) = layout.find(name)? else {
        return Err(unsupported("selecting an element of a key column"));
    };
    if !matches!(key, Term::Literal(_)) {
        return Err(unsupported("selecting an element by anything but a constant"));
    }

    let key = Markers::default().operand(key, &column.subscript()?)?.evaluate(&[])?;
    let output = Output::Element { index, key: column.check_subscript(key)? };
    Ok((output, Column::new(&format!("{name}{text:.255}"), column.element()?.kind)))
}

fn check_token_columns(names: &[String], layout: &Layout) -> Result<()> {
    if !names.iter().eq(layout.partition_key.iter().map(|column| &column.name)) {
        return Err(invalid("token() takes the columns of the partition key"));
    }
    Ok(())
}

fn is_reversed(order: &[Ordering], layout: &Layout, keys: &Keys) -> Result<bool> {
    let wrong = || invalid("ORDER BY must follow the clustering order, or its reverse");
    let mut direction = None;
    let mut next = 0;
    for ordering in order {
        keys.require_partitions()?;
        let (Place::Clustering(index), column) = layout.find(&ordering.column)? else {
            return Err(wrong());
        };
        // Columns with a single value may be left out.
        let is_next = index >= next && (next..index).all(|skipped| keys.is_fixed(skipped));
        let is_reversed = ordering.is_descending != column.is_descending;
        if !is_next || direction == Some(!is_reversed) {
            return Err(wrong());
        }
        direction = Some(is_reversed);
        next = index + 1;
    }
    Ok(direction.unwrap_or(false))
}
