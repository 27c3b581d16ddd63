//! Reads `SELECT`.

use super::lexer::Token;
use super::parser::Parser;
use super::statement::Selected;
use super::{Literal, Ordering, Select, Selector};
use crate::error::{Result, unsupported};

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

    fn selected(&mut self) -> Result<Selected> {
        let selector = self.selector()?;
        self.refuse_arithmetic()?;
        let alias = if self.accept("as") { Some(self.identifier()?) } else { None };
        Ok(Selected { selector, alias })
    }

    fn selector(&mut self) -> Result<Selector> {
        if !self.is_at_call() {
            // `token` is a reserved word, and a column of `system.endpoints`.
            let column = if self.accept("token") { "token".to_owned() } else { self.column()? };
            let start = self.rest();
            let Some(key) = self.subscript()? else { return Ok(Selector::Column(column)) };
            let text = start[..start.len() - self.rest().len()].trim_end().to_owned();
            return Ok(Selector::Element { column, key, text });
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
}
