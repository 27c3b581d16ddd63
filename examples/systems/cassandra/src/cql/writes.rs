//! Reads `INSERT`, `UPDATE`, `DELETE` and `BATCH`.

use super::lexer::Token;
use super::parser::Parser;
use super::statement::Using;
use super::{
    Action, Assignment, BatchKind, Check, Choices, Condition, Edit, Guard, Literal, Statement,
    Term, Write,
};
use crate::error::{Result, invalid};

impl Parser<'_> {
    pub(super) fn batch(&mut self) -> Result<Statement> {
        let kind = if self.accept("unlogged") {
            BatchKind::Unlogged
        } else if self.accept("counter") {
            BatchKind::Counter
        } else {
            BatchKind::Logged
        };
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
        Ok(Statement::Batch { kind, timestamp, writes })
    }

    pub(super) fn write(&mut self, expected: &str) -> Result<Write> {
        if self.accept("insert") {
            self.insert()
        } else if self.accept("update") {
            self.update()
        } else if self.accept("delete") {
            self.delete()
        } else {
            Err(self.expected(expected))
        }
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

        let pairs = columns.into_iter().zip(terms.into_iter().map(Edit::Set));
        let assignments = pairs.map(|(column, edit)| Assignment { column, edit }).collect();
        let guard = self.accept("if not exists").then_some(Guard::NotExists);
        let using = self.using()?;
        let relations = Vec::new();
        Ok(Write { table, action: Action::Insert, assignments, relations, using, guard })
    }

    fn update(&mut self) -> Result<Write> {
        let table = self.name()?;
        let using = self.using()?;
        self.require("set")?;
        let assignments = self.separated(",", Self::assignment)?;
        let relations = self.relations()?;
        let guard = self.guard()?;
        Ok(Write { table, action: Action::Update, assignments, relations, using, guard })
    }

    fn assignment(&mut self) -> Result<Assignment> {
        let column = self.column()?;
        let edit = if let Some(key) = self.subscript()? {
            self.require("=")?;
            Edit::SetElement { key, value: self.term()? }
        } else if self.accept("+ =") {
            Edit::Add(self.term()?)
        } else if self.accept("- =") {
            Edit::Subtract(self.term()?)
        } else {
            self.require("=")?;
            self.right_side(&column)?
        };
        Ok(Assignment { column, edit })
    }

    fn right_side(&mut self, column: &str) -> Result<Edit<Term>> {
        if !self.is_at_name(0, column) {
            let term = self.simple_term()?;
            if self.is_at(0, "+") && self.is_at_name(1, column) {
                self.advance();
                self.advance();
                return Ok(Edit::Prepend(term));
            }
            self.refuse_arithmetic()?;
            return Ok(Edit::Set(term));
        }

        self.advance();
        if self.accept("-") {
            return self.term().map(Edit::Subtract);
        }
        self.refuse(&["*", "/", "%"], "arithmetic")?;
        match self.peek() {
            // In `n = n -1`, the sign belongs to the number.
            Some(Token::Literal(Literal::Number(digits))) if digits.starts_with('-') => {}
            _ => self.require("+")?,
        }
        self.term().map(Edit::Add)
    }

    fn delete(&mut self) -> Result<Write> {
        let assignments =
            if self.is_at(0, "from") { Vec::new() } else { self.separated(",", Self::deletion)? };
        self.require("from")?;
        let table = self.name()?;
        let using = self.using()?;
        if using.ttl.is_some() {
            return Err(invalid("a DELETE takes no TTL"));
        }

        let action = if assignments.is_empty() { Action::DeleteRows } else { Action::Update };
        let relations = self.relations()?;
        Ok(Write { table, action, assignments, relations, using, guard: self.guard()? })
    }

    fn deletion(&mut self) -> Result<Assignment> {
        let column = self.column()?;
        Ok(Assignment { column, edit: self.subscript()?.map_or(Edit::Delete, Edit::DeleteElement) })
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

    fn guard(&mut self) -> Result<Option<Guard<Check>>> {
        if self.accept("if exists") {
            Ok(Some(Guard::Exists))
        } else if self.accept("if") {
            Ok(Some(Guard::Checks(self.separated("and", Self::check)?)))
        } else {
            Ok(None)
        }
    }

    fn check(&mut self) -> Result<Check> {
        let column = self.column()?;
        let key = self.subscript()?;
        self.refuse(&["contains"], "conditions with CONTAINS")?;
        let is_negated = self.accept("!=");
        let condition = if is_negated {
            Condition::Among(Choices::Listed(vec![self.term()?]))
        } else {
            self.condition()?
        };
        Ok(Check { column, key, condition, is_negated })
    }
}
