//! The value of a regular column in a row, and the elements of a collection.

use bytes::Bytes;

use crate::error::{Error, Result, invalid};
use crate::partition::{Cell, Row};
use crate::schema::Column;
use crate::value::{Type, Value, bigint, collection, sortable};

impl Column {
    /// Returns the name and the type of `key` in `column[key]`.
    pub(super) fn subscript(&self) -> Result<Self> {
        match self.kind.unfrozen() {
            Type::List(_) => Ok(self.part("idx", &Type::Int)),
            Type::Map(key, _) => Ok(self.part("key", key)),
            _ => self.element(),
        }
    }

    /// Returns the name and the type of `column[key]`.
    pub(super) fn element(&self) -> Result<Self> {
        match self.kind.unfrozen() {
            Type::List(kind) | Type::Set(kind) | Type::Map(_, kind) => Ok(self.part("value", kind)),
            kind => Err(invalid(format!("the {kind} {} has no elements", self.name))),
        }
    }

    pub(super) fn check_subscript(&self, key: Value) -> Result<Bytes> {
        let name = &self.name;
        let Value::Set(key) = key else {
            return Err(invalid(format!("the key or index for {name} is null or not set")));
        };
        if matches!(self.kind.unfrozen(), Type::List(_)) && list_index(&key).is_none() {
            return Err(invalid(format!("the index for {name} is negative")));
        }
        Ok(key)
    }

    /// Returns the value of this column, which has `index` among the regular ones.
    pub(super) fn read(&self, index: usize, row: &Row) -> Result<Option<Bytes>> {
        let number = Cell::column_at(index);
        let cells = row.column(number);
        if self.kind == Type::Counter {
            return Ok(row.counter(number).map(bigint));
        }
        // A collection without elements is null.
        if cells.is_empty() || !self.kind.is_multi_cell() {
            return Ok(cells.first().and_then(|cell| cell.value.clone()));
        }

        let corrupt = || Error::Server(format!("an element of {} is corrupt", self.name));
        let mut items = Vec::new();
        for cell in cells {
            if let Type::Set(key) | Type::Map(key, _) = &self.kind {
                items.push(sortable::decode(key, &cell.path).ok_or_else(corrupt)?);
            }
            if let Type::List(_) | Type::Map(..) = &self.kind {
                items.push(cell.value.clone().ok_or_else(corrupt)?);
            }
        }
        Ok(Some(collection::join(&self.kind, &items)))
    }

    /// Returns `column[key]`.
    pub(super) fn read_element(&self, index: usize, row: &Row, key: &Bytes) -> Option<Bytes> {
        let cells = row.column(Cell::column_at(index));
        let find = |kind| {
            let path = sortable::encode(kind, key);
            cells.get(cells.binary_search_by(|cell| cell.path.cmp(&path)).ok()?)
        };
        match &self.kind {
            Type::List(_) => cells.get(list_index(key)?)?.value.clone(),
            Type::Set(kind) => sortable::decode(kind, &find(kind)?.path),
            Type::Map(kind, _) => find(kind)?.value.clone(),
            frozen => frozen_element(frozen.unfrozen(), cells.first()?.value.as_ref()?, key),
        }
    }

    /// Drivers bind values by these names, such as `key(m)`.
    pub(super) fn part(&self, role: &str, kind: &Type) -> Self {
        Self::new(&format!("{role}({})", self.name), kind.clone())
    }
}

fn frozen_element(kind: &Type, value: &Bytes, key: &Bytes) -> Option<Bytes> {
    let mut items = collection::items(value);
    let (Type::Set(key_type) | Type::Map(key_type, _)) = kind else {
        return items.nth(list_index(key)?);
    };
    let items: Vec<_> = items.collect();
    let wanted = sortable::encode(key_type, key);
    let mut elements = items.chunks(kind.item_types().len());
    elements.find(|element| sortable::encode(key_type, &element[0]) == wanted)?.last().cloned()
}

fn list_index(key: &[u8]) -> Option<usize> {
    i32::from_be_bytes(key.try_into().ok()?).try_into().ok()
}
