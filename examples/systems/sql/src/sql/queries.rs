//! Parses `SELECT`, `INSERT`, `UPDATE` and `DELETE`.

use super::keywords::NEED_AS;
use super::lexer::Token;
use super::parser::Parser;
use super::{
    Assignment, Expression, Form, Insert, Item, Joined, OnConflict, Query, Select, SortKey, Source,
    Update,
};
use crate::error::{Code, Error, Result};
use crate::value::DataType;

impl Parser<'_> {
    pub(super) fn query(&mut self) -> Result<Option<Query>> {
        Ok(Some(if self.eat("select") {
            Query::Select(self.select()?)
        } else if self.eat("insert into") {
            Query::Insert(self.insert()?)
        } else if self.eat("update") {
            Query::Update(self.update()?)
        } else if self.eat("delete from") {
            Query::Update(self.delete()?)
        } else {
            return Ok(None);
        }))
    }

    pub(super) fn select(&mut self) -> Result<Select> {
        self.refuse_keywords(&["distinct on"])?;
        let mut select = Select { is_distinct: self.is("distinct"), ..Select::default() };
        self.eat_any(&["distinct", "all"]);
        let is_empty = self.is_at_end() || self.is_any(&["from", "where", "order", "limit"]);
        if select.is_distinct || !is_empty {
            select.items = self.list(Self::item)?;
        }
        self.refuse(&["into"], "SELECT INTO")?;
        if self.eat("from") {
            select.from = self.joined_tables()?;
            select.as_of = self.as_of()?;
        }
        select.filter = self.filter()?;
        self.refuse_keywords(&["group by", "having", "window"])?;
        self.refuse_keywords(&["union", "intersect", "except"])?;
        if self.eat("order by") {
            select.order = self.list(Self::sort_key)?;
        }
        self.limits(&mut select)?;
        self.refuse(&["fetch"], "FETCH; use LIMIT")?;
        self.refuse(&["for"], "locking clauses such as FOR UPDATE")?;
        Ok(select)
    }

    fn joined_tables(&mut self) -> Result<Vec<Joined>> {
        let mut tables = Vec::new();
        loop {
            self.refuse(&["left", "right", "full"], "outer joins")?;
            self.refuse(&["natural"], "NATURAL JOIN; use ON")?;
            let is_first = tables.is_empty();
            let needs_condition = !is_first && self.eat_any(&["join", "inner join"]);
            let follows_join = needs_condition || (!is_first && self.eat("cross join"));
            if !is_first && !follows_join && !self.eat(",") {
                return Ok(tables);
            }
            if tables.len() == TABLES_MAX {
                let message = format!("a query can join at most {TABLES_MAX} tables");
                return Err(Code::LimitExceeded.error(message));
            }

            self.refuse(&["(", "lateral"], "subqueries")?;
            let source = self.source()?;
            self.refuse(&["("], "functions and lists of columns in FROM")?;
            self.refuse_keywords(&["tablesample"])?;
            let condition = if needs_condition { Some(self.join_condition()?) } else { None };
            tables.push(Joined { source, follows_join, condition });
        }
    }

    fn join_condition(&mut self) -> Result<Expression> {
        self.refuse(&["using"], "JOIN with USING; use ON")?;
        self.refuse(
            &["join", "inner", "cross", "left", "right", "full", "natural"],
            "nested joins",
        )?;
        self.expect("on")?;
        self.expression()
    }

    pub(super) fn as_of(&mut self) -> Result<Option<String>> {
        if !self.eat("as of system time") {
            return Ok(None);
        }
        match self.string() {
            Ok(time) => Ok(Some(time.to_string())),
            Err(_) => Err(Error::unsupported("AS OF SYSTEM TIME with anything but a string")),
        }
    }

    fn item(&mut self) -> Result<Item> {
        if self.eat("*") {
            return Ok(Item::Star { table: None });
        }
        if *self.peek_at(1) == Token::Symbol(".") && *self.peek_at(2) == Token::Symbol("*") {
            let table = Some(self.name()?);
            self.next += 2;
            return Ok(Item::Star { table });
        }
        let expression = self.expression()?;
        let has_bare_alias = match self.peek() {
            Token::Word(word) => !NEED_AS.contains(word),
            token => matches!(token, Token::QuotedName(_)),
        };
        let alias = if has_bare_alias || self.eat("as") { Some(self.label()?) } else { None };
        Ok(Item::Value { expression, alias })
    }

    fn source(&mut self) -> Result<Source> {
        let table = self.table_name()?;
        let has_alias = if self.is("as") {
            !self.is("as of system time") && self.eat("as")
        } else {
            self.is_name() && !self.is("set")
        };
        let alias = if has_alias { Some(self.name()?) } else { None };
        Ok(Source { table, alias })
    }

    fn filter(&mut self) -> Result<Option<Expression>> {
        self.refuse(&["where current of"], "cursors")?;
        if self.eat("where") { self.expression().map(Some) } else { Ok(None) }
    }

    fn sort_key(&mut self) -> Result<SortKey> {
        let expression = self.expression()?;
        self.refuse(&["using"], "ORDER BY with USING")?;
        let is_descending = self.is("desc");
        self.eat_any(&["asc", "desc"]);
        let has_nulls_first = self.is("nulls first") || (is_descending && !self.is("nulls last"));
        self.eat_any(&["nulls first", "nulls last"]);
        Ok(SortKey { expression, is_descending, has_nulls_first })
    }

    fn limits(&mut self, select: &mut Select) -> Result<()> {
        loop {
            if select.limit.is_none() && self.eat("limit all") {
                select.limit = Some(Expression::leaf(Form::Null));
            } else if select.limit.is_none() && self.eat("limit") {
                select.limit = Some(self.expression()?);
            } else if select.offset.is_none() && self.eat("offset") {
                select.offset = Some(self.expression()?);
                self.eat_any(&["row", "rows"]);
            } else {
                return Ok(());
            }
        }
    }

    fn insert(&mut self) -> Result<Insert> {
        let table = self.table_name()?;
        let alias = if self.eat("as") { Some(self.name()?) } else { None };
        self.refuse(&["( select", "( with", "( values (", "( ("], "INSERT from a query")?;
        let columns = if self.is("(") { Some(self.tuple(Self::target_column)?) } else { None };
        self.refuse(&["with", "table", "("], "INSERT from a query")?;
        self.refuse_keywords(&["overriding"])?;
        let rows = if columns.is_none() && self.eat("default values") {
            vec![Vec::new()]
        } else if self.eat("select") {
            self.numbered_rows()?.ok_or_else(|| Error::unsupported("INSERT from a query"))?
        } else {
            self.expect("values")?;
            self.list(|parser| parser.tuple(Self::expression))?
        };
        self.refuse(&["order by", "limit", "offset", "union"], "INSERT from a query")?;
        let on_conflict = if self.eat("on conflict") { Some(self.on_conflict()?) } else { None };
        let returning = self.returning()?;
        Ok(Insert { source: Source { table, alias }, columns, rows, on_conflict, returning })
    }

    /// Reads `a::int, .. FROM (VALUES (1, .., 0), ..) AS v (a, .., n) ORDER BY n`, with which
    /// `SQLAlchemy` inserts several rows in order. Returns `None` for any other query.
    fn numbered_rows(&mut self) -> Result<Option<Vec<Vec<Expression>>>> {
        let items = self.list(Self::expression)?;
        if !self.eat("from ( values") {
            return Ok(None);
        }
        let lists = self.list(|parser| parser.tuple(Self::expression))?;
        let has_alias = self.eat(") as") && self.name().is_ok() && self.is("(");
        let mut names = if has_alias { self.tuple(Self::name)? } else { return Ok(None) };
        let is_ordered = self.eat("order by") && self.name().ok() == names.pop();
        if !is_ordered || self.is_any(&["asc", "desc", "nulls", "using", ","]) {
            return Ok(None);
        }

        let casts = items.iter().zip(&names).map(|(item, name)| cast_of(item, name));
        let casts = casts.collect::<Option<Vec<_>>>().filter(|_| items.len() == names.len());
        let Some(casts) = casts else { return Ok(None) };
        let mut rows = Vec::new();
        for (mut list, number) in lists.into_iter().zip(0..) {
            let is_next =
                list.pop().is_some_and(|it| matches!(it.form, Form::Integer(it) if it == number));
            if !is_next || list.len() != casts.len() {
                return Ok(None);
            }
            let cast = |(value, to): (_, &DataType)| Expression::new(Form::Cast(*to), vec![value]);
            rows.push(list.into_iter().zip(&casts).map(cast).collect::<Result<_>>()?);
        }
        Ok(Some(rows))
    }

    fn on_conflict(&mut self) -> Result<OnConflict> {
        self.refuse(&["on constraint"], "ON CONFLICT ON CONSTRAINT; name the columns")?;
        let mut clause = OnConflict { columns: Vec::new(), assignments: Vec::new(), filter: None };
        if self.eat("(") {
            let columns = self.list(Self::name).ok().filter(|_| self.is(") do"));
            let feature = "ON CONFLICT with anything but a list of columns";
            clause.columns = columns.ok_or_else(|| Error::unsupported(feature))?;
            self.expect(")")?;
        }
        if !self.eat("do nothing") {
            self.expect("do update set")?;
            clause.assignments = self.list(Self::assignment)?;
            clause.filter = self.filter()?;
        }
        Ok(clause)
    }

    fn update(&mut self) -> Result<Update> {
        let source = self.source()?;
        self.expect("set")?;
        let assignments = Some(self.list(Self::assignment)?);
        self.refuse(&["from"], "joins in UPDATE")?;
        Ok(Update { source, assignments, filter: self.filter()?, returning: self.returning()? })
    }

    fn delete(&mut self) -> Result<Update> {
        let source = self.source()?;
        self.refuse(&["using"], "joins in DELETE")?;
        let filter = self.filter()?;
        Ok(Update { source, assignments: None, filter, returning: self.returning()? })
    }

    fn assignment(&mut self) -> Result<Assignment> {
        self.refuse(&["("], "assignments to several columns at once")?;
        let column = self.target_column()?;
        self.expect("=")?;
        Ok(Assignment { column, value: self.expression()? })
    }

    fn target_column(&mut self) -> Result<String> {
        let name = self.name()?;
        self.refuse(&["["], "arrays")?;
        while self.eat(".") {
            self.label()?;
            let message =
                format!("\"{name}\" is no column with fields: omit the name of the table");
            self.defer(Code::UndefinedColumn, message);
        }
        Ok(name)
    }

    fn returning(&mut self) -> Result<Vec<Item>> {
        if self.eat("returning") { self.list(Self::item) } else { Ok(Vec::new()) }
    }
}

/// Returns the type to which `item` casts the column `name`, if that is all it does.
fn cast_of(item: &Expression, name: &str) -> Option<DataType> {
    match (&item.form, &item.operands.first()?.form) {
        (Form::Cast(to), Form::Column { table: None, name: column }) if column == name => Some(*to),
        _ => None,
    }
}

const TABLES_MAX: usize = 16;
