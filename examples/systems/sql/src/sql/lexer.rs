//! Splits a query into tokens, by the rules in section 4.1 of PostgreSQL's manual.

use std::sync::Arc;

use crate::error::{Code, Error, Result};
use crate::value::utf8;

#[derive(Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// A keyword, or a name without quotes, in lower case.
    Word(String),
    QuotedName(String),
    String(Arc<str>),
    Number(&'a str),
    Parameter(u32),
    /// An operator or a punctuation mark.
    Symbol(&'a str),
    End,
}

/// A token, with its offsets in the query.
#[derive(Debug)]
pub(super) struct Lexeme<'a> {
    pub(super) token: Token<'a>,
    pub(super) start: usize,
    pub(super) end: usize,
}

/// Returns the tokens of `text`. The last one is [`Token::End`].
pub(super) fn split(text: &str) -> Result<Vec<Lexeme<'_>>> {
    let mut lexer = Lexer { rest: text };
    let mut lexemes = Vec::new();
    loop {
        lexer.skip_blanks()?;
        let start = text.len() - lexer.rest.len();
        let token = lexer.token()?;
        let is_last = token == Token::End;
        lexemes.push(Lexeme { token, start, end: text.len() - lexer.rest.len() });
        if is_last {
            return Ok(lexemes);
        }
        if lexemes.len() > TOKENS_MAX {
            let message = format!("a query has more than {TOKENS_MAX} tokens: split it");
            return Err(Code::LimitExceeded.error(message));
        }
    }
}

struct Lexer<'a> {
    rest: &'a str,
}

impl<'a> Lexer<'a> {
    fn token(&mut self) -> Result<Token<'a>> {
        match self.rest.as_bytes() {
            [] => Ok(Token::End),
            [b'\'', ..] => self.string(false),
            [b'e' | b'E', b'\'', ..] => {
                self.take(1);
                self.string(true)
            }
            [b'b' | b'B' | b'x' | b'X', b'\'', ..] => Err(Error::unsupported("bit strings")),
            [b'n' | b'N', b'\'', ..] => Err(Error::unsupported("national strings")),
            [b'u' | b'U', b'&', b'\'' | b'"', ..] => Err(Error::unsupported("U& quotes")),
            [b'"', ..] => self.quoted_name(),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(),
            [b'$', b'0'..=b'9', ..] => self.parameter(),
            [b'$', ..] => self.dollar_string(),
            [b':', b':', ..] => Ok(Token::Symbol(self.take(2))),
            [first, ..] if begins_name(*first) => {
                let word = self.take_while(|it| continues_name(it) || it == b'$');
                Ok(Token::Word(truncated(word).to_ascii_lowercase()))
            }
            [first, ..] if OPERATOR_BYTES.contains(first) => Ok(self.operator()),
            _ => Ok(Token::Symbol(self.take(1))),
        }
    }

    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            self.skip_spaces_and_line_comments();
            if !self.eat("/*") {
                return Ok(());
            }
            let mut depth = 1_usize;
            while depth > 0 {
                self.take_while(|it| it != b'/' && it != b'*');
                if self.eat("/*") {
                    depth += 1;
                } else if self.eat("*/") {
                    depth -= 1;
                } else if self.rest.is_empty() {
                    return Err(Code::Syntax.error("unterminated /* comment"));
                } else {
                    self.take(1);
                }
            }
        }
    }

    /// Returns whether a line has ended.
    fn skip_spaces_and_line_comments(&mut self) -> bool {
        let mut has_newline = false;
        loop {
            has_newline |= self.take_while(|it| it.is_ascii_whitespace()).contains(['\n', '\r']);
            if !self.eat("--") {
                return has_newline;
            }
            self.take_while(|it| it != b'\n' && it != b'\r');
        }
    }

    fn string(&mut self, has_escapes: bool) -> Result<Token<'a>> {
        self.take(1);
        let mut bytes = Vec::new();
        loop {
            let plain = self.take_while(|it| it != b'\'' && !(has_escapes && it == b'\\'));
            bytes.extend(plain.as_bytes());
            if self.eat("''") {
                bytes.push(b'\'');
            } else if self.eat("\\") {
                self.escape(&mut bytes)?;
            } else if self.eat("'") {
                // A string continues in a later line.
                let mut ahead = Lexer { rest: self.rest };
                if !(ahead.skip_spaces_and_line_comments() && ahead.eat("'")) {
                    return Ok(Token::String(utf8(&bytes)?.into()));
                }
                self.rest = ahead.rest;
            } else {
                return Err(Code::Syntax.error("unterminated quoted string"));
            }
        }
    }

    fn escape(&mut self, bytes: &mut Vec<u8>) -> Result<()> {
        match self.rest.as_bytes() {
            [b'u' | b'U', ..] => return Err(Error::unsupported("Unicode escapes")),
            [b'v', ..] => {}
            rest => {
                if let Some(escape) = Escape::read(rest) {
                    bytes.push(escape.byte);
                    self.take(escape.length);
                }
            }
        }
        Ok(())
    }

    fn quoted_name(&mut self) -> Result<Token<'a>> {
        self.take(1);
        let mut name = String::new();
        loop {
            name += self.take_while(|it| it != b'"');
            if self.eat("\"\"") {
                name.push('"');
            } else if !self.eat("\"") {
                return Err(Code::Syntax.error("unterminated quoted identifier"));
            } else if name.is_empty() {
                return Err(Code::Syntax.error("zero-length delimited identifier"));
            } else {
                return Ok(Token::QuotedName(truncated(&name).to_owned()));
            }
        }
    }

    fn dollar_string(&mut self) -> Result<Token<'a>> {
        let tag_length = self.rest.bytes().skip(1).take_while(|it| continues_name(*it)).count();
        if !self.rest[1 + tag_length..].starts_with('$') {
            return Ok(Token::Symbol(self.take(1)));
        }
        let delimiter = self.take(tag_length + 2);
        let Some((text, rest)) = self.rest.split_once(delimiter) else {
            return Err(Code::Syntax.error("unterminated dollar-quoted string"));
        };
        self.rest = rest;
        Ok(Token::String(text.into()))
    }

    fn number(&mut self) -> Result<Token<'a>> {
        let start = self.rest;
        self.take_while(|it| it.is_ascii_digit());
        if self.eat(".") {
            self.take_while(|it| it.is_ascii_digit());
        }
        if let [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] =
            self.rest.as_bytes()
        {
            self.take(2);
            self.take_while(|it| it.is_ascii_digit());
        }
        self.refuse_junk()?;
        Ok(Token::Number(&start[..start.len() - self.rest.len()]))
    }

    fn parameter(&mut self) -> Result<Token<'a>> {
        self.take(1);
        let number = self.take_while(|it| it.is_ascii_digit()).parse().unwrap_or(u32::MAX);
        self.refuse_junk()?;
        Ok(Token::Parameter(number))
    }

    fn refuse_junk(&self) -> Result<()> {
        if self.rest.bytes().next().is_some_and(begins_name) {
            return Err(Code::Syntax.error("trailing junk after numeric literal"));
        }
        Ok(())
    }

    fn operator(&mut self) -> Token<'a> {
        let bytes = self.rest.bytes().take(NAME_BYTES_MAX);
        let mut symbol = &self.rest[..bytes.take_while(|it| OPERATOR_BYTES.contains(it)).count()];
        for comment in ["--", "/*"] {
            symbol = symbol.split_once(comment).map_or(symbol, |(before, _)| before);
        }
        // `a<-1` has two operators, but `a%-1` has one.
        if symbol.bytes().all(|it| b"+-*/<>=".contains(&it)) {
            symbol = symbol.trim_end_matches(['+', '-']);
        }
        Token::Symbol(self.take(symbol.len().max(1)))
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    /// `accepts` must treat all bytes above ASCII alike, so that no character is cut.
    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a str {
        self.take(self.rest.bytes().take_while(|it| accepts(*it)).count())
    }
}

/// The meaning of the ASCII characters after a backslash, in a string or in the data of `COPY`.
pub(crate) struct Escape {
    pub(crate) byte: u8,
    /// The number of bytes after the backslash.
    pub(crate) length: usize,
}

impl Escape {
    pub(crate) fn read(input: &[u8]) -> Option<Self> {
        let byte = match input {
            [b'0'..=b'7', ..] => return Some(Self::number(input, 8, 3)),
            [b'x', digit, ..] if digit.is_ascii_hexdigit() => {
                let number = Self::number(&input[1..], 16, 2);
                return Some(Self { length: number.length + 1, ..number });
            }
            [b'b', ..] => 0x08,
            [b'f', ..] => 0x0c,
            [b'n', ..] => b'\n',
            [b'r', ..] => b'\r',
            [b't', ..] => b'\t',
            [b'v', ..] => 0x0b,
            [other, ..] if other.is_ascii() => *other,
            _ => return None,
        };
        Some(Self { byte, length: 1 })
    }

    fn number(input: &[u8], radix: u32, max_digits: usize) -> Self {
        let digits = input.iter().take(max_digits).map_while(|it| char::from(*it).to_digit(radix));
        let length = digits.clone().count();
        let number = digits.fold(0, |number, digit| number * radix + digit);
        Self { byte: number.to_le_bytes()[0], length }
    }
}

const fn begins_name(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || !byte.is_ascii()
}

const fn continues_name(byte: u8) -> bool {
    begins_name(byte) || byte.is_ascii_digit()
}

pub(crate) fn truncated(name: &str) -> &str {
    (0..=NAME_BYTES_MAX).rev().find_map(|end| name.get(..end)).unwrap_or_default()
}

pub(super) const OPERATOR_BYTES: &[u8] = b"+-*/<>=~!@#%^&|`?";

/// PostgreSQL cuts longer names.
const NAME_BYTES_MAX: usize = 63;

/// Bounds the memory of a statement and its plan, and the time for which they block a thread.
const TOKENS_MAX: usize = 500_000;
