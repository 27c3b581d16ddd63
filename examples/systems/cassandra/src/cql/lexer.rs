//! Divides a statement into tokens.

use std::ops::Range;

use super::Literal;
use crate::error::{Error, Result, check_limit};
use crate::uuid::Uuid;

#[derive(Clone, Eq, PartialEq)]
pub(super) enum Token {
    /// A keyword or a name, in lower case.
    Word(String),
    Quoted(String),
    Literal(Literal),
    Symbol(&'static str),
}

pub(super) struct Lexeme {
    pub(super) token: Token,
    pub(super) span: Range<usize>,
}

/// Also limits the nesting of brackets, and thereby the recursion of the parser.
pub(super) fn tokenize(text: &str) -> Result<Vec<Lexeme>> {
    let mut lexer = Lexer { rest: text };
    let mut lexemes = Vec::new();
    let mut depth = 0_usize;
    while !lexer.rest.is_empty() {
        let start = text.len() - lexer.rest.len();
        let token = lexer.next().map_err(|problem| syntax_error(text, start, &problem))?;
        let Some(token) = token else { continue };
        match token {
            Token::Symbol("(" | "[" | "{") => depth += 1,
            Token::Symbol(")" | "]" | "}") => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(syntax_error(text, start, &format!("nesting is limited to {DEPTH_MAX}")));
        }
        if let Token::Word(name) | Token::Quoted(name) = &token {
            check_limit("bytes in a name", name.len(), NAME_BYTES_MAX)?;
        }
        lexemes.push(Lexeme { token, span: start..text.len() - lexer.rest.len() });
        check_limit("tokens in a statement", lexemes.len(), TOKENS_MAX)?;
    }
    Ok(lexemes)
}

/// Lines count from 1 and columns from 0, as in Cassandra.
pub(super) fn syntax_error(text: &str, offset: usize, problem: &str) -> Error {
    let before = &text[..offset];
    Error::Syntax {
        line: before.matches('\n').count() + 1,
        column: before.chars().rev().take_while(|it| *it != '\n').count(),
        problem: problem.to_owned(),
    }
}

struct Lexer<'a> {
    rest: &'a str,
}

impl<'a> Lexer<'a> {
    /// Returns `None` for white space or a comment.
    fn next(&mut self) -> Result<Option<Token>, String> {
        match self.rest.as_bytes() {
            [first, ..] if first.is_ascii_whitespace() => self.rest = self.rest.trim_ascii_start(),
            [b'-', b'-', ..] | [b'/', b'/', ..] => {
                self.take_while(|it| it != '\n' && it != '\r');
            }
            [b'/', b'*', ..] => {
                self.enclosed("*/").ok_or("the comment has no end")?;
            }
            _ => return self.token().map(Some),
        }
        Ok(None)
    }

    fn token(&mut self) -> Result<Token, String> {
        // A UUID may begin like a name or a number.
        if let Some(uuid) = self.rest.get(..UUID_BYTES).and_then(Uuid::parse) {
            self.take(UUID_BYTES);
            return Ok(Token::Literal(Literal::Uuid(uuid)));
        }
        let literal = match self.rest.as_bytes() {
            [b'\'', ..] => Literal::Text(self.quoted("'").ok_or("the string has no end")?),
            [b'$', b'$', ..] => {
                Literal::Text(self.enclosed("$$").ok_or("the string has no end")?.to_owned())
            }
            [b'0', b'x' | b'X', ..] => {
                Literal::Blob(self.blob().ok_or("a blob has two hex digits for each byte")?)
            }
            [b'0'..=b'9', ..] | [b'-', b'0'..=b'9', ..] => Literal::Number(self.number()),
            [b'"', ..] => {
                let name = self.quoted("\"").filter(|name| !name.is_empty());
                return Ok(Token::Quoted(name.ok_or("the name is empty, or has no end")?));
            }
            [first, ..] if first.is_ascii_alphabetic() => {
                let word = self.take_while(|it| it.is_ascii_alphanumeric() || it == '_');
                return Ok(Token::Word(word.to_ascii_lowercase()));
            }
            _ => {
                let symbol = SYMBOLS.split(' ').find(|symbol| self.rest.starts_with(symbol));
                let code = self.rest.chars().next().map_or(0, u32::from);
                let symbol = symbol.ok_or_else(|| format!("unexpected character U+{code:04X}"))?;
                self.take(symbol.len());
                return Ok(Token::Symbol(symbol));
            }
        };
        Ok(Token::Literal(literal))
    }

    /// A doubled quote stands for one.
    fn quoted(&mut self, quote: &str) -> Option<String> {
        let mut text = self.enclosed(quote)?.to_owned();
        while self.rest.starts_with(quote) {
            text += quote;
            text += self.enclosed(quote)?;
        }
        Some(text)
    }

    /// Returns the text up to `closing`, after an opening mark of the same length.
    fn enclosed(&mut self, closing: &str) -> Option<&'a str> {
        let (inside, rest) = self.rest[closing.len()..].split_once(closing)?;
        self.rest = rest;
        Some(inside)
    }

    fn blob(&mut self) -> Option<Vec<u8>> {
        self.take("0x".len());
        let digits = self.take_while(|it| it.is_ascii_hexdigit());
        let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        (0..digits.len()).step_by(2).map(byte).collect()
    }

    fn number(&mut self) -> String {
        let start = self.rest;
        self.skip_digits_after(1);
        if self.rest.starts_with('.') {
            self.skip_digits_after(1);
        }
        if let [b'e' | b'E', b'0'..=b'9' | b'+' | b'-', ..] = self.rest.as_bytes() {
            self.skip_digits_after(2);
        }
        start[..start.len() - self.rest.len()].to_owned()
    }

    fn skip_digits_after(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start_matches(|it: char| it.is_ascii_digit());
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|it| !belongs(it)).unwrap_or(self.rest.len()))
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }
}

/// Longest first.
const SYMBOLS: &str = "<= >= != ( ) [ ] { } , ; . : ? = < > + - * / %";
const UUID_BYTES: usize = 36;
const DEPTH_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 255;

/// Each one takes about 100 bytes of memory.
const TOKENS_MAX: usize = 100_000;
