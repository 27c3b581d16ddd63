//! Recognizes the queries that clients send to `pg_catalog`.
//!
//! These queries need outer joins, subqueries, unions and arrays, but there are few of them. Each
//! is recognized by its outline and its number of columns, and is then answered from the stored
//! definitions. Any other query of the catalog is refused.

use std::collections::BTreeMap;

use super::lexer::{self, Token};
use super::parser::Parser;

#[derive(Debug)]
pub(crate) struct CatalogQuery {
    pub(crate) question: Question,
    /// The number of columns.
    pub(crate) width: usize,
    /// The values that stood at each parameter of the outline.
    pub(crate) arguments: BTreeMap<u32, Vec<Argument>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Question {
    /// `\l`.
    Databases,
    /// `\d`, `\dt`, `\di` and `\ds`.
    Relations,
    /// The first step of `\d name`. The following ones ask for one table, by its id.
    Lookup,
    Flags,
    Columns,
    Indexes,
    ForeignKeys,
    Children,
    /// Asks for objects that no statement can create, such as triggers.
    Absent,
    /// `SQLAlchemy` asks which of its tables exist.
    Existence,
    /// psycopg asks for a type.
    Type,
}

#[derive(Debug)]
pub(crate) enum Argument {
    Text(String),
    /// Counted from 1.
    Parameter(u16),
}

impl CatalogQuery {
    /// The ids, the names or the pattern that the query asks for.
    pub(crate) const SUBJECT: u32 = 1;
    /// Letters for the kinds of relations.
    pub(crate) const KINDS: u32 = 2;
    pub(crate) const SCHEMA_PATTERN: u32 = 3;
    pub(crate) const EXCLUDED_SCHEMA: u32 = 4;

    pub(crate) fn parameter_count(&self) -> usize {
        let number = |argument: &Argument| match argument {
            Argument::Parameter(number) => usize::from(*number),
            Argument::Text(_) => 0,
        };
        self.arguments.values().flatten().map(number).max().unwrap_or(0)
    }
}

impl Parser<'_> {
    /// Reads the next statement, if it is a known query of the catalog.
    pub(super) fn catalog_query(&mut self) -> Option<CatalogQuery> {
        let mut tokens = Vec::new();
        while !self.is_at_end() {
            if !self.eat("pg_catalog .") {
                tokens.push(self.next);
                self.next += 1;
            }
        }
        let tokens: Vec<&Token<'_>> =
            tokens.into_iter().map(|index| self.token_at(index)).collect();

        let width = count_columns(&tokens);
        let mut outlines = OUTLINES.iter().filter(|(_, columns, _)| *columns == width);
        outlines.find_map(|(question, _, outline)| {
            Some(CatalogQuery { question: *question, width, arguments: fit(outline, &tokens)? })
        })
    }
}

type Arguments = BTreeMap<u32, Vec<Argument>>;

fn count_columns(tokens: &[&Token<'_>]) -> usize {
    let mut depth = 0_usize;
    let mut columns = 1;
    for token in tokens {
        match token {
            Token::Symbol("(") => depth += 1,
            Token::Symbol(")") => depth = depth.saturating_sub(1),
            Token::Symbol(",") if depth == 0 => columns += 1,
            Token::Word(word) if depth == 0 && word == "from" => break,
            _ => {}
        }
    }
    columns
}

/// In an outline, `...` stands for any tokens, braces surround an optional part, and a parameter
/// stands for a list of strings or parameters.
fn fit(outline: &str, tokens: &[&Token<'_>]) -> Option<Arguments> {
    let lex = |text| {
        let lexemes = lexer::split(text).expect("outlines are valid");
        lexemes.into_iter().map(|it| it.token).filter(|it| *it != Token::End).collect::<Vec<_>>()
    };
    let (head, tail) = outline.split_once("...").unwrap_or((outline, ""));
    let mut arguments = Arguments::new();
    let rest = strip(&lex(head), tokens, &mut arguments)?;
    if tail.is_empty() {
        return rest.is_empty().then_some(arguments);
    }

    let tail = lex(tail);
    (0..rest.len().min(GAP_TOKENS_MAX)).find_map(|gap| {
        let mut arguments = Arguments::new();
        strip(&tail, &rest[gap..], &mut arguments)?.is_empty().then_some(arguments)
    })
}

type Tokens<'a> = &'a [&'a Token<'a>];

/// Returns the tokens after those that fit `outline`.
fn strip<'a>(
    mut outline: &[Token<'_>],
    mut tokens: Tokens<'a>,
    arguments: &mut Arguments,
) -> Option<Tokens<'a>> {
    while let Some(expected) = outline.split_off_first() {
        match expected {
            Token::Symbol("{") => {
                let end = outline.iter().position(|token| *token == Token::Symbol("}"))?;
                let mut found = Arguments::new();
                if let Some(rest) = strip(&outline[..end], tokens, &mut found) {
                    tokens = rest;
                    arguments.append(&mut found);
                }
                outline = &outline[end + 1..];
            }
            Token::Parameter(number) => {
                arguments.insert(*number, take_list(&mut tokens)?);
            }
            _ if *tokens.split_off_first()? == expected => {}
            _ => return None,
        }
    }
    Some(tokens)
}

fn take_list(tokens: &mut Tokens<'_>) -> Option<Vec<Argument>> {
    let mut list = Vec::new();
    loop {
        list.push(match tokens.split_off_first()? {
            Token::String(text) => Argument::Text(text.to_string()),
            Token::Parameter(number @ 1..) => Argument::Parameter((*number).try_into().ok()?),
            _ => return None,
        });
        if matches!(tokens, [Token::Symbol("::"), Token::Word(name), ..] if name == "varchar") {
            *tokens = &tokens[2..];
        }
        let [Token::Symbol(","), rest @ ..] = *tokens else { return Some(list) };
        *tokens = rest;
    }
}

const RELATIONS: &str = "select n.nspname as \"Schema\", c.relname as \"Name\", case c.relkind ...
    where c.relkind in ($2)
    {and n.nspname <> 'pg_catalog' and n.nspname !~ '^pg_toast'
        and n.nspname <> 'information_schema'}
    {and c.relname operator(~) $1 collate default} {and n.nspname operator(~) $3 collate default}
    {and pg_table_is_visible(c.oid)} order by 1, 2";

const OUTLINES: [(Question, usize, &str); 17] = [
    (Question::Databases, 8, "select d.datname as \"Name\", ... from pg_database d order by 1"),
    (Question::Relations, 4, RELATIONS),
    (Question::Relations, 5, RELATIONS),
    (
        Question::Lookup,
        3,
        "select c.oid, n.nspname, c.relname from pg_class c ...
        where c.relname operator(~) $1 collate default
        {and n.nspname operator(~) $3 collate default} {and pg_table_is_visible(c.oid)}
        order by 2, 3",
    ),
    (Question::Flags, 15, "select c.relchecks, c.relkind, c.relhasindex, ... where c.oid = $1"),
    (
        Question::Columns,
        7,
        "select a.attname, format_type(a.atttypid, a.atttypmod), ... a.attgenerated
        from pg_attribute a where a.attrelid = $1 and a.attnum > 0 and not a.attisdropped
        order by a.attnum",
    ),
    (
        Question::Indexes,
        12,
        "select c2.relname, i.indisprimary, ... where c.oid = $1 and c.oid = i.indrelid
        and i.indexrelid = c2.oid order by i.indisprimary desc, c2.relname",
    ),
    (
        Question::ForeignKeys,
        4,
        "select true as sametable, conname, ... where r.conrelid = $1 and r.contype = 'f'
        and conparentid = 0 order by conname",
    ),
    (
        Question::Children,
        3,
        "select conname, conrelid::regclass as ontable, ... values ($1::regclass))
        and contype = 'f' and conparentid = 0 order by conname",
    ),
    (
        Question::Absent,
        6,
        "select pol.polname, ... from pg_policy pol where pol.polrelid = $1 order by 1",
    ),
    (
        Question::Absent,
        9,
        "select oid, stxrelid::regclass, ... where stxrelid = $1 order by nsp, stxname",
    ),
    (Question::Absent, 3, "select pubname, null, null from pg_publication p ... order by 1"),
    (Question::Absent, 5, "select t.tgname, pg_get_triggerdef(t.oid, true), ... order by 1"),
    (
        Question::Absent,
        1,
        "select c.oid::regclass from pg_class c, pg_inherits i ... order by inhseqno",
    ),
    (
        Question::Absent,
        4,
        "select c.oid::regclass, c.relkind, inhdetachpending, ... ::regclass::text",
    ),
    (
        Question::Existence,
        1,
        "select pg_class.relname from pg_class
        join pg_namespace on pg_namespace.oid = pg_class.relnamespace
        where pg_class.relname {in ($1)} {= $1} and pg_class.relkind = any (array[$2])
        and pg_table_is_visible(pg_class.oid) and pg_namespace.nspname != $4",
    ),
    (
        Question::Type,
        5,
        "select typname as name, oid, typarray as array_oid, ...
        from pg_type t where t.oid = to_regtype($1) order by t.oid",
    ),
];

/// Bounds the work for a long statement that only begins like a known one.
const GAP_TOKENS_MAX: usize = 300;
