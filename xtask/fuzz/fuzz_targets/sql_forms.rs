//! The definitions, keys and rows that mini-sql reads from its ranges, and the values that it reads
//! from clients. Whatever decodes must survive a second round.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the node uses some items of its modules")]

#[path = "../../../examples/systems/sql/src"]
mod mini_sql {
    pub(crate) mod error;
    pub(crate) mod sql;
    pub(crate) mod table;
    pub(crate) mod value;
}

use libfuzzer_sys::fuzz_target;
use mini_sql::*;
use quorate_fuzz::with_memory_limit;
use sql::ColumnDefinition;
use table::{Index, IndexKind, Table, key};
use value::{DataType, Value, utf8};

fuzz_target!(|input: &[u8]| {
    with_memory_limit(input.len(), 64, || drop(Table::decode(input)));
    if let Ok(table) = Table::decode(input) {
        assert_eq!(Table::decode(&table.encode()).unwrap(), table);
    }
    for data_type in COLUMN_TYPES {
        check_row(input, data_type);
        check_value(input, data_type);
    }
});

/// The first byte says where the key ends and the value begins.
fn check_row(input: &[u8], data_type: DataType) {
    let Some((length, rest)) = input.split_first() else { return };
    let Some((primary_key, value)) = rest.split_at_checked(usize::from(*length)) else { return };
    let column = ColumnDefinition::new(String::new(), data_type);
    let mut table = Table { id: 1, columns: vec![column; 3], key: vec![1], ..Table::default() };
    let index = Index { id: 2, name: String::new(), columns: vec![0, 2], kind: IndexKind::Plain };
    table.indexes.push(index);
    table.describe_key(&[&key::rows(2), primary_key].concat());
    let key = [&key::rows(table.id), primary_key].concat();
    key::describe(&key, std::slice::from_ref(&table));
    key::describe(primary_key, &[]);
    if let Ok(row) = table.decode_row(&key, value) {
        let stored = table.encode_row(&row).unwrap();
        assert_eq!(table.decode_row(&table.key_of(&row).unwrap(), &stored).unwrap(), row);
    }
}

fn check_value(input: &[u8], data_type: DataType) {
    let from_text = utf8(input).and_then(|text| Value::parse(text, data_type));
    for value in [from_text, Value::from_binary(input, data_type)].into_iter().flatten() {
        let mut binary = Vec::new();
        value.write_binary(data_type, &mut binary);
        assert_eq!(Value::from_binary(&binary, data_type).unwrap(), value);
        let text = value.to_text(data_type);
        if !text.ends_with(" BC") {
            assert_eq!(Value::parse(&text, data_type).unwrap(), value);
        }
    }
}

const COLUMN_TYPES: [DataType; 14] = [
    DataType::Numeric(None),
    DataType::Real,
    DataType::Double,
    DataType::Date,
    DataType::Time,
    DataType::Bytea,
    DataType::Uuid,
    DataType::Bool,
    DataType::Smallint,
    DataType::Bigint,
    DataType::Text,
    DataType::Char(Some(3)),
    DataType::Timestamp,
    DataType::Timestamptz,
];
