//! Laws for arbitrary records and messages.

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_core::{BytesMut, Storage as _, Wire as _};
use quorate_replication::primary::{Answer, Entry, Index, Message, Position, Record};
use quorate_replication::{Copies, NodeId, Protocol as _};
use quorate_sim::{Disk, ready};

use crate::conformance::story_with_every_message;
use crate::log_store::{Writer, entries, position};

/// A log as a plain list.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    boundary: Position,
    entries: Vec<Entry>,
}

impl Model {
    fn of(writer: &Writer) -> Self {
        let boundary = writer.store.replay().find_map(|record| match record {
            Ok(Record::Reset { boundary }) => Some(boundary),
            _ => None,
        });
        let answer = writer.store.read(writer.store.range(), usize::MAX);
        let Ok(Answer::Entries(entries)) = answer else { panic!("{answer:?}") };
        Self { boundary: boundary.unwrap(), entries: entries.to_vec() }
    }

    /// Makes a change, and returns its record.
    fn change(&mut self, kind: u8, number: u16) -> Record {
        let count = usize::from(number) % (self.entries.len() + 1);
        let chosen = self.entries[..count].last().map_or(self.boundary, Entry::position);
        match kind {
            0 => {
                self.entries.truncate(count);
                Record::Cut { last: chosen.index }
            }
            1 => {
                self.entries.drain(..count);
                self.boundary = chosen;
                Record::Compact { first: chosen.index.next() }
            }
            2 => {
                self.entries.clear();
                self.boundary = position(u64::from(number % 20), u64::from(number % 3));
                Record::Reset { boundary: self.boundary }
            }
            _ => {
                let last = self.entries.last().map_or(self.boundary, Entry::position);
                let Index(first) = last.index.next();
                let indexes = first..first + 1 + u64::from(number % 3);
                let record =
                    entries(indexes, last.generation.0 + u64::from(kind % 2), number.into());
                if let Record::Entries(entries) = &record {
                    self.entries.extend_from_slice(entries);
                }
                record
            }
        }
    }

    /// A compaction may remove the front before earlier records are durable.
    fn ends_like(&self, other: &Self) -> bool {
        let skipped = other.entries.len().saturating_sub(self.entries.len());
        let boundary = other.entries[..skipped].last().map_or(other.boundary, Entry::position);
        self.boundary == boundary && self.entries == other.entries[skipped..]
    }
}

proptest! {
    #[test]
    fn a_store_has_its_synced_records_and_a_prefix_of_the_others(
        rounds in vec((vec((0..8_u8, 0..3000_u16), 1..6), 0..20_u64, any::<u64>()), 1..12),
    ) {
        let disk = Disk::new();
        let mut writer = Writer::open(&disk);
        for (changes, power, entropy) in rounds {
            let mut model = Model::of(&writer);
            let mut possible = vec![model.clone()];
            for (kind, number) in changes {
                writer.append(model.change(kind, number));
                possible.push(model.clone());
            }
            let crashes = entropy % 2 == 0;
            if crashes {
                disk.cut_power_after(power);
            }
            let is_synced = ready(writer.store.sync()).is_ok();
            if crashes {
                disk.crash(entropy);
                drop(writer);
                writer = Writer::open(&disk);
            }
            let found = Model::of(&writer);
            if is_synced || !crashes {
                prop_assert_eq!(found, model);
            } else {
                prop_assert!(possible.iter().any(|it| found.ends_like(it)), "{found:?}");
            }
        }
    }

    #[test]
    fn repeats_of_old_messages_harm_no_log(choices in vec(any::<prop::sample::Index>(), 1..200)) {
        let mut cluster = story_with_every_message();
        let expected = cluster.log(1) + " last";
        for choice in choices {
            cluster.inject(choice.get(&cluster.sent).clone());
        }
        cluster.run(3);
        let index = cluster.append(1, "last", Copies::All);
        prop_assert_eq!(cluster.outcome(1, index), Some(Ok(2)));
        prop_assert_eq!(cluster.log(1), expected);
    }

    #[test]
    fn changed_messages_cause_no_panic(
        changes in vec((any::<[prop::sample::Index; 2]>(), 0..6_u8), 1..300),
    ) {
        let mut cluster = story_with_every_message();
        // Two replicas with forged logs may repair each other without end.
        cluster.isolate(1);
        for ([choice, offset], byte) in changes {
            let sent = choice.get(&cluster.sent).clone();
            let mut bytes = BytesMut::new();
            sent.message.encode(&mut bytes);
            bytes[2] = u8::try_from(cluster.roles.generation.0).unwrap();
            *offset.get_mut(&mut bytes) = byte;
            if let Ok(message) = Message::decode(&mut bytes.freeze()) {
                let to = 1 + u64::from(byte % 2);
                cluster.command(to, |it, now| it.handle_message(now, NodeId(3 - to), message));
                let status = cluster.status(to);
                prop_assert!(status.commit_index <= status.last.index, "{status}");
            }
        }
    }
}
