//! The position in the tokens, names, and the choice of a statement.

use super::lexer::{Lexeme, Token, syntax_error, tokenize};
use super::{Name, Statement};
use crate::error::{Error, Result, unsupported};
use crate::value::Type;

pub(crate) fn parse(text: &str) -> Result<Statement> {
    let mut parser = Parser::new(text)?;
    let statement = parser.statement()?;
    while parser.accept(";") {}
    parser.require_end()?;
    Ok(statement)
}

pub(crate) fn parse_type(text: &str) -> Result<Type> {
    let mut parser = Parser::new(text)?;
    let kind = parser.column_type()?;
    parser.require_end()?;
    Ok(kind)
}

/// Returns `name` as a statement must spell it.
pub(crate) fn quote(name: &str) -> String {
    let is_plain = name.starts_with(|it: char| it.is_ascii_lowercase())
        && name.chars().all(|it| matches!(it, 'a'..='z' | '0'..='9' | '_'))
        && !is_reserved(name);
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// A *phrase* is a list of keywords and symbols with spaces between them, such as `if not exists`.
pub(super) struct Parser<'a> {
    text: &'a str,
    lexemes: Vec<Lexeme>,
    position: usize,
    /// The number of bind markers so far.
    pub(super) markers: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Result<Self> {
        Ok(Self { text, lexemes: tokenize(text)?, position: 0, markers: 0 })
    }

    /// Consumes `phrase` if it comes next.
    pub(super) fn accept(&mut self, phrase: &str) -> bool {
        let is_next = self.is_at(0, phrase);
        if is_next {
            self.position += phrase.split(' ').count();
        }
        is_next
    }

    pub(super) fn require(&mut self, phrase: &str) -> Result<()> {
        if self.accept(phrase) {
            return Ok(());
        }
        Err(self.expected(&format!("'{}'", phrase.to_ascii_uppercase())))
    }

    pub(super) const fn advance(&mut self) {
        self.position += 1;
    }

    pub(super) fn identifier(&mut self) -> Result<String> {
        let name = match self.peek() {
            Some(Token::Word(word)) if !is_reserved(word) => word.clone(),
            Some(Token::Quoted(name)) => name.clone(),
            _ => return Err(self.expected("a name")),
        };
        self.advance();
        Ok(name)
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        let first = self.identifier()?;
        if self.accept(".") {
            return Ok(Name { keyspace: Some(first), name: self.identifier()? });
        }
        Ok(Name { keyspace: None, name: first })
    }

    /// Reads one or more items.
    pub(super) fn separated<T>(
        &mut self,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.accept(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads `(item, ..)`.
    pub(super) fn list<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.require("(")?;
        let items = self.separated(",", item)?;
        self.require(")")?;
        Ok(items)
    }

    pub(super) fn peek(&self) -> Option<&Token> {
        self.token_at(0)
    }

    /// Returns whether `phrase` follows after `skipped` tokens.
    pub(super) fn is_at(&self, skipped: usize, phrase: &str) -> bool {
        phrase.split(' ').zip(skipped..).all(|(part, offset)| match self.token_at(offset) {
            Some(Token::Word(word)) => word == part,
            Some(Token::Symbol(symbol)) => *symbol == part,
            _ => false,
        })
    }

    /// Returns whether the column `name` follows after `skipped` tokens.
    pub(super) fn is_at_name(&self, skipped: usize, name: &str) -> bool {
        match self.token_at(skipped) {
            Some(Token::Word(word)) => {
                word == name && !is_reserved(word) && !self.is_at(skipped + 1, "(")
            }
            Some(Token::Quoted(quoted)) => quoted == name,
            _ => false,
        }
    }

    /// Returns the text from the next token on.
    pub(super) fn rest(&self) -> &'a str {
        self.lexemes.get(self.position).map_or("", |next| &self.text[next.span.start..])
    }

    /// Fails with the name of `feature` if one of its phrases comes next.
    pub(super) fn refuse(&self, phrases: &[&str], feature: &str) -> Result<()> {
        if phrases.iter().any(|phrase| self.is_at(0, phrase)) {
            return Err(unsupported(feature));
        }
        Ok(())
    }

    pub(super) fn expected(&self, what: &str) -> Error {
        let Some(Lexeme { span, .. }) = self.lexemes.get(self.position) else {
            return syntax_error(
                self.text,
                self.text.len(),
                &format!("expected {what} at the end"),
            );
        };
        let found = &self.text[span.clone()];
        syntax_error(self.text, span.start, &format!("expected {what}, found '{found:.40}'"))
    }

    fn require_end(&self) -> Result<()> {
        if self.peek().is_some() {
            return Err(self.expected("the end of the statement"));
        }
        Ok(())
    }

    fn token_at(&self, offset: usize) -> Option<&Token> {
        self.lexemes.get(self.position + offset).map(|lexeme| &lexeme.token)
    }

    fn statement(&mut self) -> Result<Statement> {
        self.refuse(&["grant", "revoke", "list"], "roles and permissions")?;
        if self.accept("select") {
            self.select().map(Statement::Select)
        } else if self.accept("begin") {
            self.batch()
        } else if self.accept("use") {
            self.identifier().map(Statement::Use)
        } else if self.accept("create") {
            self.create()
        } else if self.accept("drop") {
            self.drop()
        } else if self.accept("alter") {
            self.alter()
        } else if self.accept("truncate") {
            self.truncate()
        } else if self.accept("describe") || self.accept("desc") {
            let what = self.describe()?;
            self.refuse(&["with internals"], "WITH INTERNALS")?;
            Ok(Statement::Describe(what))
        } else {
            self.write("a statement").map(Statement::Write)
        }
    }
}

fn is_reserved(word: &str) -> bool {
    RESERVED.binary_search(&word).is_ok()
}

/// Sorted. Other keywords, such as `key` and `ttl`, can be names.
#[rustfmt::skip]
const RESERVED: &[&str] = &[
    "add", "allow", "alter", "and", "apply", "asc", "authorize", "batch", "begin", "by",
    "columnfamily", "create", "delete", "desc", "describe", "drop", "entries", "execute", "false",
    "from", "full", "grant", "if", "in", "index", "infinity", "insert", "into", "is", "keyspace",
    "limit", "materialized", "modify", "nan", "norecursive", "not", "null", "of", "on", "or",
    "order", "primary", "rename", "revoke", "schema", "select", "set", "table", "to", "token",
    "true", "truncate", "unlogged", "update", "use", "using", "view", "where", "with",
];
