//! Reads values and the relations of `WHERE`.

use super::lexer::Token;
use super::parser::Parser;
use super::{Choices, Condition, Function, Literal, Operator, Relation, Term, TokenBound};
use crate::error::{Result, unsupported};

impl Parser<'_> {
    pub(super) fn relation(&mut self) -> Result<Relation> {
        self.refuse(&["token ("], MIXED_TOKENS)?;
        self.refuse(&["("], "relations in parentheses or of several columns")?;
        let column = self.column()?;
        self.refuse(&["contains"], "collections")?;
        self.refuse(&["like", "!=", "is"], "filtering with LIKE, != or IS")?;
        let condition = if self.accept("=") {
            Condition::Among(Choices::Listed(vec![self.term()?]))
        } else if self.accept("in") {
            Condition::Among(self.choices()?)
        } else {
            Condition::Compare(self.operator()?, self.term()?)
        };
        Ok(Relation { column, condition })
    }

    pub(super) fn token_bound(&mut self) -> Result<TokenBound> {
        self.require("token").map_err(|_| unsupported(MIXED_TOKENS))?;
        let columns = self.list(Self::identifier)?;
        self.refuse(&["="], "token() with =")?;
        Ok(TokenBound { columns, operator: self.operator()?, term: self.term()? })
    }

    pub(super) fn column(&mut self) -> Result<String> {
        let column = self.identifier()?;
        self.refuse(&["["], "collections")?;
        self.refuse(&["."], "user-defined types")?;
        self.refuse(&["+", "-"], "counters, collections and arithmetic")?;
        Ok(column)
    }

    pub(super) fn term(&mut self) -> Result<Term> {
        self.refuse(&["[", "{"], "collections")?;
        self.refuse(&["("], "tuples and casts")?;
        self.refuse(&["token ("], "token() of values")?;
        let term = if self.accept("null") {
            Term::Null
        } else if self.is_at(0, "?") || self.is_at(0, ":") {
            self.marker()?
        } else if self.is_at_call() {
            Term::Call(self.function()?)
        } else {
            Term::Literal(self.literal()?)
        };
        self.refuse(&["+", "-", "*", "/", "%"], "arithmetic")?;
        Ok(term)
    }

    pub(super) fn literal(&mut self) -> Result<Literal> {
        if let Some(Token::Literal(literal)) = self.peek().cloned() {
            self.advance();
            return Ok(literal);
        }
        for (phrase, value) in [("true", true), ("false", false)] {
            if self.accept(phrase) {
                return Ok(Literal::Boolean(value));
            }
        }
        for phrase in ["nan", "- nan", "infinity", "- infinity"] {
            if self.accept(phrase) {
                return Ok(Literal::Number(phrase.replace(' ', "")));
            }
        }
        Err(self.expected("a value"))
    }

    pub(super) fn function(&mut self) -> Result<Function> {
        for (phrase, function) in FUNCTIONS {
            if self.accept(phrase) {
                return Ok(function);
            }
        }
        Err(unsupported(format!("this call of the function {}", self.identifier()?)))
    }

    pub(super) fn is_at_call(&self) -> bool {
        matches!(self.peek(), Some(Token::Word(_))) && self.is_at(1, "(")
    }

    fn choices(&mut self) -> Result<Choices<Term>> {
        if self.accept("( )") {
            Ok(Choices::Listed(Vec::new()))
        } else if self.is_at(0, "(") {
            self.list(Self::term).map(Choices::Listed)
        } else {
            self.marker().map(Choices::Bound)
        }
    }

    fn operator(&mut self) -> Result<Operator> {
        let Some(&Token::Symbol(symbol @ ("<" | "<=" | ">" | ">="))) = self.peek() else {
            return Err(self.expected("an operator"));
        };
        self.advance();
        Ok(Operator { is_greater: symbol.starts_with('>'), is_inclusive: symbol.ends_with('=') })
    }

    fn marker(&mut self) -> Result<Term> {
        let mut name = None;
        if self.accept(":") {
            name = Some(self.identifier()?);
        } else {
            self.require("?")?;
        }
        self.markers += 1;
        Ok(Term::Marker { index: self.markers - 1, name })
    }
}

const MIXED_TOKENS: &str = "token ranges in writes, or together with other relations";

const FUNCTIONS: [(&str, Function); 5] = [
    ("now ( )", Function::Now),
    ("currenttimeuuid ( )", Function::Now),
    ("uuid ( )", Function::Uuid),
    ("currenttimestamp ( )", Function::CurrentTimestamp),
    ("totimestamp ( now ( ) )", Function::CurrentTimestamp),
];
