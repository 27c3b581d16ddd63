//! Reads the rows of a result as text.

use bytes::{Buf as _, Bytes};
use num_bigint::BigInt;

use super::Page;
use crate::error::{Result, check_limit};
use crate::protocol::notation::Take as _;
use crate::protocol::{HAS_MORE_PAGES, ROWS, type_id};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    Plain,
    /// With a first row of column names. Booleans and collections are spelled out.
    Table,
}

/// A type, as the protocol describes it.
struct Kind {
    id: u16,
    items: Vec<Self>,
}

pub(super) fn decode(input: &mut Bytes, style: Style) -> Result<Page> {
    let mut page = Page::default();
    if input.try_get_i32()? != ROWS {
        return Ok(page);
    }
    let flags = input.try_get_i32()?;
    let columns = input.try_get_i32()?;
    if flags & HAS_MORE_PAGES != 0 {
        page.paging_state = input.take_nullable()?;
    }

    let _keyspace = input.take_string()?;
    let _table = input.take_string()?;
    let mut names = Vec::new();
    let mut kinds = Vec::new();
    for _ in 0..columns {
        names.push(input.take_string()?);
        kinds.push(Kind::decode(input, 0)?);
    }
    if style == Style::Table {
        page.rows.push(names.join(" "));
    }

    for _ in 0..input.try_get_i32()? {
        page.rows.push(show_each(&kinds, input, style)?.join(" "));
    }
    Ok(page)
}

impl Kind {
    fn decode(input: &mut Bytes, depth: usize) -> Result<Self> {
        check_limit("nested types", depth, DEPTH_MAX)?;
        let id = input.try_get_u16()?;
        let count = match id {
            type_id::LIST | type_id::SET => 1,
            type_id::MAP => 2,
            _ => 0,
        };
        let items = (0..count).map(|_| Self::decode(input, depth + 1)).collect::<Result<_>>()?;
        Ok(Self { id, items })
    }

    fn show(&self, value: Option<Bytes>, style: Style) -> Result<String> {
        use type_id::{BIGINT, COUNTER, INT, SMALLINT, TIME, TIMESTAMP, TINYINT, VARINT};

        let Some(mut value) = value else { return Ok("null".to_owned()) };
        Ok(match (self.id, style) {
            (BIGINT | COUNTER | INT | SMALLINT | TIME | TIMESTAMP | TINYINT | VARINT, _) => {
                BigInt::from_signed_bytes_be(&value).to_string()
            }
            (type_id::DECIMAL, _) => {
                let exponent = -i64::from(value.try_get_i32()?);
                format!("{}e{exponent}", BigInt::from_signed_bytes_be(&value))
            }
            (type_id::DOUBLE, _) => value.try_get_f64()?.to_string(),
            (type_id::FLOAT, _) => value.try_get_f32()?.to_string(),
            (type_id::ASCII | type_id::TEXT, _) => String::from_utf8_lossy(&value).into_owned(),
            (type_id::BOOLEAN, Style::Table) => (value.try_get_u8()? != 0).to_string(),
            (type_id::LIST, Style::Table) => format!("[{}]", self.show_elements(value)?),
            (type_id::MAP | type_id::SET, Style::Table) => {
                format!("{{{}}}", self.show_elements(value)?)
            }
            _ => format!("0x{value:x}"),
        })
    }

    fn show_elements(&self, mut collection: Bytes) -> Result<String> {
        let mut elements = Vec::new();
        for _ in 0..collection.try_get_i32()? {
            elements.push(show_each(&self.items, &mut collection, Style::Table)?.join(": "));
        }
        Ok(elements.join(", "))
    }
}

fn show_each(kinds: &[Kind], input: &mut Bytes, style: Style) -> Result<Vec<String>> {
    kinds.iter().map(|kind| kind.show(input.take_nullable()?, style)).collect()
}

const DEPTH_MAX: usize = 32;
