//! Answers the known queries of `pg_catalog` from the stored definitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::indexes::made_name;
use super::{Outcome, ResultSet};
use crate::error::{Code, Error, Result};
use crate::plan::Field;
use crate::protocol::Formats;
use crate::sql::{self, Argument, CatalogQuery, NamePattern, Question, quoted};
use crate::table::{ForeignKey, IndexKind, Table};
use crate::transaction::Transaction;
use crate::value::{DataType, Value};

/// One execution of a query of the catalog.
pub(crate) struct Inquiry<'a> {
    pub(crate) query: &'a CatalogQuery,
    pub(crate) parameters: &'a [Value],
    /// There are no roles, so each user counts as the owner of everything.
    pub(crate) user: &'a str,
}

type Row = Vec<Value>;

pub(crate) fn catalog_fields(query: &CatalogQuery) -> Arc<[Field]> {
    // A suffix marks the columns that are no texts: `?` a boolean, and `#` a number.
    let columns = match query.question {
        Question::Databases => {
            "Name,Owner,Encoding,Collate,Ctype,ICU Locale,Locale Provider,Access privileges"
        }
        Question::Relations => "Schema,Name,Type,Owner,Table",
        Question::Lookup => "oid#,nspname,relname",
        Question::Flags => {
            "relchecks#,relkind,relhasindex?,relhasrules?,relhastriggers?,relrowsecurity?,\
             relforcerowsecurity?,relhasoids?,relispartition?,options,reltablespace#,reloftype,\
             relpersistence,relreplident,amname"
        }
        Question::Columns => {
            "attname,format_type,pg_get_expr,attnotnull?,attcollation,attidentity,attgenerated"
        }
        Question::Indexes => {
            "relname,indisprimary?,indisunique?,indisclustered?,indisvalid?,pg_get_indexdef,\
             pg_get_constraintdef,contype,condeferrable?,condeferred?,indisreplident?,\
             reltablespace#"
        }
        Question::ForeignKeys => "sametable?,conname,condef,ontable",
        Question::Children => "conname,ontable,condef",
        Question::Absent => "column",
        Question::Existence => "relname",
        Question::Type => "name,oid#,array_oid#,regtype,delimiter",
    };
    let field = |column: &str| match (column.strip_suffix('?'), column.strip_suffix('#')) {
        (Some(name), _) => Field::new(name, DataType::Bool),
        (_, Some(name)) => Field::new(name, DataType::Bigint),
        _ => Field::new(column, DataType::Text),
    };
    columns.split(',').cycle().take(query.width).map(field).collect()
}

impl Inquiry<'_> {
    pub(crate) async fn answer(
        &self,
        transaction: &mut Transaction,
        formats: &Formats,
    ) -> Result<Outcome> {
        let rows = match self.query.question {
            Question::Absent => Vec::new(),
            Question::Type => self.types()?,
            Question::Databases => {
                transaction.all_databases().await?.iter().map(|name| self.database(name)).collect()
            }
            Question::Relations | Question::Lookup | Question::Existence => {
                self.list(&transaction.all_tables().await?)?
            }
            _ => self.describe(&transaction.all_tables().await?)?,
        };

        let mut result =
            ResultSet::new(catalog_fields(self.query), formats, &transaction.node.memory);
        for row in rows {
            result.push(&row)?;
        }
        Ok(Outcome { count: Some(result.count()), ..Outcome::with_rows("SELECT", result) })
    }

    fn types(&self) -> Result<Vec<Row>> {
        let names = self.texts(CatalogQuery::SUBJECT)?.unwrap_or_default();
        let row = |found: DataType| {
            let oid = Value::Integer(found.oid().into());
            // No type has an array type.
            vec![text(found.internal_name()), oid, ZERO, text(found.plain().to_string()), text(",")]
        };
        Ok(names.into_iter().filter_map(sql::parse_type).map(row).collect())
    }

    fn database(&self, name: &str) -> Row {
        let start = [name, self.user, "UTF8", "C", "C"].map(text);
        start.into_iter().chain([Value::Null, text("libc"), Value::Null]).collect()
    }

    fn list(&self, tables: &[Table]) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for Relation { name, kind, table } in self.choose(tables)? {
            rows.push(match self.query.question {
                Question::Existence => vec![text(name)],
                Question::Lookup if kind != TABLE => {
                    return Err(Error::unsupported(format!("describing the {} {name}", kind.word)));
                }
                Question::Lookup => vec![Value::Integer(table.id.into()), text(SCHEMA), text(name)],
                _ => {
                    let indexed = if kind == INDEX { text(&table.name) } else { Value::Null };
                    vec![text(SCHEMA), text(name), text(kind.word), text(self.user), indexed]
                }
            });
        }
        Ok(rows)
    }

    /// Returns the relations that the arguments select, in the order of their names.
    fn choose<'a>(&self, tables: &'a [Table]) -> Result<Vec<Relation<'a>>> {
        let is_excluded =
            self.texts(CatalogQuery::EXCLUDED_SCHEMA)?.is_some_and(|it| it.contains(SCHEMA));
        if is_excluded
            || self.pattern(CatalogQuery::SCHEMA_PATTERN)?.is_some_and(|it| !it.matches(SCHEMA))
        {
            return Ok(Vec::new());
        }

        let mut relations: Vec<_> = tables.iter().flat_map(relations_of).collect();
        if let Some(kinds) = self.texts(CatalogQuery::KINDS)? {
            relations.retain(|relation| kinds.contains(relation.kind.letter));
        }
        if self.query.question == Question::Existence {
            let names = self.texts(CatalogQuery::SUBJECT)?.unwrap_or_default();
            relations.retain(|relation| names.contains(relation.name.as_str()));
        } else if let Some(pattern) = self.pattern(CatalogQuery::SUBJECT)? {
            relations.retain(|relation| pattern.matches(&relation.name));
        }
        relations.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(relations)
    }

    fn describe(&self, tables: &[Table]) -> Result<Vec<Row>> {
        let ids = self.texts(CatalogQuery::SUBJECT)?.unwrap_or_default();
        let Some(table) = tables.iter().find(|table| ids.contains(table.id.to_string().as_str()))
        else {
            return Ok(Vec::new());
        };

        let mut rows = Vec::new();
        match self.query.question {
            Question::Flags => return Ok(vec![flags(table)]),
            Question::Columns => {
                return Ok((0..table.columns.len()).map(|it| column(table, it)).collect());
            }
            Question::Indexes => return Ok(indexes(table)),
            Question::ForeignKeys => {
                for key in &table.foreign_keys {
                    let definition = foreign_key(table, key, tables)?;
                    rows.push(vec![YES, text(&key.name), definition, text(quoted(&table.name))]);
                }
            }
            _ => {
                for child in tables {
                    for key in child.foreign_keys_to(table) {
                        let definition = foreign_key(child, key, tables)?;
                        rows.push(vec![text(&key.name), text(quoted(&child.name)), definition]);
                    }
                }
            }
        }
        rows.sort();
        Ok(rows)
    }

    fn pattern(&self, place: u32) -> Result<Option<NamePattern>> {
        let texts = self.texts(place)?;
        texts.map(|texts| NamePattern::parse(texts.first().unwrap_or(&""))).transpose()
    }

    /// Returns the values at a parameter of the outline, or `None` if the query lacks that part.
    fn texts(&self, place: u32) -> Result<Option<BTreeSet<&str>>> {
        let Some(arguments) = self.query.arguments.get(&place) else { return Ok(None) };
        let mut texts = BTreeSet::new();
        for argument in arguments {
            texts.insert(match argument {
                Argument::Text(text) => text.as_str(),
                Argument::Parameter(number) => {
                    match self.parameters.get(usize::from(*number) - 1) {
                        Some(Value::Text(text)) => text,
                        Some(_) => {
                            return Err(Error::unsupported(
                                "anything but texts as these parameters",
                            ));
                        }
                        None => {
                            return Err(Code::UndefinedParameter
                                .error(format!("there is no parameter ${number}")));
                        }
                    }
                }
            });
        }
        Ok(Some(texts))
    }
}

struct Relation<'a> {
    name: String,
    kind: Kind,
    /// The table that it is, or that it belongs to.
    table: &'a Table,
}

#[derive(Clone, Copy, PartialEq)]
struct Kind {
    letter: &'static str,
    word: &'static str,
}

fn relations_of(table: &Table) -> Vec<Relation<'_>> {
    let relation = |name, kind| Relation { name, kind, table };
    let mut relations = vec![relation(table.name.clone(), TABLE)];
    if !table.key.is_empty() {
        relations.push(relation(table.key_name(), INDEX));
    }
    relations.extend(table.indexes.iter().map(|index| relation(index.name.clone(), INDEX)));
    let sequences = (0..table.columns.len()).filter_map(|column| sequence_name(table, column));
    relations.extend(sequences.map(|name| relation(name, SEQUENCE)));
    relations
}

fn sequence_name(table: &Table, column: usize) -> Option<String> {
    table.columns[column].sequence.map(|_| made_name(table, &[column], "seq", 0))
}

fn flags(table: &Table) -> Row {
    let has_index = Value::Bool(!table.key.is_empty() || !table.indexes.is_empty());
    // PostgreSQL checks foreign keys with triggers, and psql shows none without this flag.
    let has_triggers = Value::Bool(!table.foreign_keys.is_empty() || !table.children.is_empty());
    let start = [ZERO, text(TABLE.letter), has_index, NO, has_triggers, NO, NO, NO, NO];
    let end = [text(""), ZERO, text(""), text("p"), text("d"), Value::Null];
    start.into_iter().chain(end).collect()
}

fn column(table: &Table, position: usize) -> Row {
    let column = &table.columns[position];
    let default = match (sequence_name(table, position), &column.default) {
        (Some(name), _) => {
            text(format!("nextval('{}'::regclass)", quoted(&name).replace('\'', "''")))
        }
        // PostgreSQL shows the type that a string has taken.
        (_, Some(string)) if is_string(string) => match column.data_type {
            DataType::Char(_) => text(format!("{string}::bpchar")),
            other => text(format!("{string}::{}", other.plain())),
        },
        (_, default) => default.as_ref().map_or(Value::Null, text),
    };
    let data_type = text(column.data_type.to_string());
    let is_required = Value::Bool(column.is_required);
    vec![text(&column.name), data_type, default, is_required, Value::Null, text(""), text("")]
}

fn is_string(expression: &str) -> bool {
    sql::parse_expression(expression).is_ok_and(|it| matches!(it.form, sql::Form::String(_)))
}

/// Returns the primary key, and then the indexes in the order of their names.
fn indexes(table: &Table) -> Vec<Row> {
    let row = |name: &str, columns: &[usize], is_unique: bool, constraint: Option<(&str, &str)>| {
        let columns = column_list(table, columns);
        let create = if is_unique { "CREATE UNIQUE INDEX" } else { "CREATE INDEX" };
        let definition =
            format!("{create} {} ON {} USING btree ({columns})", quoted(name), quoted(&table.name));
        let is_primary = Value::Bool(constraint.is_some_and(|(letter, _)| letter == "p"));
        let start = [text(name), is_primary, Value::Bool(is_unique), NO, YES, text(definition)];
        let middle = match constraint {
            Some((letter, words)) => [text(format!("{words} ({columns})")), text(letter), NO, NO],
            None => [Value::Null, Value::Null, Value::Null, Value::Null],
        };
        start.into_iter().chain(middle).chain([NO, ZERO]).collect::<Row>()
    };

    let mut rows = Vec::new();
    for index in &table.indexes {
        let constraint = (index.kind == IndexKind::Constraint).then_some(("u", "UNIQUE"));
        rows.push(row(&index.name, &index.columns, index.is_unique(), constraint));
    }
    rows.sort();
    if !table.key.is_empty() {
        rows.insert(0, row(&table.key_name(), &table.key, true, Some(("p", "PRIMARY KEY"))));
    }
    rows
}

fn foreign_key(child: &Table, key: &ForeignKey, tables: &[Table]) -> Result<Value> {
    let parent = tables.iter().find(|table| table.name == key.parent);
    let parent = parent.filter(|parent| parent.has_unique_key(&key.parent_columns));
    let parent = parent.ok_or_else(|| Error::corrupted("foreign key"))?;
    Ok(text(format!(
        "FOREIGN KEY ({}) REFERENCES {}({})",
        column_list(child, &key.columns),
        quoted(&parent.name),
        column_list(parent, &key.parent_columns)
    )))
}

fn column_list(table: &Table, columns: &[usize]) -> String {
    let names: Vec<String> = columns.iter().map(|it| quoted(&table.columns[*it].name)).collect();
    names.join(", ")
}

fn text(text: impl AsRef<str>) -> Value {
    Value::text(text)
}

const SCHEMA: &str = "public";

const TABLE: Kind = Kind { letter: "r", word: "table" };
const INDEX: Kind = Kind { letter: "i", word: "index" };
const SEQUENCE: Kind = Kind { letter: "S", word: "sequence" };

const YES: Value = Value::Bool(true);
const NO: Value = Value::Bool(false);
const ZERO: Value = Value::Integer(0);
