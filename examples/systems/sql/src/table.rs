//! The definition of a table.

mod foreign_key;
pub(crate) mod index;
pub(crate) mod key;
mod row;
mod stored;
mod varint;

pub(crate) use self::foreign_key::ForeignKey;
pub(crate) use self::index::{Index, IndexKind};
use crate::error::{Code, Error, Result};
use crate::sql::ColumnDefinition;
use crate::value::{DataType, Value};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Table {
    /// Never used again. `TRUNCATE` and `ADD PRIMARY KEY` take a new one.
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) columns: Vec<ColumnDefinition>,
    /// The positions of the columns of the primary key. Without any, rows have hidden keys.
    pub(crate) key: Vec<usize>,
    pub(crate) indexes: Vec<Index>,
    pub(crate) foreign_keys: Vec<ForeignKey>,
    /// The names of the tables that have a foreign key to this one.
    pub(crate) children: Vec<String>,
}

impl Table {
    /// Makes `names` the primary key, whose columns may then not be null.
    pub(crate) fn set_key(&mut self, names: &[String]) -> Result<()> {
        let key = self.positions(names)?;
        if !self.key.is_empty() {
            return Err(self.second_key());
        }
        check_key_width(&key)?;
        for column in &key {
            self.columns[*column].is_required = true;
        }
        self.key = key;
        Ok(())
    }

    pub(crate) fn add_index(&mut self, index: Index) -> Result<()> {
        check_key_width(&index.columns)?;
        if self.indexes.len() == INDEXES_MAX {
            let message = format!("a table can have at most {INDEXES_MAX} indexes");
            return Err(Code::LimitExceeded.error(message));
        }
        self.indexes.push(index);
        Ok(())
    }

    /// Returns the ids under which the table stores keys.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u32> {
        [self.id].into_iter().chain(self.indexes.iter().map(|index| index.id))
    }

    /// Returns whether the primary key or an index has `column`.
    pub(crate) fn is_in_a_key(&self, column: usize) -> bool {
        let is_indexed = self.indexes.iter().any(|index| index.columns.contains(&column));
        is_indexed || self.key.contains(&column)
    }

    pub(crate) fn key_name(&self) -> String {
        format!("{}{KEY_SUFFIX}", self.name)
    }

    /// Returns a value of `row` in the form that keys hold.
    pub(crate) fn comparable(&self, row: &[Value], column: usize) -> Value {
        let value = row[column].clone();
        if self.type_of(column).is_char() { value.trimmed() } else { value }
    }

    pub(crate) fn type_of(&self, column: usize) -> DataType {
        self.columns[column].data_type
    }

    /// Returns the names of `columns`, with `separator` between them.
    pub(crate) fn names(&self, columns: &[usize], separator: &str) -> String {
        let names: Vec<&str> = columns.iter().map(|it| self.columns[*it].name.as_str()).collect();
        names.join(separator)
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

    /// `key` is that of a row, or of an entry of an index.
    pub(crate) fn duplicate_key(&self, key: &[u8]) -> Error {
        let name = self.index_at(key).map_or_else(|| self.key_name(), |it| it.name.clone());
        Code::UniqueViolation.error(format!(
            "duplicate key value violates unique constraint \"{name}\": {} exists",
            self.describe_key(key)
        ))
    }

    pub(crate) fn second_key(&self) -> Error {
        let message = format!("multiple primary keys for table \"{}\" are not allowed", self.name);
        Code::InvalidTableDefinition.error(message)
    }
}

fn check_key_width(columns: &[usize]) -> Result<()> {
    if columns.len() > KEY_COLUMNS_MAX {
        let message = format!("a key or an index has more than {KEY_COLUMNS_MAX} columns");
        return Err(Code::TooManyColumns.error(message));
    }
    Ok(())
}

pub(crate) fn duplicate_column(name: &str) -> Error {
    Code::DuplicateColumn.error(format!("column \"{name}\" specified more than once"))
}

pub(crate) fn undefined_table(name: &str) -> Error {
    Code::UndefinedTable.error(format!("relation \"{name}\" does not exist"))
}

/// Every table of PostgreSQL has these columns.
pub(crate) const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

/// Follows the name of a table in the name of its primary key.
pub(crate) const KEY_SUFFIX: &str = "_pkey";

/// Bounds the keys that one row writes.
const INDEXES_MAX: usize = 32;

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
        let version_1 = stored.concat();
        let version_2 = [b"\x02", &version_1[1..]].concat();
        assert_eq!(table().encode(), version_2);
        assert_eq!(Table::decode(&version_1).unwrap(), table());
        assert_eq!(Table::decode(&version_2).unwrap(), table());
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
    fn a_definition_with_an_index_keeps_its_bytes() {
        let mut table = table();
        let without_index = table.encode();
        table.add_index(index(IndexKind::Unique)).unwrap();
        let stored = [b"\x02", &without_index[1..], b"\x01\x08\x02i\x01\x02\x03\x05"].concat();
        assert_eq!(table.encode(), stored);
        assert_eq!(Table::decode(&stored).unwrap(), table);

        for unknown in [[&stored[..], b"\x7f"], [b"\x03", &stored[1..]], [b"\x01", &stored[1..]]] {
            assert!(Table::decode(&unknown.concat()).is_err());
        }
    }

    #[test]
    fn serial_columns_and_later_types_keep_their_bytes() {
        let numeric = DataType::Numeric(crate::value::Precision::new(3, 1));
        let mut table = with_one_type(numeric);
        table.columns.pop();
        assert_eq!(table.encode(), b"\x02\x07\x01\x01\x01\xa4\x0d\x81\x80\x0c\0\0\x01\0");
        assert_eq!(Table::decode(&table.encode()).unwrap(), table);

        table.columns[0].data_type = DataType::Integer;
        table.columns[0].sequence = Some(9);
        assert_eq!(table.encode(), b"\x02\x07\x01\x01\x01\x17\0\0\0\x01\0\x02\0\x09");
        assert_eq!(Table::decode(&table.encode()).unwrap(), table);
        assert_eq!(key::sequence(258), [4, 0, 0, 1, 2]);
    }

    #[test]
    fn the_later_types_keep_their_bytes() {
        let uuid = "01010101-0101-0101-0101-010101010101";
        let forms: [(DataType, &str, &[u8], &[u8]); 7] = [
            (DataType::Numeric(None), "12.50", b"\x03\x80\x02125\0", b"\x0612.50\x0612.50"),
            (DataType::Numeric(None), "-0.01", b"\x01\x80\0\xce\xff", b"\x06-0.01\x06-0.01"),
            (DataType::Double, "5e-324", b"\x80\0\0\0\0\0\0\x01", b"\x03\x03"),
            (
                DataType::Date,
                "2000-01-02",
                b"\x80\0\0\x14\x1d\xd7\x60\0",
                b"\x81\x80\xbb\xdd\x83\x05",
            ),
            (DataType::Time, "00:00:00.000002", b"\x80\0\0\0\0\0\0\x02", b"\x05"),
            (DataType::Bytea, "\\x0061", b"\0\xffa\0\x01", b"\x03\0a"),
            (
                DataType::Uuid,
                uuid,
                &[&[1; 16][..], &[0, 1]].concat(),
                &[&[17][..], &[1; 16]].concat(),
            ),
        ];
        for (data_type, text, key, value) in forms {
            let table = with_one_type(data_type);
            let row = vec![Value::parse(text, data_type).unwrap(); 2];
            let key = [&key::rows(7), key].concat();
            assert_eq!(table.key_of(&row).unwrap(), key, "{text}");
            assert_eq!(table.encode_row(&row).unwrap(), value, "{text}");
            for decoded in table.decode_row(&key, value).unwrap() {
                assert_eq!(decoded.to_text(data_type), text);
            }
        }
    }

    #[test]
    fn keys_have_the_order_of_their_values() {
        let lists = [
            (DataType::Numeric(None), "-1e999 -10 -9.5 -9 -0.01 0 1e-1000 0.1 0.11 1 9.9 10 100"),
            (DataType::Double, "-inf -1e300 -1 -5e-324 0 5e-324 1 1.5 inf nan"),
            (DataType::Bytea, "\\x \\x00 \\x0000 \\x0001 \\x00ff \\x01 \\xff \\xff00"),
        ];
        for (data_type, texts) in lists {
            let values: Vec<_> =
                texts.split(' ').map(|it| Value::parse(it, data_type).unwrap()).collect();
            for pair in values.windows(2) {
                let key = |row| with_one_type(data_type).key_of(row).unwrap().to_vec();
                assert!(pair[0] < pair[1] && key::after(key(pair)) <= key(&pair[1..]), "{pair:?}");
            }
        }
    }

    #[test]
    fn both_sides_of_a_foreign_key_keep_their_bytes() {
        let body = &table().encode()[1..];
        let parent = Table { children: vec!["c".to_owned()], ..table() };
        let key = ForeignKey {
            name: "f".to_owned(),
            columns: vec![5],
            parent: "p".to_owned(),
            parent_columns: vec![9],
        };
        let child = Table { foreign_keys: vec![key], ..table() };
        for (table, addition) in
            [(child, &b"\x03\x02f\x01\x05\x02p\x01\x09"[..]), (parent, b"\x04\x02c")]
        {
            let stored = [b"\x02", body, addition].concat();
            assert_eq!(table.encode(), stored);
            assert_eq!(Table::decode(&stored).unwrap(), table);
        }
    }

    #[test]
    fn an_entry_keeps_its_bytes() {
        let entry = |kind, last: Value| {
            let mut row = vec![Value::text("x  "); 5];
            row.push(last);
            table().entry_of(&index(kind), &row, b"\x03\0\0\0\x07row").unwrap()
        };
        let unique = b"\x03\0\0\0\x08\0x\0\0\x80\0\0\0\0\0\0\x01";
        assert_eq!(entry(IndexKind::Unique, Value::Integer(1)), unique[..]);
        assert_eq!(entry(IndexKind::Plain, Value::Integer(1)), [&unique[..], b"row"].concat());
        assert_eq!(entry(IndexKind::Unique, Value::Null), b"\x03\0\0\0\x08\0x\0\x01row"[..]);
        assert_eq!(index::entry_value(b"\x03\0\0\0\x07row"), b"row");
        assert_eq!(key::index_name("dev", "i"), "\0\x03dev\0i");
    }

    #[test]
    fn the_other_keys_keep_their_bytes() {
        assert_eq!(key::LAST_ID, [0]);
        assert_eq!(key::definition("postgres", "t"), "\x01t");
        assert_eq!(key::database("dev"), "\0\x01dev");
        assert_eq!(key::definition("dev", "t"), "\0\x02dev\0t");
        assert_eq!(key::dropped(258), [2, 0, 0, 1, 2]);
        assert_eq!(key::dropped_id(&[2, 0, 0, 1, 2]), Some(258));
    }

    /// Returns a table with one column in its key, and one in its value.
    fn with_one_type(data_type: DataType) -> Table {
        let columns = vec![ColumnDefinition::new(String::new(), data_type); 2];
        Table { id: 7, columns, key: vec![0], ..Table::default() }
    }

    fn index(kind: IndexKind) -> Index {
        Index { id: 8, name: "i".to_owned(), columns: vec![3, 5], kind }
    }

    fn table() -> Table {
        let column = |name: &str, data_type| ColumnDefinition::new(name.to_owned(), data_type);
        let columns = vec![
            column("a", DataType::Bigint),
            column("b", DataType::Varchar(Some(9))),
            ColumnDefinition { default: Some("true".to_owned()), ..column("c", DataType::Bool) },
            column("d", DataType::Char(Some(3))),
            column("e", DataType::Timestamp),
            column("f", DataType::Integer),
        ];
        let mut table = Table { id: 7, name: "t".to_owned(), columns, ..Table::default() };
        table.set_key(&["b".to_owned(), "a".to_owned()]).unwrap();
        table
    }
}
