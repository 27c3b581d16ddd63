//! The cursor over the tokens, and the choice of a statement.

use std::sync::Arc;

use super::keywords::{OTHER_STATEMENTS, RESERVED};
use super::lexer::{self, Lexeme, Token};
use super::{Control, Expression, Statement};
use crate::error::{Code, Error, Result};
use crate::value::DataType;

/// The statements of one query.
#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) statements: Vec<Statement>,
    /// A measure for the memory of the statements, and for their work on each row.
    pub(crate) tokens: usize,
}

pub(crate) fn parse(text: &str) -> Result<Script> {
    let mut parser = Parser::new(text)?;
    let mut statements = Vec::new();
    loop {
        while parser.eat(";") {}
        if *parser.peek() == Token::End {
            return Ok(Script { statements, tokens: parser.lexemes.len() });
        }
        let first = parser.next;
        let statement = parser.statement().or_else(|error| parser.try_catalog(first, error))?;
        statements.push(parser.mistake.take().map_or(statement, Statement::Invalid));
        if !parser.is_at_end() {
            return Err(parser.unexpected());
        }
    }
}

/// Parses the stored default of a column.
pub(crate) fn parse_expression(text: &str) -> Result<Expression> {
    Parser::new(text)?.expression()
}

/// Returns the type that `text` names, if the server has it.
pub(crate) fn parse_type(text: &str) -> Option<DataType> {
    let mut parser = Parser::new(text).ok()?;
    parser.data_type().ok().filter(|_| *parser.peek() == Token::End)
}

pub(super) struct Parser<'a> {
    text: &'a str,
    lexemes: Vec<Lexeme<'a>>,
    pub(super) next: usize,
    /// The number of expressions that are open.
    pub(super) depth: usize,
    /// The first mistake of the present statement that is not one of grammar.
    mistake: Option<Error>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Result<Self> {
        Ok(Self { text, lexemes: lexer::split(text)?, next: 0, depth: 0, mistake: None })
    }

    fn statement(&mut self) -> Result<Statement> {
        if let Some(query) = self.query()? {
            return Ok(Statement::Query(query));
        }
        if let Some(definition) = self.definition()? {
            return Ok(Statement::Define(definition));
        }
        if let Some(control) = self.control()? {
            self.refuse_chain(&control)?;
            return Ok(Statement::Control(control));
        }
        if self.eat("explain") {
            self.refuse(&["analyze", "analyse", "verbose", "("], "options of EXPLAIN")?;
            return self.query()?.map(Statement::Explain).ok_or_else(|| self.other_statement());
        }
        if self.eat("copy") {
            return self.copy();
        }
        if self.eat("show") {
            return self.show();
        }
        if self.eat("alter cluster") {
            return self.alter_cluster();
        }
        if self.is_any(&["vacuum", "analyze", "analyse"]) {
            return self.maintenance();
        }
        Err(self.other_statement())
    }

    fn refuse_chain(&mut self, control: &Control) -> Result<()> {
        if matches!(control, Control::Commit | Control::Rollback) {
            self.refuse(&["to"], "ROLLBACK TO SAVEPOINT")?;
            self.refuse(&["prepared"], "prepared transactions")?;
            self.refuse(&["and chain"], "AND CHAIN")?;
            self.eat("and no chain");
        }
        Ok(())
    }

    /// Reads the statement at `first` once more, after it has failed with `error`.
    fn try_catalog(&mut self, first: usize, error: Error) -> Result<Statement> {
        if error.code != Code::Unsupported {
            return Err(error);
        }
        self.next = first;
        self.depth = 0;
        self.mistake = None;
        self.catalog_query().map(Statement::Catalog).ok_or_else(|| self.blame_catalog(error))
    }

    /// The queries of tools such as `pg_dump` need many features, but the catalog counts most.
    fn blame_catalog(&self, error: Error) -> Error {
        let is = |lexeme: &Lexeme<'_>, word| matches!(&lexeme.token, Token::Word(it) if it == word);
        let mut pairs = self.lexemes.windows(2);
        let reads_catalog = pairs.any(|pair| is(&pair[0], "from") && is(&pair[1], "pg_catalog"));
        if reads_catalog && error.code == Code::Unsupported { no_catalog() } else { error }
    }

    fn other_statement(&self) -> Error {
        match (self.peek(), self.peek_at(1)) {
            (Token::Word(verb), Token::Word(noun))
                if self.is_any(&["create", "alter", "drop", "discard"]) =>
            {
                Error::unsupported(format!("{verb} {noun}").to_uppercase())
            }
            (Token::Word(verb), _) if OTHER_STATEMENTS.contains(verb) => {
                Error::unsupported(verb.to_uppercase())
            }
            (Token::Symbol("("), _) => Error::unsupported("queries in parentheses"),
            _ => self.unexpected(),
        }
    }

    /// Makes the statement fail when it runs. Earlier statements of the query still run.
    pub(super) fn defer(&mut self, code: Code, message: impl Into<String>) {
        self.mistake.get_or_insert_with(|| code.error(message));
    }

    /// Consumes `phrase`, if it follows. A phrase has keywords and symbols, with spaces between.
    pub(super) fn eat(&mut self, phrase: &str) -> bool {
        let is_next = self.is(phrase);
        if is_next {
            self.next += phrase.split(' ').count();
        }
        is_next
    }

    pub(super) fn eat_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.eat(phrase))
    }

    pub(super) fn expect(&mut self, phrase: &str) -> Result<()> {
        if self.eat(phrase) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Reads one or more items, with commas between.
    pub(super) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads a list in parentheses.
    pub(super) fn tuple<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect("(")?;
        let items = self.list(item)?;
        self.expect(")")?;
        Ok(items)
    }

    /// Reads a name, which may be a reserved word.
    pub(super) fn label(&mut self) -> Result<String> {
        let (Token::Word(name) | Token::QuotedName(name)) = self.peek() else {
            return Err(self.unexpected());
        };
        let name = name.clone();
        self.next += 1;
        Ok(name)
    }

    pub(super) fn name(&mut self) -> Result<String> {
        if self.is_name() { self.label() } else { Err(self.unexpected()) }
    }

    pub(super) fn table_name(&mut self) -> Result<String> {
        self.refuse(&["only"], "ONLY")?;
        let mut name = self.name()?;
        if self.eat(".") {
            if name != "public" {
                return Err(Error::unsupported(format!("the schema {name}")));
            }
            name = self.label()?;
        }
        if name.starts_with("pg_") {
            return Err(no_catalog());
        }
        self.refuse(&["*"], "inheritance")?;
        Ok(name)
    }

    pub(super) fn string(&mut self) -> Result<Arc<str>> {
        let Token::String(text) = self.peek() else { return Err(self.unexpected()) };
        let text = Arc::clone(text);
        self.next += 1;
        Ok(text)
    }

    pub(super) fn unsigned(&mut self) -> Result<u32> {
        let Token::Number(digits) = self.peek() else { return Err(self.unexpected()) };
        let number = digits.parse::<i32>().map_err(|_| self.unexpected())?;
        self.next += 1;
        Ok(number.unsigned_abs())
    }

    pub(super) fn peek(&self) -> &Token<'a> {
        self.peek_at(0)
    }

    pub(super) fn peek_at(&self, distance: usize) -> &Token<'a> {
        self.token_at(self.next + distance)
    }

    pub(super) fn token_at(&self, index: usize) -> &Token<'a> {
        self.lexemes.get(index).map_or(&Token::End, |lexeme| &lexeme.token)
    }

    pub(super) fn is(&self, phrase: &str) -> bool {
        let mut rest = phrase;
        for lexeme in &self.lexemes[self.next..] {
            let text = match &lexeme.token {
                Token::Word(word) => word.as_str(),
                Token::Symbol(symbol) => symbol,
                _ => return false,
            };
            match rest.strip_prefix(text) {
                Some("") => return true,
                Some(later) if later.starts_with(' ') => rest = &later[1..],
                _ => return false,
            }
        }
        false
    }

    pub(super) fn is_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.is(phrase))
    }

    pub(super) fn is_name(&self) -> bool {
        match self.peek() {
            Token::Word(word) => !RESERVED.contains(word),
            token => matches!(token, Token::QuotedName(_)),
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        matches!(self.peek(), Token::End | Token::Symbol(";"))
    }

    /// Fails if one of `phrases` follows, with which PostgreSQL would begin `feature`.
    pub(super) fn refuse(&self, phrases: &[&str], feature: &str) -> Result<()> {
        if self.is_any(phrases) { Err(Error::unsupported(feature)) } else { Ok(()) }
    }

    /// Like [`refuse`](Self::refuse), for features that have the name of their phrase.
    pub(super) fn refuse_keywords(&self, phrases: &[&str]) -> Result<()> {
        match phrases.iter().find(|phrase| self.is(phrase)) {
            Some(phrase) => Err(Error::unsupported(phrase.to_uppercase())),
            None => Ok(()),
        }
    }

    /// Returns the text of the tokens that were read since `next` was `first`.
    pub(super) fn text_since(&self, first: usize) -> &'a str {
        &self.text[self.lexemes[first].start..self.lexemes[self.next - 1].end]
    }

    pub(super) fn unexpected(&self) -> Error {
        let Lexeme { token, start, end } = &self.lexemes[self.next];
        let message = match token {
            Token::End => "syntax error at end of input".to_owned(),
            _ => format!("syntax error at or near \"{}\"", &self.text[*start..*end]),
        };
        let position = Some(self.text[..*start].chars().count() + 1);
        Error { code: Code::Syntax, message, position }
    }
}

fn no_catalog() -> Error {
    Error::unsupported("this query of pg_catalog; try \\d in psql, or SHOW TABLES")
}
