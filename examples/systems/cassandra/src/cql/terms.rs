//! Reads values and the relations of `WHERE`.

use super::lexer::Token;
use super::parser::Parser;
use super::{
    Brackets, Choices, Condition, Function, Literal, Operator, Relation, Term, TokenBound,
};
use crate::error::{Result, unsupported};

impl Parser<'_> {
    pub(super) fn relations(&mut self) -> Result<Vec<Relation>> {
        self.require("where")?;
        self.separated("and", Self::relation)
    }

    pub(super) fn condition(&mut self) -> Result<Condition> {
        if self.accept("=") {
            Ok(Condition::Among(Choices::Listed(vec![self.term()?])))
        } else if self.accept("in") {
            self.choices().map(Condition::Among)
        } else {
            Ok(Condition::Compare(self.operator()?, self.term()?))
        }
    }

    pub(super) fn token_bound(&mut self) -> Result<TokenBound> {
        self.require("token").map_err(|_| unsupported(MIXED_TOKENS))?;
        let columns = self.list(Self::identifier)?;
        self.refuse(&["="], "token() with =")?;
        let operator = self.operator()?;
        let term =
            if self.accept("token") { Term::Token(self.list(Self::term)?) } else { self.term()? };
        Ok(TokenBound { columns, operator, term })
    }

    pub(super) fn column(&mut self) -> Result<String> {
        let column = self.identifier()?;
        self.refuse(&["."], "user-defined types")?;
        Ok(column)
    }

    /// Reads `[term]`, if it comes next.
    pub(super) fn subscript(&mut self) -> Result<Option<Term>> {
        if !self.accept("[") {
            return Ok(None);
        }
        if self.is_at(0, ".") || self.is_at(1, ".") {
            return Err(unsupported("slices of collections"));
        }
        let key = self.term()?;
        self.require("]")?;
        Ok(Some(key))
    }

    pub(super) fn term(&mut self) -> Result<Term> {
        let term = self.simple_term()?;
        self.refuse_arithmetic()?;
        Ok(term)
    }

    /// Reads a term that an operator may follow.
    pub(super) fn simple_term(&mut self) -> Result<Term> {
        self.refuse(&["("], "tuples and casts")?;
        self.refuse(&["token ("], "token() of values outside a token range")?;
        if self.accept("null") {
            Ok(Term::Null)
        } else if self.is_at(0, "?") || self.is_at(0, ":") {
            self.marker()
        } else if self.accept("[") {
            self.collection(Brackets::List, "]")
        } else if self.accept("{") {
            self.collection(Brackets::Set, "}")
        } else if self.is_at(0, "mintimeuuid (") || self.is_at(0, "maxtimeuuid (") {
            self.time_bound()
        } else if self.is_at_call() {
            self.function().map(Term::Call)
        } else {
            self.literal().map(Term::Literal)
        }
    }

    pub(super) fn refuse_arithmetic(&self) -> Result<()> {
        self.refuse(&["+", "-", "*", "/", "%"], "arithmetic")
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

    fn relation(&mut self) -> Result<Relation> {
        self.refuse(&["token ("], MIXED_TOKENS)?;
        self.refuse(&["("], "relations in parentheses or of several columns")?;
        let column = self.column()?;
        self.refuse_arithmetic()?;
        self.refuse(&["contains", "["], "filtering by the elements of a collection")?;
        self.refuse(&["like", "!=", "is"], "filtering with LIKE, != or IS")?;
        Ok(Relation { column, condition: self.condition()? })
    }

    fn collection(&mut self, mut brackets: Brackets, closing: &str) -> Result<Term> {
        let mut items = Vec::new();
        let mut has_more = !self.is_at(0, closing);
        while has_more {
            items.push(self.term()?);
            if brackets == Brackets::Set && items.len() == 1 && self.is_at(0, ":") {
                brackets = Brackets::Map;
            }
            if brackets == Brackets::Map {
                self.require(":")?;
                items.push(self.term()?);
            }
            has_more = self.accept(",");
        }
        self.require(closing)?;
        Ok(Term::Collection { brackets, items })
    }

    fn time_bound(&mut self) -> Result<Term> {
        let is_max = self.identifier()? == "maxtimeuuid";
        self.require("(")?;
        let time = self.term()?.into();
        self.require(")")?;
        Ok(Term::TimeBound { is_max, time })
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
