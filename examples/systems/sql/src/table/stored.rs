//! The stored form of a definition.
//!
//! Numbers are varints. A text begins with its length plus one, and 0 means none. The additions run
//! to the end.
//!
//! ```text
//! version  id  name  column count  column..  positions of the key  addition..
//! column:     name  type oid  modifier or 0  is required  default, or 0
//! positions:  count  position..
//! addition:   1  id  name  kind  positions               an index
//!             2  position  id                            the sequence of a column
//!             3  name  positions  parent  positions      a foreign key
//!             4  name                                    a table that refers to this one
//! ```
//!
//! Definitions are written in version 2. Stored ones may have version 1, which has no additions.

use super::varint::{put_text, put_varint, take_text, take_varint};
use super::{ForeignKey, Index, IndexKind, Table};
use crate::error::{Error, Result};
use crate::sql::ColumnDefinition;
use crate::value::DataType;

impl Table {
    pub(crate) fn decode(mut input: &[u8]) -> Result<Self> {
        let table = Self::take(&mut input).filter(|_| input.is_empty());
        table.ok_or_else(|| Error::corrupted("table definition"))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut output = vec![VERSION];
        put_varint(&mut output, self.id.into());
        put_text(&mut output, Some(&self.name));
        put_varint(&mut output, self.columns.len() as u128);
        for column in &self.columns {
            put_text(&mut output, Some(&column.name));
            put_varint(&mut output, column.data_type.oid().into());
            put_varint(&mut output, column.data_type.modifier().unwrap_or(0).into());
            put_varint(&mut output, column.is_required.into());
            put_text(&mut output, column.default.as_deref());
        }
        put_positions(&mut output, &self.key);
        output.extend(self.encode_additions());
        output
    }

    fn encode_additions(&self) -> Vec<u8> {
        let mut output = Vec::new();
        for index in &self.indexes {
            output.push(INDEX);
            put_varint(&mut output, index.id.into());
            put_text(&mut output, Some(&index.name));
            output.push(index.kind as u8);
            put_positions(&mut output, &index.columns);
        }
        for (position, column) in self.columns.iter().enumerate() {
            let Some(id) = column.sequence else { continue };
            output.push(SEQUENCE);
            put_varint(&mut output, position as u128);
            put_varint(&mut output, id.into());
        }
        for key in &self.foreign_keys {
            output.push(FOREIGN_KEY);
            put_text(&mut output, Some(&key.name));
            put_positions(&mut output, &key.columns);
            put_text(&mut output, Some(&key.parent));
            put_positions(&mut output, &key.parent_columns);
        }
        for child in &self.children {
            output.push(CHILD);
            put_text(&mut output, Some(child));
        }
        output
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let version = take_varint::<u8>(input).filter(|version| (1..=VERSION).contains(version))?;
        let id = take_varint(input)?;
        let name = take_name(input)?;
        let mut table = Self { id, name, ..Self::default() };
        for _ in 0..take_varint::<u16>(input)? {
            let name = take_name(input)?;
            let data_type = DataType::from_oid(take_varint(input)?)?;
            let modifier = Some(take_varint(input)?).filter(|modifier| *modifier > 0);
            table.columns.push(ColumnDefinition {
                name,
                data_type: data_type.with_modifier(modifier),
                sequence: None,
                is_required: take_varint::<u8>(input)? == 1,
                default: take_text(input)?.map(str::to_owned),
            });
        }
        table.key = take_positions(input, table.columns.len())?;

        while version > 1 && !input.is_empty() {
            table.take_addition(input)?;
        }
        Some(table)
    }

    /// Returns `None` if the input is corrupt, like all decoders of this module.
    fn take_addition(&mut self, input: &mut &[u8]) -> Option<()> {
        let width = self.columns.len();
        match take_varint(input)? {
            INDEX => self.indexes.push(Index {
                id: take_varint(input)?,
                name: take_name(input)?,
                kind: *KINDS.get(take_varint::<usize>(input)?)?,
                columns: take_positions(input, width)?,
            }),
            SEQUENCE => {
                let column = self.columns.get_mut(take_varint::<usize>(input)?)?;
                column.sequence = Some(take_varint(input)?);
            }
            FOREIGN_KEY => self.foreign_keys.push(ForeignKey {
                name: take_name(input)?,
                columns: take_positions(input, width).filter(|columns| !columns.is_empty())?,
                parent: take_name(input)?,
                // The width of the parent is unknown here.
                parent_columns: take_positions(input, usize::MAX)?,
            }),
            CHILD => self.children.push(take_name(input)?),
            // An addition of a later release may be a rule that this one cannot keep.
            _ => return None,
        }
        Some(())
    }
}

fn put_positions(output: &mut Vec<u8>, positions: &[usize]) {
    put_varint(output, positions.len() as u128);
    for position in positions {
        put_varint(output, *position as u128);
    }
}

fn take_positions(input: &mut &[u8], width: usize) -> Option<Vec<usize>> {
    let count = take_varint::<u8>(input)?;
    (0..count).map(|_| take_varint(input).filter(|position| *position < width)).collect()
}

fn take_name(input: &mut &[u8]) -> Option<String> {
    take_text(input)?.map(str::to_owned)
}

const VERSION: u8 = 2;

const INDEX: u8 = 1;
const SEQUENCE: u8 = 2;
const FOREIGN_KEY: u8 = 3;
const CHILD: u8 = 4;

/// In the order of their discriminants, which are stored.
const KINDS: [IndexKind; 3] = [IndexKind::Plain, IndexKind::Unique, IndexKind::Constraint];
