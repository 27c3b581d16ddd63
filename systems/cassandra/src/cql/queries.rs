//! Reads `SELECT`, `INSERT`, `UPDATE`, `DELETE` and `BATCH`.

use super::lexer::Token;
use super::parser::Parser;
use super::statement::{Assignment, Selected, Using};
use super::{Action, Literal, Ordering, Relation, Select, Selector, Statement, Term, Write};
use crate::error::{Result, invalid, unsupported};

impl Parser<'_> {
    pub(super) fn select(&mut self) -> Result<Select> {
        // Both words can also be the name of the first column.
        if !["from", ",", "as"].iter().any(|next| self.is_at(1, next)) {
            self.refuse(&["json"], "JSON")?;
            self.refuse(&["distinct"], "DISTINCT")?;
        }
        let selection =
            if self.accept("*") { Vec::new() } else { self.separated(",", Self::selected)? };
        self.require("from")?;
        let table = self.name()?;
        let mut relations = Vec::new();
        let mut token_bounds = Vec::new();
        if self.is_at(0, "where token (") {
            self.advance();
            token_bounds = self.separated("and", Self::token_bound)?;
        } else if self.is_at(0, "where") {
            relations = self.relations()?;
        }
        self.refuse(&["group by"], "GROUP BY")?;
        let order =
            if self.accept("order by") { self.separated(",", Self::ordering)? } else { Vec::new() };
        self.refuse(&["per partition"], "PER PARTITION LIMIT")?;
        let limit = if self.accept("limit") { Some(self.term()?) } else { None };
        // The planner refuses each query that would need this permission.
        self.accept("allow filtering");
        Ok(Select { table, selection, relations, token_bounds, order, limit })
    }

    pub(super) fn ordering(&mut self) -> Result<Ordering> {
        let column = self.identifier()?;
        let is_descending = self.accept("desc");
        if !is_descending {
            self.accept("asc");
        }
        Ok(Ordering { column, is_descending })
    }

    pub(super) fn batch(&mut self) -> Result<Statement> {
        self.refuse(&["counter"], "counters")?;
        let is_logged = !self.accept("unlogged");
        self.require("batch")?;
        let Using { timestamp, ttl: None } = self.using()? else {
            return Err(invalid("a batch takes no TTL, but its statements do"));
        };
        let mut writes = Vec::new();
        while !self.accept("apply batch") {
            writes.push(self.write("INSERT, UPDATE, DELETE or APPLY BATCH")?);
            self.accept(";");
        }
        if timestamp.is_some() && writes.iter().any(|write| write.using.timestamp.is_some()) {
            return Err(invalid("a timestamp belongs to either a batch or its statements"));
        }
        Ok(Statement::Batch { is_logged, timestamp, writes })
    }

    pub(super) fn write(&mut self, expected: &str) -> Result<Write> {
        let write = if self.accept("insert") {
            self.insert()?
        } else if self.accept("update") {
            self.update()?
        } else if self.accept("delete") {
            self.delete()?
        } else {
            return Err(self.expected(expected));
        };
        self.refuse(&["if"], "conditions (lightweight transactions)")?;
        Ok(write)
    }

    fn selected(&mut self) -> Result<Selected> {
        let selector = self.selector()?;
        self.refuse(&["+", "-", "*", "/", "%"], "arithmetic")?;
        let alias = if self.accept("as") { Some(self.identifier()?) } else { None };
        Ok(Selected { selector, alias })
    }

    fn selector(&mut self) -> Result<Selector> {
        if !self.is_at_call() {
            // `token` is a reserved word, and a column of `system.endpoints`.
            let column = if self.accept("token") { "token".to_owned() } else { self.column()? };
            return Ok(Selector::Column(column));
        }
        if self.accept("token") {
            return self.list(Self::identifier).map(Selector::Token);
        }
        let selector = if self.accept("writetime (") {
            Selector::Writetime(self.identifier()?)
        } else if self.accept("ttl (") {
            Selector::Ttl(self.identifier()?)
        } else if self.accept("count (") {
            match self.peek() {
                Some(Token::Symbol("*") | Token::Literal(Literal::Number(_))) => self.advance(),
                _ => return Err(unsupported("other aggregates than count(*)")),
            }
            Selector::Count
        } else {
            return self.function().map(Selector::Call);
        };
        self.require(")")?;
        Ok(selector)
    }

    fn insert(&mut self) -> Result<Write> {
        self.require("into")?;
        let table = self.name()?;
        self.refuse(&["json"], "JSON")?;
        let columns = self.list(Self::identifier)?;
        self.require("values")?;
        let terms = self.list(Self::term)?;
        if columns.len() != terms.len() {
            return Err(invalid(format!("{} columns have {} values", columns.len(), terms.len())));
        }
        let pairs = columns.into_iter().zip(terms);
        let assignments = pairs.map(|(column, term)| Assignment { column, term }).collect();
        let using = self.using()?;
        Ok(Write { table, action: Action::Insert, assignments, relations: Vec::new(), using })
    }

    fn update(&mut self) -> Result<Write> {
        let table = self.name()?;
        let using = self.using()?;
        self.require("set")?;
        let assignments = self.separated(",", Self::assignment)?;
        let relations = self.relations()?;
        Ok(Write { table, action: Action::Update, assignments, relations, using })
    }

    fn assignment(&mut self) -> Result<Assignment> {
        let column = self.column()?;
        self.require("=")?;
        if let Some(Token::Word(name) | Token::Quoted(name)) = self.peek()
            && *name == column
            && !self.is_at_call()
        {
            return Err(unsupported("counters and collections"));
        }
        Ok(Assignment { column, term: self.term()? })
    }

    fn delete(&mut self) -> Result<Write> {
        let columns =
            if self.is_at(0, "from") { Vec::new() } else { self.separated(",", Self::column)? };
        self.require("from")?;
        let table = self.name()?;
        let using = self.using()?;
        if using.ttl.is_some() {
            return Err(invalid("a DELETE takes no TTL"));
        }
        let action = if columns.is_empty() { Action::DeleteRows } else { Action::Update };
        let assignments =
            columns.into_iter().map(|column| Assignment { column, term: Term::Null }).collect();
        Ok(Write { table, action, assignments, relations: self.relations()?, using })
    }

    fn using(&mut self) -> Result<Using> {
        let mut using = Using::default();
        let mut has_more = self.accept("using");
        while has_more {
            if using.ttl.is_none() && self.accept("ttl") {
                using.ttl = Some(self.term()?);
            } else if using.timestamp.is_none() && self.accept("timestamp") {
                using.timestamp = Some(self.term()?);
            } else {
                return Err(self.expected("TTL or TIMESTAMP, once each"));
            }
            has_more = self.accept("and");
        }
        Ok(using)
    }

    fn relations(&mut self) -> Result<Vec<Relation>> {
        self.require("where")?;
        self.separated("and", Self::relation)
    }
}
