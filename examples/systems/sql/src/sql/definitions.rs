//! Parses the statements that define and maintain tables.

use super::parser::Parser;
use super::{ColumnDefinition, CreateIndex, CreateTable, Definition, Reference, Statement, Unique};
use crate::error::{Code, Error, Result};
use crate::value::DataType;

impl Parser<'_> {
    pub(super) fn definition(&mut self) -> Result<Option<Definition>> {
        Ok(Some(if self.eat("create table") {
            Definition::Create(self.create_table()?)
        } else if self.eat("drop table") {
            let if_exists = self.eat("if exists");
            let tables = self.list(Self::table_name)?;
            let cascades = self.is("cascade");
            self.eat_any(&["cascade", "restrict"]);
            Definition::Drop { tables, if_exists, cascades }
        } else if self.eat_any(&["truncate table", "truncate"]) {
            let tables = self.list(Self::table_name)?;
            let restarts = self.is("restart");
            self.eat_any(&["restart identity", "continue identity"]);
            self.eat_any(&["cascade", "restrict"]);
            Definition::Truncate { tables, restarts }
        } else if self.eat("alter table") {
            self.alter_table()?
        } else if self.is_any(&["create index", "create unique index"]) {
            Definition::CreateIndex(self.create_index()?)
        } else if self.eat("drop index") {
            self.refuse_keywords(&["concurrently"])?;
            let if_exists = self.eat("if exists");
            let names = self.list(Self::table_name)?;
            self.eat_any(&["cascade", "restrict"]);
            Definition::DropIndex { names, if_exists }
        } else if self.eat("create database") {
            let name = self.name()?;
            self.refuse(&["not exists"], "IF NOT EXISTS for databases")?;
            if !self.is_at_end() {
                return Err(Error::unsupported("options of CREATE DATABASE"));
            }
            Definition::CreateDatabase { name }
        } else if self.eat("drop database") {
            let if_exists = self.eat("if exists");
            let name = self.name()?;
            // Open sessions never prevent the drop.
            self.eat_any(&["with ( force )", "( force )"]);
            Definition::DropDatabase { name, if_exists }
        } else {
            return Ok(None);
        }))
    }

    fn create_table(&mut self) -> Result<CreateTable> {
        let if_not_exists = self.eat("if not exists");
        let name = self.table_name()?;
        let mut table = CreateTable { name, if_not_exists, ..CreateTable::default() };
        self.refuse(&["as"], "CREATE TABLE AS")?;
        self.refuse(&["of", "partition of"], "typed tables and partitions")?;
        self.expect("(")?;
        if !self.is(")") {
            self.table_element(&mut table)?;
            while self.eat(",") {
                self.table_element(&mut table)?;
            }
        }
        self.expect(")")?;
        if self.eat("with") {
            self.tuple(Self::storage_parameter)?;
        }
        self.refuse_keywords(&["inherits", "partition by", "using", "without oids"])?;
        self.refuse_keywords(&["on commit", "tablespace"])?;
        Ok(table)
    }

    fn create_index(&mut self) -> Result<CreateIndex> {
        let is_unique = self.is("create unique");
        self.eat_any(&["create index", "create unique index"]);
        self.refuse_keywords(&["concurrently"])?;
        let if_not_exists = self.eat("if not exists");
        let name = if self.is("on") && !if_not_exists { None } else { Some(self.name()?) };
        self.expect("on")?;
        let table = self.table_name()?;
        self.eat("using btree");
        self.refuse(&["using"], "indexes other than btree")?;

        self.expect("(")?;
        let columns = self.list(Self::index_column)?;
        self.expect(")")?;
        self.refuse_keywords(&["include", "nulls", "with", "tablespace"])?;
        self.refuse(&["where"], "partial indexes")?;
        Ok(CreateIndex { name, if_not_exists, is_unique, table, columns })
    }

    fn index_column(&mut self) -> Result<String> {
        self.refuse(&["("], INDEX_COLUMNS)?;
        let name = self.name()?;
        self.eat("asc");
        if self.is_any(&[",", ")"]) || self.is_at_end() {
            return Ok(name);
        }
        Err(Error::unsupported(INDEX_COLUMNS))
    }

    fn table_element(&mut self, table: &mut CreateTable) -> Result<()> {
        let constraint = self.constraint_name()?;
        self.refuse_keywords(&["check", "like", "exclude using"])?;
        self.refuse(&["exclude ("], "EXCLUDE")?;
        if self.eat("foreign key") {
            let columns = self.tuple(Self::name)?;
            table.references.push(self.reference(constraint, columns)?);
            return Ok(());
        }
        if self.eat("unique") {
            self.refuse_unique_options()?;
            table.uniques.push(Unique { name: constraint, columns: self.tuple(Self::name)? });
            return self.refuse_unique_options();
        }
        if constraint.is_some() || self.is("primary") {
            self.expect("primary key")?;
            table.primary_keys.push(self.tuple(Self::name)?);
            return self.refuse_key_options();
        }
        let mut column = self.column()?;
        self.column_constraints(&mut column, table)?;
        table.columns.push(column);
        Ok(())
    }

    fn column(&mut self) -> Result<ColumnDefinition> {
        let name = self.name()?;
        if let Some((_, data_type)) = SERIAL_TYPES.iter().find(|(names, _)| self.is_any(names)) {
            self.next += 1;
            self.refuse(&["[", "array"], "arrays")?;
            let column = ColumnDefinition::new(name, *data_type);
            return Ok(ColumnDefinition { is_required: true, sequence: Some(0), ..column });
        }
        match self.data_type()? {
            DataType::Char(None) => Err(Error::unsupported("columns of bpchar without a length")),
            data_type => Ok(ColumnDefinition::new(name, data_type)),
        }
    }

    fn column_constraints(
        &mut self,
        column: &mut ColumnDefinition,
        table: &mut CreateTable,
    ) -> Result<()> {
        let mut is_nullable = false;
        loop {
            let constraint = self.constraint_name()?;
            self.refuse_keywords(&["check", "generated"])?;
            self.refuse_keywords(&["collate", "compression"])?;
            if self.eat("not null") {
                column.is_required = true;
            } else if self.eat("null") {
                is_nullable = true;
            } else if self.eat("primary key") {
                table.primary_keys.push(vec![column.name.clone()]);
                self.refuse_key_options()?;
            } else if self.eat("unique") {
                table.uniques.push(Unique { name: constraint, columns: vec![column.name.clone()] });
                self.refuse_unique_options()?;
            } else if self.is("references") {
                table.references.push(self.reference(constraint, vec![column.name.clone()])?);
            } else if self.eat("default") {
                if column.default.is_some() || column.sequence.is_some() {
                    self.defer(
                        Code::Syntax,
                        format!("two defaults for column \"{}\"", column.name),
                    );
                }
                let first = self.next;
                self.restricted_expression()?;
                column.default = Some(self.text_since(first).to_owned());
            } else if constraint.is_some() {
                return Err(self.unexpected());
            } else if is_nullable && column.is_required {
                let message = format!("conflicting NULL/NOT NULL for column \"{}\"", column.name);
                self.defer(Code::Syntax, message);
                return Ok(());
            } else {
                return Ok(());
            }
        }
    }

    fn reference(&mut self, name: Option<String>, columns: Vec<String>) -> Result<Reference> {
        self.expect("references")?;
        let parent = self.table_name()?;
        let parent_columns = if self.is("(") { Some(self.tuple(Self::name)?) } else { None };

        // These are the defaults.
        self.eat("match simple");
        while self.eat_any(&["on delete no action", "on update no action"]) {}
        self.refuse(&["on"], "actions of foreign keys other than NO ACTION")?;
        let options = ["match", "deferrable", "not deferrable", "initially", "not valid"];
        self.refuse(&options, "options of foreign keys")?;
        Ok(Reference { name, columns, parent, parent_columns })
    }

    fn constraint_name(&mut self) -> Result<Option<String>> {
        if self.eat("constraint") { self.name().map(Some) } else { Ok(None) }
    }

    fn refuse_key_options(&self) -> Result<()> {
        self.refuse(KEY_OPTIONS, "options of primary keys")
    }

    fn refuse_unique_options(&self) -> Result<()> {
        self.refuse(&[KEY_OPTIONS, &["nulls"]].concat(), "options of UNIQUE")
    }

    /// Accepts `fillfactor`, which has no effect on results.
    fn storage_parameter(&mut self) -> Result<()> {
        if !self.eat("fillfactor =") {
            return Err(Error::unsupported(format!("the storage parameter {}", self.label()?)));
        }
        match self.setting_value()?.parse::<i32>() {
            Ok(10..=100) => {}
            Ok(_) => self.defer(Code::InvalidParameterValue, "fillfactor must be from 10 to 100"),
            Err(_) => return Err(Error::unsupported("a fillfactor that is no integer")),
        }
        Ok(())
    }

    fn alter_table(&mut self) -> Result<Definition> {
        self.refuse(&["if exists", "all"], OTHER_ALTERATIONS)?;
        let table = self.table_name()?;
        if self.is_at_end() {
            return Err(self.unexpected());
        }
        if self.eat("add") {
            self.constraint_name()?;
            if self.eat("primary key") {
                self.refuse_key_options()?;
                let columns = self.tuple(Self::name)?;
                self.refuse_key_options()?;
                self.refuse(&[","], OTHER_ALTERATIONS)?;
                return Ok(Definition::AddPrimaryKey { table, columns });
            }
        }
        Err(Error::unsupported(OTHER_ALTERATIONS))
    }

    pub(super) fn maintenance(&mut self) -> Result<Statement> {
        let tag = if self.eat("vacuum") { "VACUUM" } else { "ANALYZE" };
        if tag == "VACUUM" {
            self.eat("full");
            self.eat("freeze");
        }
        self.eat_any(&["analyze", "analyse"]);
        self.refuse(&["(", "verbose"], "options of VACUUM and ANALYZE")?;
        let tables = if self.is_at_end() { Vec::new() } else { self.list(Self::table_name)? };
        self.refuse(&["("], "ANALYZE of columns")?;
        Ok(Statement::Maintain { tag, tables })
    }
}

const SERIAL_TYPES: [([&str; 2], DataType); 3] = [
    (["smallserial", "serial2"], DataType::Smallint),
    (["serial", "serial4"], DataType::Integer),
    (["bigserial", "serial8"], DataType::Bigint),
];

const KEY_OPTIONS: &[&str] =
    &["include", "with", "using", "deferrable", "not deferrable", "initially"];

const INDEX_COLUMNS: &str = "indexes on anything but ascending columns";

const OTHER_ALTERATIONS: &str = "ALTER TABLE, except for ADD PRIMARY KEY";
