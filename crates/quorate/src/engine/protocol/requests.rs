//! The answers to recent requests, so that a repeated request is not applied again.
//!
//! All nodes apply the same requests, and therefore have the same table. So its limits are
//! constants, or are changed by an entry. They hold for three groups of senders: the generations of
//! nodes, remote clients, and the clients of `write_once` in the logs of release 0.1. The first
//! idempotency key after an upgrade moves the last group to the table of `keys.rs`.
//!
//! | number of the request | effect |
//! |---|---|
//! | below the oldest open one that the sender has named | skipped, with an unknown outcome |
//! | in the table | not applied again; the stored answer counts |
//! | of a remote client, unless `floor <= stamp < index` | skipped, with an unknown outcome |
//! | any other | applied, and the answer is stored |
//!
//! The *floor* is the greatest index at which a forgotten remote client has written. A write is
//! applied at an index above its stamp, so the repeat of a forgotten write is below the floor.
//!
//! ```text
//! table      varint count | sender, .. | varint floor, if a sender has the group 2
//! sender     u8 group, 0 to 2 | u128 | varint oldest | varint last
//!            | varint last index, in the group 2 | varint count | request, ..
//! request    varint number | varint sequence | u8 0, or u8 1 and the answer as `Bytes`
//! ```

mod merging;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, Wire, varint};

use crate::engine::protocol::keys::{Claim, KeyTable};

/// Identifies a request.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Request {
    pub(crate) group: Group,
    /// The generation of a node, or the number of a client.
    pub(crate) sender: u128,
    pub(crate) number: u64,
}

/// A request, and what its sender has received so far.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Key {
    pub(crate) request: Request,
    /// The oldest request of this sender that is still open.
    pub(crate) oldest: u64,
}

/// The kinds of senders. Tables store their numbers.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Group {
    /// A generation of a node: the time from one start to the next.
    Node = 0,
    /// A client of `write_once` in release 0.1.
    Client = 1,
    /// A `Client` in another process.
    Remote = 2,
}

/// The state of a request in the table.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Known {
    /// Apply it, and then call [`Requests::store`].
    New,
    /// It was applied before, with this answer. `None` if the answer was dropped.
    Applied(Option<Bytes>),
    /// It is too old. It may have been applied.
    TooOld,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, sender, number } = self;
        let sender_kind = if *group == Group::Node { "generation" } else { "client" };
        write!(f, "request {number} of {sender_kind} {sender:x}")
    }
}

/// The deduplication table.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Requests {
    /// The number of clients that are remembered at least. Not 0. The header of a snapshot has it.
    pub(crate) max_clients: u32,
    senders: BTreeMap<(Group, u128), Sender>,
    /// How many senders each group has.
    counts: [usize; 3],
    /// The number of the stored requests of remote clients.
    remote_requests: usize,
    /// The greatest index at which a forgotten remote client has written.
    pub(crate) floor: Index,
    /// The size of all stored answers.
    answer_bytes: usize,
    /// The sequence number of the next request. Those with low numbers are dropped first.
    next_sequence: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Sender {
    /// The greatest [`Key::oldest`] of its requests.
    oldest: u64,
    /// The sequence number of its last request.
    last: u64,
    /// The entry of that request, if the sender is a remote client.
    last_index: Index,
    /// Its applied requests from `oldest` on, in ascending order.
    applied: VecDeque<Applied>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Applied {
    number: u64,
    /// The position among the requests of all senders.
    sequence: u64,
    answer: Option<Bytes>,
}

impl Default for Requests {
    fn default() -> Self {
        Self {
            max_clients: DEFAULT_MAX_CLIENTS,
            senders: BTreeMap::new(),
            counts: [0; 3],
            remote_requests: 0,
            floor: Index::ZERO,
            answer_bytes: 0,
            next_sequence: 0,
        }
    }
}

impl Requests {
    /// Returns what is known about the request `key`, and forgets the answers that its sender no
    /// longer needs.
    pub(crate) fn look_up(&mut self, key: Key) -> Known {
        let Request { group, sender, number } = key.request;
        if number < key.oldest {
            return Known::TooOld;
        }
        let Some(sender) = self.senders.get_mut(&(group, sender)) else {
            return Known::New;
        };
        // The sender has received the answers before `key.oldest`.
        if key.oldest > sender.oldest {
            sender.oldest = key.oldest;
            let kept = sender.applied.partition_point(|it| it.number < key.oldest);
            if group == Group::Remote {
                self.remote_requests -= kept;
            }
            let dropped = sender.applied.drain(..kept);
            self.answer_bytes -= dropped.map(|it| it.bytes()).sum::<usize>();
        }
        // The request is a late copy: its sender no longer waits for it, and its record is gone.
        if number < sender.oldest {
            return Known::TooOld;
        }
        match sender.find(number) {
            Ok(at) => Known::Applied(sender.applied[at].answer.clone()),
            Err(_) => Known::New,
        }
    }

    /// Like [`look_up`](Self::look_up), for the write of a remote client in the entry `index`.
    pub(crate) fn look_up_remote(&mut self, key: Key, stamp: Index, index: Index) -> Known {
        match self.look_up(key) {
            // The write may have been applied and forgotten, even if its sender has returned since.
            Known::New if stamp < self.floor => Known::TooOld,
            // No correct client has such a stamp. It would stay above the floor that it raises.
            Known::New if stamp >= index => Known::TooOld,
            known => known,
        }
    }

    /// Moves the clients of release 0.1 to `keys`, as if the entry `index` had their last requests.
    pub(crate) fn move_clients(&mut self, keys: &mut KeyTable, index: Index) {
        if self.counts[Group::Client as usize] == 0 {
            return;
        }
        for ((_, client), sender) in self.senders.range((Group::Client, 0)..(Group::Remote, 0)) {
            let claim = Claim { client: *client, number: sender.oldest, fingerprint: None };
            keys.insert(claim, sender.applied.back().and_then(|it| it.answer.as_deref()), index);
        }
        self.drop_before(Group::Client, u64::MAX);
    }

    /// Returns whether the stored table ends with the floor, which only remote clients raise.
    const fn stores_floor(&self) -> bool {
        self.counts[Group::Remote as usize] > 0
    }

    /// Returns the stored answer of `request`, if it was applied and its answer is kept.
    pub(crate) fn answer(&self, request: Request) -> Option<&Bytes> {
        let sender = self.senders.get(&(request.group, request.sender))?;
        let at = sender.find(request.number).ok()?;
        sender.applied[at].answer.as_ref()
    }

    /// Notes that the request `key`, which is [`Known::New`], was applied, with its answer.
    pub(crate) fn store(&mut self, key: Key, answer: Option<Bytes>) {
        self.insert(key, answer, Index::ZERO);
    }

    /// Like [`store`](Self::store), for the write of a remote client in the entry `index`.
    pub(crate) fn store_remote(&mut self, key: Key, answer: Option<Bytes>, index: Index) {
        self.remote_requests += 1;
        self.insert(key, answer, index);
        if self.remote_requests > REMOTE_REQUESTS_MAX {
            self.drop_senders(Group::Remote, self.remote_senders_within(REMOTE_REQUESTS_MAX / 2));
        }
    }

    fn insert(&mut self, key: Key, answer: Option<Bytes>, index: Index) {
        let Request { group, sender, number } = key.request;
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let sender = self.senders.entry((group, sender)).or_insert_with(|| {
            self.counts[group as usize] += 1;
            Sender::new(key.oldest)
        });
        sender.last = sequence;
        sender.last_index = index;
        let applied = Applied { number, sequence, answer };
        self.answer_bytes += applied.bytes();
        if let Err(at) = sender.find(number) {
            sender.applied.insert(at, applied);
        }
        // Dropping senders scans the table, so it waits until there are a quarter too many.
        let max_senders = self.max_senders(group);
        if self.counts[group as usize] > max_senders.saturating_add(max_senders / 4) {
            self.drop_senders(group, max_senders);
        }
        if self.answer_bytes > ANSWER_BYTES_MAX {
            self.drop_answers();
        }
    }

    /// Returns the number of senders that are remembered at least.
    const fn max_senders(&self, group: Group) -> usize {
        match group {
            Group::Node => GENERATIONS_MAX,
            Group::Client | Group::Remote => self.max_clients as usize,
        }
    }

    /// Returns how many of the newest remote clients have at most `requests` together, or 1.
    fn remote_senders_within(&self, requests: usize) -> usize {
        let remotes = self.senders.range((Group::Remote, 0)..);
        let mut senders: Vec<&Sender> = remotes.map(|(_, sender)| sender).collect();
        senders.sort_unstable_by_key(|sender| sender.last);
        let mut total = 0;
        for (count, sender) in senders.iter().rev().enumerate() {
            total += sender.applied.len();
            if total > requests {
                return count.max(1);
            }
        }
        senders.len()
    }

    /// Keeps the `kept` senders of `group` whose last request is the newest.
    fn drop_senders(&mut self, group: Group, kept: usize) {
        let mut sequences = Vec::new();
        for ((sender_group, _), sender) in &self.senders {
            if *sender_group == group {
                sequences.push(sender.last);
            }
        }
        sequences.sort_unstable();
        self.drop_before(group, sequences[sequences.len() - kept]);
    }

    /// Forgets the remote clients that have not written since `index`, if another one has.
    pub(crate) fn forget_idle(&mut self, index: Index) {
        let recent = self.senders.values().filter(|sender| sender.last_index >= index);
        if let Some(first_kept) = recent.map(|sender| sender.last).min() {
            self.drop_before(Group::Remote, first_kept);
        }
    }

    fn drop_before(&mut self, group: Group, first_kept: u64) {
        self.senders.retain(|(sender_group, _), sender| {
            if *sender_group != group || sender.last >= first_kept {
                return true;
            }
            self.answer_bytes -= sender.applied.iter().map(Applied::bytes).sum::<usize>();
            self.counts[group as usize] -= 1;
            if group == Group::Remote {
                self.remote_requests -= sender.applied.len();
                self.floor = self.floor.max(sender.last_index);
            }
            false
        });
    }

    /// Drops the oldest answers until half of the room is free. The numbers stay.
    fn drop_answers(&mut self) {
        let all = self.senders.values().flat_map(|sender| &sender.applied);
        let mut stored: Vec<_> =
            all.filter(|it| it.answer.is_some()).map(|it| (it.sequence, it.bytes())).collect();
        stored.sort_unstable();
        let mut first_kept = 0;
        for (sequence, bytes) in stored {
            if self.answer_bytes <= ANSWER_BYTES_MAX / 2 {
                break;
            }
            self.answer_bytes -= bytes;
            first_kept = sequence + 1;
        }
        let all = self.senders.values_mut().flat_map(|sender| &mut sender.applied);
        for applied in all.filter(|it| it.sequence < first_kept) {
            applied.answer = None;
        }
    }
}

impl Sender {
    fn new(oldest: u64) -> Self {
        // Most senders have one request at a time. An empty queue would grow to four places.
        Self { oldest, last: 0, last_index: Index::ZERO, applied: VecDeque::with_capacity(1) }
    }

    /// Returns the position of the request, or the one where it belongs.
    fn find(&self, number: u64) -> Result<usize, usize> {
        // Requests usually arrive in order.
        match self.applied.back() {
            Some(last) if last.number < number => Err(self.applied.len()),
            _ => self.applied.binary_search_by_key(&number, |it| it.number),
        }
    }
}

impl Applied {
    fn bytes(&self) -> usize {
        self.answer.as_ref().map_or(0, Bytes::len)
    }
}

/// The number of generations, of all nodes together, that are remembered at least.
const GENERATIONS_MAX: usize = 1024;

pub(crate) const DEFAULT_MAX_CLIENTS: u32 = 100_000;

/// Above it, the remote clients that have been idle longest are forgotten.
const REMOTE_REQUESTS_MAX: usize = 1 << 20;

/// Above it, the oldest answers are dropped.
const ANSWER_BYTES_MAX: usize = 16 << 20;

impl Wire for Requests {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.senders.len() as u64, out);
        for ((group, id), sender) in &self.senders {
            out.put_u8(*group as u8);
            out.put_u128_le(*id);
            varint::put(sender.oldest, out);
            varint::put(sender.last, out);
            if *group == Group::Remote {
                varint::put(sender.last_index.0, out);
            }
            varint::put(sender.applied.len() as u64, out);
            for Applied { number, sequence, answer } in &sender.applied {
                varint::put(*number, out);
                varint::put(*sequence, out);
                out.put_u8(answer.is_some().into());
                if let Some(answer) = answer {
                    answer.encode(out);
                }
            }
        }
        if self.stores_floor() {
            varint::put(self.floor.0, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut requests = Self::default();
        for _ in 0..varint::take_count("senders", 20, input)? {
            let group = match input.try_get_u8()? {
                0 => Group::Node,
                1 => Group::Client,
                2 => Group::Remote,
                found => return Err(DecodeError::UnknownKind { field: "group", found }),
            };
            let id = input.try_get_u128_le()?;
            let oldest = varint::take("oldest", input)?;
            let last = varint::take("last", input)?;
            let mut sender = Sender { last, ..Sender::new(oldest) };
            if group == Group::Remote {
                sender.last_index = Index(varint::take("last index", input)?);
            }
            for _ in 0..varint::take_count("requests", 3, input)? {
                let number = varint::take("number", input)?;
                let sequence = varint::take("sequence", input)?;
                let answer = match input.try_get_u8()? {
                    0 => None,
                    // A shared buffer would keep the whole snapshot in memory.
                    1 => Some(Bytes::copy_from_slice(&Bytes::decode(input)?)),
                    found => return Err(DecodeError::UnknownKind { field: "answer", found }),
                };
                let applied = Applied { number, sequence, answer };
                requests.answer_bytes += applied.bytes();
                requests.next_sequence = requests.next_sequence.max(sequence.saturating_add(1));
                sender.applied.push_back(applied);
            }
            if !sender.applied.iter().is_sorted_by(|one, next| one.number < next.number) {
                return Err(DecodeError::Mismatch { field: "order of the requests" });
            }
            requests.next_sequence = requests.next_sequence.max(last.saturating_add(1));
            requests.counts[group as usize] += 1;
            if group == Group::Remote {
                requests.remote_requests += sender.applied.len();
            }
            if requests.senders.insert((group, id), sender).is_some() {
                return Err(DecodeError::Mismatch { field: "uniqueness of the senders" });
            }
        }
        if requests.stores_floor() {
            requests.floor = Index(varint::take("floor", input)?);
        }
        Ok(requests)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn key(group: Group, sender: u128, number: u64, oldest: u64) -> Key {
        Key { request: Request { group, sender, number }, oldest }
    }

    /// Applies a request as a node does. Returns whether it was new.
    fn apply(requests: &mut Requests, key: Key, answer: &'static str) -> bool {
        let known = requests.look_up(key);
        if known == Known::New {
            requests.store(key, Some(answer.into()));
        }
        known == Known::New
    }

    /// Returns the table after a snapshot.
    fn restored(requests: &Requests) -> Requests {
        let mut bytes = BytesMut::new();
        requests.encode(&mut bytes);
        let mut bytes = bytes.freeze();
        let restored = Requests::decode(&mut bytes).expect("it was encoded");
        assert!(bytes.is_empty());
        restored
    }

    #[test]
    fn a_table_that_has_a_sender_twice_is_refused() {
        let mut requests = Requests::default();
        apply(&mut requests, key(Group::Node, 7, 1, 1), "yes");
        let mut once = BytesMut::new();
        requests.encode(&mut once);
        // The first byte is the number of senders.
        let mut twice = Bytes::from([&[2], &once[1..], &once[1..]].concat());
        let error = Requests::decode(&mut twice).err();
        assert_eq!(error, Some(DecodeError::Mismatch { field: "uniqueness of the senders" }));
    }

    #[test]
    fn a_request_is_applied_once() {
        let mut requests = Requests::default();
        // Requests of a node may be overtaken by later ones.
        for number in [1, 3, 2] {
            assert!(apply(&mut requests, key(Group::Node, 7, number, 1), "yes"));
        }
        let mut requests = restored(&requests);
        for number in 1..=3 {
            let known = requests.look_up(key(Group::Node, 7, number, 1));
            assert_eq!(known, Known::Applied(Some("yes".into())));
        }
        assert!(apply(&mut requests, key(Group::Client, 7, 1, 1), "a client is another sender"));
        // The sender no longer waits for 1 and 2, so their answers are gone.
        assert!(apply(&mut requests, key(Group::Node, 7, 4, 3), "yes"));
        let mut requests = restored(&requests);
        assert_eq!(requests.look_up(key(Group::Node, 7, 2, 1)), Known::TooOld);
        assert_eq!(requests.look_up(key(Group::Node, 7, 3, 1)), Known::Applied(Some("yes".into())));
    }

    #[test]
    fn the_clients_that_wrote_last_are_remembered() {
        let mut requests = Requests::default();
        apply(&mut requests, key(Group::Node, 1, 1, 1), "the first generation of a node");
        for client in 0..125_001 {
            assert!(apply(&mut requests, key(Group::Client, client, 1, 1), ""));
        }
        assert_eq!(requests.senders.len(), 100_001);
        assert_eq!(requests, restored(&requests));
        assert!(!apply(&mut requests, key(Group::Client, 25_001, 1, 1), ""));
        assert!(apply(&mut requests, key(Group::Client, 25_000, 1, 1), ""), "it is forgotten");
        assert!(!apply(&mut requests, key(Group::Node, 1, 1, 1), ""), "another group");
    }

    /// Applies the write of a remote client in the entry `index`. Returns whether it was new.
    fn apply_remote(requests: &mut Requests, key: Key, stamp: u64, index: u64) -> bool {
        let is_new = requests.look_up_remote(key, Index(stamp), Index(index)) == Known::New;
        if is_new {
            requests.store_remote(key, None, Index(index));
        }
        is_new
    }

    #[test]
    fn the_repeat_of_a_forgotten_remote_client_is_not_applied() {
        let remote = |client, number| key(Group::Remote, client, number, 1);
        let mut requests = Requests { max_clients: 1, ..Requests::default() };
        assert!(apply_remote(&mut requests, remote(7, 1), 4, 5));
        assert!(apply_remote(&mut requests, remote(8, 1), 4, 6));
        let mut requests = Requests { max_clients: 1, ..restored(&requests) };
        assert!(!apply_remote(&mut requests, remote(7, 1), 4, 7));
        // The client returns with a new write, and its first one is still refused.
        assert!(apply_remote(&mut requests, remote(7, 2), 7, 8));
        assert!(!apply_remote(&mut requests, remote(7, 1), 4, 9));
        assert!(!apply_remote(&mut requests, remote(7, 3), 10, 10), "the stamp is in the future");
    }

    #[test]
    fn the_requests_of_remote_clients_are_limited_together() {
        let mut requests = Requests::default();
        for client in 0..17_u8 {
            for number in 0..1 << 16 {
                let index = u64::from(client) + 1;
                requests.store_remote(
                    key(Group::Remote, client.into(), number, 0),
                    None,
                    Index(index),
                );
            }
        }
        assert_eq!(requests.remote_requests, 8 << 16);
        assert_eq!(requests.floor, Index(9));
    }

    #[test]
    fn old_answers_are_dropped_but_not_their_numbers() {
        let mut requests = Requests::default();
        let answer = Bytes::from(vec![7; 1 << 20]);
        for client in 0..=16 {
            requests.store(key(Group::Client, client, 1, 1), Some(answer.clone()));
        }
        let known = |client| restored(&requests).look_up(key(Group::Client, client, 1, 1));
        assert_eq!((known(8), known(9)), (Known::Applied(None), Known::Applied(Some(answer))));
        assert_eq!(requests.answer_bytes, 8 << 20);
    }
}
