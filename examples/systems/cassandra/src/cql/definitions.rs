//! Reads `CREATE`, `ALTER`, `DROP`, `TRUNCATE` and `DESCRIBE`.

use std::collections::BTreeMap;

use super::parser::Parser;
use super::{Definition, Describe, Literal, Property, Statement, TableDefinition};
use crate::error::{Result, check_limit, invalid, unsupported};
use crate::schema::Column;
use crate::value::Type;

enum Object {
    Keyspace,
    Table,
}

/// The place of a type inside others.
#[derive(Clone, Copy, Default)]
struct Nesting {
    collections: usize,
    is_frozen: bool,
}

impl Parser<'_> {
    pub(super) fn create(&mut self) -> Result<Statement> {
        let object = self.object()?;
        let is_optional = self.accept("if not exists");
        let definition = match object {
            Object::Table => Definition::CreateTable(self.name()?, self.table()?),
            Object::Keyspace => Definition::CreateKeyspace {
                name: self.identifier()?,
                properties: self.properties()?,
            },
        };
        Ok(Statement::Define { definition, is_optional })
    }

    pub(super) fn alter(&mut self) -> Result<Statement> {
        let object = self.object()?;
        let is_optional = self.accept("if exists");
        let definition = match object {
            Object::Table => self.added_columns()?,
            Object::Keyspace => Definition::AlterKeyspace {
                name: self.identifier()?,
                properties: self.properties()?,
            },
        };
        Ok(Statement::Define { definition, is_optional })
    }

    pub(super) fn truncate(&mut self) -> Result<Statement> {
        if !self.accept("table") {
            self.accept("columnfamily");
        }
        Ok(Statement::Define { definition: Definition::Truncate(self.name()?), is_optional: false })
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

    pub(super) fn column_type(&mut self) -> Result<Type> {
        self.nested_type(Nesting::default())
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
            let column = self.column_definition()?;
            let name = column.name.clone();
            table.columns.push(column);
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

    fn added_columns(&mut self) -> Result<Definition> {
        let table = self.name()?;
        self.refuse(&["alter", "drop", "rename", "with"], "other forms of ALTER TABLE than ADD")?;
        self.require("add")?;
        let if_not_exists = self.accept("if not exists");
        let columns = if self.is_at(0, "(") {
            self.list(Self::column_definition)?
        } else {
            self.separated(",", Self::column_definition)?
        };
        Ok(Definition::AddColumns { table, columns, if_not_exists })
    }

    fn column_definition(&mut self) -> Result<Column> {
        let column = Column::new(&self.identifier()?, self.column_type()?);
        self.refuse(&["static"], "static columns")?;
        Ok(column)
    }

    fn nested_type(&mut self, nesting: Nesting) -> Result<Type> {
        check_limit("nested collections", nesting.collections, NESTING_MAX)?;
        if !self.accept("frozen <") {
            return self.plain_type(nesting);
        }

        let kind = self.plain_type(Nesting { is_frozen: true, ..nesting })?;
        self.require(">")?;
        if !kind.is_collection() {
            return Err(invalid(format!("{kind} is no collection, and cannot be frozen")));
        }
        Ok(kind)
    }

    fn plain_type(&mut self, nesting: Nesting) -> Result<Type> {
        let kind = if self.accept("list <") {
            Type::List(self.item_type(nesting, ">")?.into())
        } else if self.accept("set <") {
            Type::Set(self.item_type(nesting, ">")?.into())
        } else if self.accept("map <") {
            Type::Map(self.item_type(nesting, ",")?.into(), self.item_type(nesting, ">")?.into())
        } else {
            let name = self.identifier().map_err(|_| self.expected("a type"))?;
            Type::named(&name).ok_or_else(|| unsupported(format!("the type {name}")))?
        };
        Ok(if nesting.is_frozen { kind.frozen() } else { kind })
    }

    fn item_type(&mut self, outer: Nesting, closing: &str) -> Result<Type> {
        let kind = self.nested_type(Nesting { collections: outer.collections + 1, ..outer })?;
        self.require(closing)?;
        if kind == Type::Counter {
            return Err(invalid("a collection cannot hold counters"));
        }
        if kind.is_multi_cell() {
            return Err(invalid(format!("inside a collection, write frozen<{kind}>")));
        }
        Ok(kind)
    }

    fn properties(&mut self) -> Result<BTreeMap<String, Property>> {
        let mut properties = BTreeMap::new();
        self.require("with")?;
        self.separated("and", |parser| parser.property(&mut properties))?;
        Ok(properties)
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

/// Bounds the recursion over types and values, and the size of a type, which maps can double.
const NESTING_MAX: usize = 5;
