//! The definition of a table, and its stored form.

pub(crate) mod key;
mod row;
mod varint;

use self::varint::{put_text, put_varint, take_text, take_varint};
use crate::error::{Code, Error, Result};
use crate::sql::ColumnDefinition;
use crate::value::{DataType, Value};

/// The stored form has varints, and texts that begin with their length plus one:
///
/// ```text
/// version  id  name  column count  column..  key length  key column..
/// column:  name  type oid  length or 0  is required  default, or 0
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Table {
    /// Never used again. `TRUNCATE` and `ADD PRIMARY KEY` take a new one.
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) columns: Vec<ColumnDefinition>,
    /// The positions of the columns of the primary key. Without any, rows have hidden keys.
    pub(crate) key: Vec<usize>,
}

impl Table {
    pub(crate) fn decode(mut input: &[u8]) -> Result<Self> {
        let table = Self::take(&mut input).filter(|_| input.is_empty());
        table.ok_or_else(|| Error::corrupted("table definition"))
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        if take_varint::<u8>(input)? != VERSION {
            return None;
        }
        let id = take_varint(input)?;
        let name = take_text(input)??.to_owned();
        let mut table = Self { id, name, columns: Vec::new(), key: Vec::new() };
        for _ in 0..take_varint::<u16>(input)? {
            let name = take_text(input)??.to_owned();
            let data_type = DataType::from_oid(take_varint(input)?)?;
            let length = Some(take_varint(input)?).filter(|length| *length > 0);
            table.columns.push(ColumnDefinition {
                name,
                data_type: data_type.with_length(length),
                is_required: take_varint::<u8>(input)? == 1,
                default: take_text(input)?.map(str::to_owned),
            });
        }
        for _ in 0..take_varint::<u8>(input)? {
            table.key.push(take_varint(input).filter(|column| *column < table.columns.len())?);
        }
        Some(table)
    }

    /// Makes `names` the primary key, whose columns may then not be null.
    pub(crate) fn set_key(&mut self, names: &[String]) -> Result<()> {
        let key = self.positions(names)?;
        if !self.key.is_empty() {
            return Err(self.second_key());
        }
        if key.len() > KEY_COLUMNS_MAX {
            let message = format!("a primary key has more than {KEY_COLUMNS_MAX} columns");
            return Err(Code::TooManyColumns.error(message));
        }
        for column in &key {
            self.columns[*column].is_required = true;
        }
        self.key = key;
        Ok(())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut output = vec![VERSION];
        put_varint(&mut output, self.id.into());
        put_text(&mut output, Some(&self.name));
        put_varint(&mut output, self.columns.len() as u128);
        for column in &self.columns {
            put_text(&mut output, Some(&column.name));
            put_varint(&mut output, column.data_type.oid().into());
            put_varint(&mut output, column.data_type.length().unwrap_or(0).into());
            put_varint(&mut output, column.is_required.into());
            put_text(&mut output, column.default.as_deref());
        }
        put_varint(&mut output, self.key.len() as u128);
        for column in &self.key {
            put_varint(&mut output, *column as u128);
        }
        output
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    pub(crate) fn position(&self, name: &str) -> Result<usize> {
        self.find(name).ok_or_else(|| {
            let table = &self.name;
            let message = format!("column \"{name}\" of relation \"{table}\" does not exist");
            Code::UndefinedColumn.error(message)
        })
    }

    /// Returns the positions of `names`, none of which may be repeated.
    pub(crate) fn positions(&self, names: &[String]) -> Result<Vec<usize>> {
        let mut positions = Vec::new();
        for name in names {
            let position = self.position(name)?;
            if positions.contains(&position) {
                return Err(duplicate_column(name));
            }
            positions.push(position);
        }
        Ok(positions)
    }

    pub(crate) fn check_not_null(&self, row: &[Value]) -> Result<()> {
        for (column, value) in self.columns.iter().zip(row) {
            if column.is_required && value.is_null() {
                return Err(Code::NotNullViolation.error(format!(
                    "null value in column \"{}\" of relation \"{}\" violates not-null constraint",
                    column.name, self.name
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn duplicate_key(&self, key: &[u8]) -> Error {
        Code::UniqueViolation.error(format!(
            "duplicate key value violates unique constraint \"{}_pkey\": {} exists",
            self.name,
            self.describe_key(key)
        ))
    }

    pub(crate) fn second_key(&self) -> Error {
        let message = format!("multiple primary keys for table \"{}\" are not allowed", self.name);
        Code::InvalidTableDefinition.error(message)
    }
}

pub(crate) fn duplicate_column(name: &str) -> Error {
    Code::DuplicateColumn.error(format!("column \"{name}\" specified more than once"))
}

pub(crate) fn undefined_table(name: &str) -> Error {
    Code::UndefinedTable.error(format!("relation \"{name}\" does not exist"))
}

/// Every table of PostgreSQL has these columns.
pub(crate) const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

const VERSION: u8 = 1;

/// As in PostgreSQL.
const KEY_COLUMNS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_keeps_its_bytes() {
        let stored = [
            &b"\x01\x07\x02t\x06"[..],
            b"\x02a\x14\x00\x01\x00",
            b"\x02b\x93\x08\x09\x01\x00",
            b"\x02c\x10\x00\x00\x05true",
            b"\x02d\x92\x08\x03\x00\x00",
            b"\x02e\xda\x08\x00\x00\x00",
            b"\x02f\x17\x00\x00\x00",
            b"\x02\x01\x00",
        ];
        assert_eq!(table().encode(), stored.concat());
        assert_eq!(Table::decode(&stored.concat()).unwrap(), table());
    }

    #[test]
    fn a_row_keeps_its_key_and_its_value() {
        let row = [
            Value::Integer(-2),
            Value::text("k"),
            Value::Bool(true),
            Value::text("x  "),
            Value::Timestamp(-100),
            Value::Null,
        ];
        let key = b"\x03\0\0\0\x07k\0\x7f\xff\xff\xff\xff\xff\xff\xfe";
        let value = b"\x03\x02x\xc8\x01\x00";
        assert_eq!(table().key_of(&row).unwrap(), key[..]);
        assert_eq!(table().encode_row(&row).unwrap(), value);
        assert_eq!(table().decode_row(key, value).unwrap(), row);
    }

    #[test]
    fn the_other_keys_keep_their_bytes() {
        assert_eq!(key::LAST_ID, [0]);
        assert_eq!(key::definition("postgres", "t"), "\x01t");
        assert_eq!(key::SEPARATE_NAMES, [0, 0]);
        assert_eq!(key::database("dev"), "\0\x01dev");
        assert_eq!(key::definition("dev", "t"), "\0\x02dev\0t");
        assert_eq!(key::dropped(258), [2, 0, 0, 1, 2]);
        assert_eq!(key::dropped_id(&[2, 0, 0, 1, 2]), Some(258));
    }

    fn table() -> Table {
        let column = |name: &str, data_type| ColumnDefinition {
            name: name.to_owned(),
            data_type,
            is_required: false,
            default: None,
        };
        let columns = vec![
            column("a", DataType::Bigint),
            column("b", DataType::Varchar(Some(9))),
            ColumnDefinition { default: Some("true".to_owned()), ..column("c", DataType::Bool) },
            column("d", DataType::Char(Some(3))),
            column("e", DataType::Timestamp),
            column("f", DataType::Integer),
        ];
        let mut table = Table { id: 7, name: "t".to_owned(), columns, key: Vec::new() };
        table.set_key(&["b".to_owned(), "a".to_owned()]).unwrap();
        table
    }
}
