//! The classes of keywords in PostgreSQL 15, as its function `pg_get_keywords` lists them.

use std::collections::BTreeSet;
use std::sync::OnceLock;

pub(super) struct Keywords {
    text: &'static str,
    words: OnceLock<BTreeSet<&'static str>>,
}

impl Keywords {
    const fn new(text: &'static str) -> Self {
        Self { text, words: OnceLock::new() }
    }

    pub(super) fn contains(&self, word: &str) -> bool {
        self.words.get_or_init(|| self.text.split(' ').collect()).contains(word)
    }
}

/// Words that name a table or a column only in quotes.
pub(super) static RESERVED: Keywords = Keywords::new(
    "all analyse analyze and any array as asc asymmetric authorization binary both case cast \
     check collate collation column concurrently constraint create cross current_catalog \
     current_date current_role current_schema current_time current_timestamp current_user \
     default deferrable desc distinct do else end except false fetch for foreign freeze from \
     full grant group having ilike in initially inner intersect into is isnull join lateral \
     leading left like limit localtime localtimestamp natural not notnull null offset on only \
     or order outer overlaps placing primary references returning right select session_user \
     similar some symmetric table tablesample then to trailing true union unique user using \
     variadic verbose when where window with",
);

/// Words that name a column of a result only after `AS`.
pub(super) static NEED_AS: Keywords = Keywords::new(
    "array as char character create day except fetch filter for from grant group having hour \
     intersect into isnull limit minute month notnull offset on order over overlaps precision \
     returning second to union varying where window with within without year",
);

/// Words that begin statements which the server lacks, or has only in part.
pub(super) static OTHER_STATEMENTS: Keywords = Keywords::new(
    "alter call checkpoint close cluster comment create declare discard do drop execute fetch \
     grant import listen load lock merge move notify prepare reassign refresh reindex revoke \
     security table unlisten values with",
);

/// Reserved words that begin expressions which the server lacks.
pub(super) static OTHER_EXPRESSIONS: Keywords = Keywords::new(
    "all any array case collation current_catalog current_role current_schema \
     current_time current_user session_user some unique user variadic",
);
