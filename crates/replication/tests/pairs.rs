//! Entries with keys. An entry such as `a=1,b` sets `a` and deletes `b`.

use std::time::Duration;

use quorate_replication::primary::Entry;
use quorate_wal::maintenance::Keying;
use quorate_wal::{Compaction, Keyed};

pub(crate) struct Pairs;

impl Keying for Pairs {
    fn items(&mut self, record: &[u8], item: &mut dyn FnMut(Keyed<'_>)) {
        for pair in pairs(record) {
            item(match pair.split_once('=') {
                Some((key, _)) => Keyed::Value(key.as_bytes().into()),
                None => Keyed::Tombstone(pair.as_bytes().into()),
            });
        }
    }

    fn retain(&mut self, record: &[u8], kept: &[bool]) -> Vec<u8> {
        let rest = pairs(record).zip(kept).filter_map(|(pair, is_kept)| is_kept.then_some(pair));
        rest.collect::<Vec<_>>().join(",").into_bytes()
    }
}

pub(crate) fn without_delay() -> Compaction {
    Compaction { tombstone_age: Duration::ZERO, ..Compaction::default() }
}

pub(crate) fn listing(entries: &[Entry]) -> String {
    let show = |it: &Entry| format!("{}:{}", it.position(), String::from_utf8_lossy(&it.data));
    entries.iter().map(show).collect::<Vec<_>>().join(" ")
}

pub(crate) fn pairs(data: &[u8]) -> impl Iterator<Item = &str> {
    str::from_utf8(data).unwrap().split_terminator(',')
}
