//! Parses `COPY`.

use std::collections::BTreeSet;

use super::parser::Parser;
use super::{
    CopyFormat, CopyFrom, Expression, Form, Item, Joined, Query, Select, Source, Statement,
};
use crate::error::{Code, Error, Result};

impl Parser<'_> {
    pub(super) fn copy(&mut self) -> Result<Statement> {
        self.refuse(&["binary"], "the binary format of COPY")?;
        if self.eat("( select") {
            let select = self.select()?;
            self.expect(")")?;
            return self.copy_to(select);
        }
        self.refuse(&["("], "COPY of anything but a table or a SELECT")?;

        let table = self.table_name()?;
        let columns = if self.is("(") { Some(self.tuple(Self::name)?) } else { None };
        if self.is("to") {
            let select = self.select_columns(table, columns);
            return self.copy_to(select);
        }
        self.expect("from")?;
        if !self.eat("stdin") {
            return Err(Error::unsupported("COPY from a file or a program; use \\copy"));
        }
        let (format, freezes) = self.copy_options()?;
        Ok(Statement::Copy(CopyFrom { table, columns, format, freezes }))
    }

    fn copy_to(&mut self, select: Select) -> Result<Statement> {
        self.expect("to")?;
        if !self.eat("stdout") {
            return Err(Error::unsupported("COPY to a file or a program; use \\copy"));
        }
        // As in PostgreSQL 15, FREEZE has no effect here.
        let (format, _) = self.copy_options()?;
        Ok(Statement::CopyTo { query: Query::Select(select), format })
    }

    fn select_columns(&mut self, table: String, columns: Option<Vec<String>>) -> Select {
        let mut items = Vec::new();
        let mut seen = BTreeSet::new();
        for name in columns.into_iter().flatten() {
            if !seen.insert(name.clone()) {
                self.defer(Code::DuplicateColumn, format!("column \"{name}\" is named twice"));
            }
            let expression = Expression::leaf(Form::Column { table: None, name });
            items.push(Item::Value { expression, alias: None });
        }
        if items.is_empty() {
            items.push(Item::Star { table: None });
        }

        let source = Source { table, alias: None };
        let from = vec![Joined { source, follows_join: false, condition: None }];
        Select { items, from, ..Select::default() }
    }

    /// Returns the format, and whether `FREEZE` is on.
    fn copy_options(&mut self) -> Result<(CopyFormat, bool)> {
        self.eat("with");
        let options =
            if self.is("(") { self.tuple(Self::copy_option)? } else { self.bare_options()? };
        if !self.is_at_end() {
            return Err(Error::unsupported("WHERE, or this option, in COPY"));
        }

        let is_csv =
            options.iter().any(|it| it.name == "format" && it.value.as_deref() == Some("csv"));
        let mut format = CopyFormat::new(is_csv);
        let mut freezes = false;
        let mut seen = BTreeSet::new();
        for option in options {
            option.apply(&mut format, &mut freezes)?;
            if !seen.insert(option.name) {
                self.defer(Code::Syntax, "conflicting or redundant options");
            }
        }

        let is_special = |it: u8| b"\r\n".contains(&it) || it == format.delimiter;
        let has_quote = format.delimiter == b'"' || format.null.contains('"');
        if format.null.bytes().any(is_special) || (is_csv && has_quote) {
            return Err(Error::unsupported("a delimiter within the null string of COPY"));
        }
        // Each null of a result repeats it.
        if format.null.len() > NULL_BYTES_MAX {
            let message = format!("the null string of COPY has more than {NULL_BYTES_MAX} bytes");
            return Err(Code::LimitExceeded.error(message));
        }
        Ok((format, freezes))
    }

    fn copy_option(&mut self) -> Result<CopyOption> {
        let name = self.label()?;
        self.refuse(&["(", "*"], &format!("the option {name} of COPY"))?;
        let value = if self.is_any(&[",", ")"]) { None } else { Some(self.setting_value()?) };
        Ok(CopyOption { name, value })
    }

    /// Reads the older syntax without parentheses, such as `CSV HEADER DELIMITER AS ';'`.
    fn bare_options(&mut self) -> Result<Vec<CopyOption>> {
        let mut options = Vec::new();
        loop {
            options.push(if self.eat("csv") {
                CopyOption { name: "format".to_owned(), value: Some("csv".to_owned()) }
            } else if self.is_any(&["header", "freeze"]) {
                CopyOption { name: self.label()?, value: None }
            } else if self.is_any(&["delimiter", "null"]) {
                let name = self.label()?;
                self.eat("as");
                CopyOption { name, value: Some(self.string()?.to_string()) }
            } else {
                return Ok(options);
            });
        }
    }
}

struct CopyOption {
    name: String,
    value: Option<String>,
}

impl CopyOption {
    fn apply(&self, format: &mut CopyFormat, freezes: &mut bool) -> Result<()> {
        match (self.name.as_str(), self.value.as_deref()) {
            // The caller has chosen the defaults of the format.
            ("format", Some("text" | "csv")) => {}
            ("freeze", None | Some("on" | "true" | "1")) => *freezes = true,
            ("freeze", Some("off" | "false" | "0")) => *freezes = false,
            ("header", None | Some("on" | "true" | "1")) => format.has_header = true,
            ("header", Some("off" | "false" | "0")) => format.has_header = false,
            ("null", Some(null)) => format.null = null.to_owned(),
            ("delimiter", Some(delimiter)) if is_delimiter(delimiter) => {
                format.delimiter = delimiter.as_bytes()[0];
            }
            (name, value) => {
                let option = format!("{name} {}", value.unwrap_or_default());
                return Err(Error::unsupported(format!("the option {} of COPY", option.trim())));
            }
        }
        Ok(())
    }
}

/// Other characters could be mistaken for a part of an escape.
fn is_delimiter(text: &str) -> bool {
    matches!(text.as_bytes(), [byte] if !byte.is_ascii_alphanumeric() && !b"\\.\r\n".contains(byte))
}

const NULL_BYTES_MAX: usize = 1000;
