//! The place at which a `SELECT` continues.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Select;
use crate::error::{Error, Result, invalid};
use crate::packed::unpack;
use crate::schema::TableId;

/// A paging state: the last row that the client has. Every node can continue from it.
#[derive(Deserialize, Serialize)]
pub(crate) struct Position {
    pub(crate) table: TableId,
    pub(crate) routing_key: Bytes,
    pub(crate) row_key: Bytes,
    /// The rest of the `LIMIT`.
    pub(crate) remaining: usize,
}

impl Position {
    pub(crate) fn decode(state: &[u8], select: &Select) -> Result<Self> {
        let position = unpack::<Self>(state);
        let position = position.filter(|it| it.table == select.table.id && it.remaining > 0);
        position.ok_or_else(foreign_state)
    }
}

pub(crate) fn foreign_state() -> Error {
    invalid("the paging state does not belong to this query")
}
