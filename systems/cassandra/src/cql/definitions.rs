//! Reads `CREATE`, `DROP` and `DESCRIBE`.

use std::collections::BTreeMap;

use super::parser::Parser;
use super::{Definition, Describe, Literal, Property, Statement, TableDefinition};
use crate::error::{Result, invalid, unsupported};
use crate::schema::Column;
use crate::value::Type;

enum Object {
    Keyspace,
    Table,
}

impl Parser<'_> {
    pub(super) fn create(&mut self) -> Result<Statement> {
        let object = self.object()?;
        let is_optional = self.accept("if not exists");
        let definition = match object {
            Object::Table => Definition::CreateTable(self.name()?, self.table()?),
            Object::Keyspace => {
                let name = self.identifier()?;
                let mut properties = BTreeMap::new();
                self.require("with")?;
                self.separated("and", |parser| parser.property(&mut properties))?;
                Definition::CreateKeyspace { name, properties }
            }
        };
        Ok(Statement::Define { definition, is_optional })
    }

    pub(super) fn drop(&mut self) -> Result<Statement> {
        let object = self.object()?;
        let is_optional = self.accept("if exists");
        let definition = match object {
            Object::Keyspace => Definition::DropKeyspace(self.identifier()?),
            Object::Table => Definition::DropTable(self.name()?),
        };
        Ok(Statement::Define { definition, is_optional })
    }

    pub(super) fn describe(&mut self) -> Result<Describe> {
        self.refuse_other_objects()?;
        let lists = [
            ("cluster", Describe::Cluster),
            ("keyspaces", Describe::Keyspaces),
            ("tables", Describe::Tables),
            ("columnfamilies", Describe::Tables),
            ("schema", Describe::Schema),
            ("full schema", Describe::Schema),
            ("types", Describe::Absent),
            ("functions", Describe::Absent),
            ("aggregates", Describe::Absent),
        ];
        for (phrase, list) in lists {
            if self.accept(phrase) {
                return Ok(list);
            }
        }
        if self.accept("keyspace") {
            Ok(Describe::Keyspace { name: self.identifier().ok(), with_tables: true })
        } else if self.accept("only keyspace") {
            Ok(Describe::Keyspace { name: self.identifier().ok(), with_tables: false })
        } else if self.accept("table") || self.accept("columnfamily") {
            self.name().map(Describe::Table)
        } else {
            self.name().map(Describe::KeyspaceOrTable)
        }
    }

    fn object(&mut self) -> Result<Object> {
        self.refuse_other_objects()?;
        self.refuse(&["role", "user"], "roles and permissions")?;
        if self.accept("keyspace") || self.accept("schema") {
            Ok(Object::Keyspace)
        } else if self.accept("table") || self.accept("columnfamily") {
            Ok(Object::Table)
        } else {
            Err(self.expected("KEYSPACE or TABLE"))
        }
    }

    fn refuse_other_objects(&self) -> Result<()> {
        self.refuse(&["index", "custom index"], "indexes")?;
        self.refuse(&["materialized"], "materialized views")?;
        self.refuse(&["type"], "user-defined types")?;
        self.refuse(&["function", "aggregate", "or replace"], "user-defined functions")?;
        self.refuse(&["trigger"], "triggers")
    }

    fn table(&mut self) -> Result<TableDefinition> {
        let mut table = TableDefinition::default();
        self.list(|parser| parser.table_element(&mut table))?;
        if self.accept("with") {
            self.separated("and", |parser| parser.table_option(&mut table))?;
        }
        Ok(table)
    }

    fn table_element(&mut self, table: &mut TableDefinition) -> Result<()> {
        // A comma may follow the last element.
        if self.is_at(0, ")") {
            return Ok(());
        }
        let partition_key = if self.accept("primary key (") {
            let is_composite = self.is_at(0, "(");
            let key =
                if is_composite { self.list(Self::identifier)? } else { vec![self.identifier()?] };
            while self.accept(",") {
                table.clustering_key.push(self.identifier()?);
            }
            self.require(")")?;
            key
        } else {
            let name = self.identifier()?;
            table.columns.push(Column::new(&name, self.column_type()?));
            self.refuse(&["static"], "static columns")?;
            if !self.accept("primary key") {
                return Ok(());
            }
            vec![name]
        };
        if !table.partition_key.is_empty() {
            return Err(invalid("the table has several primary keys"));
        }
        table.partition_key = partition_key;
        Ok(())
    }

    fn column_type(&mut self) -> Result<Type> {
        self.refuse(&["list", "set", "map", "frozen"], "collections")?;
        self.refuse(&["counter"], "counters")?;
        let name = self.identifier().map_err(|_| self.expected("a type"))?;
        Type::named(&name).ok_or_else(|| unsupported(format!("the type {name}")))
    }

    fn table_option(&mut self, table: &mut TableDefinition) -> Result<()> {
        self.refuse(&["compact storage"], "COMPACT STORAGE")?;
        if self.accept("clustering order by") {
            table.order.extend(self.list(Self::ordering)?);
            return Ok(());
        }
        self.property(&mut table.properties)
    }

    fn property(&mut self, properties: &mut BTreeMap<String, Property>) -> Result<()> {
        let name = self.identifier()?;
        if properties.contains_key(&name) {
            return Err(invalid(format!("the option {name} is given twice")));
        }
        self.require("=")?;
        let property = if self.accept("{ }") {
            Property::Map(BTreeMap::new())
        } else if self.accept("{") {
            let entries = self.separated(",", |parser| {
                let key = parser.setting()?;
                parser.require(":")?;
                Ok((key, parser.setting()?))
            })?;
            self.require("}")?;
            Property::Map(entries.into_iter().collect())
        } else {
            Property::Single(self.setting()?)
        };
        properties.insert(name, property);
        Ok(())
    }

    fn setting(&mut self) -> Result<String> {
        match self.literal()? {
            Literal::Text(text) | Literal::Number(text) => Ok(text),
            Literal::Boolean(value) => Ok(value.to_string()),
            Literal::Blob(_) | Literal::Uuid(_) => Err(unsupported("blobs and UUIDs in options")),
        }
    }
}
