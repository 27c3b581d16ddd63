//! Recognizes repeated requests by numbers that clients give them.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::wire::{UNLIMITED, take_copy, take_version};

/// The last five batches of requests of each client, with their answers.
///
/// The result depends only on the order of the calls, so it can be part of a replicated state. Its
/// `Wire` format is made for snapshots.
///
/// A new client replaces the one that has executed nothing for the longest time, if there are too
/// many. That client is [`Expired`](Offer::Expired) afterwards. Only its batch with the number 0
/// cannot be told from the first one of a new client, so that batch should have no effect.
///
/// A client's *epoch*, as Kafka calls it, is its generation: it rises when the client restarts.
///
/// Source: Kafka's KIP-98, "Exactly Once Delivery and Transactional Messaging" (2017); Ongaro,
/// "Consensus: Bridging Theory and Practice" (2014), section 6.3, for the removal of clients.
///
/// # Format
///
/// ```text
/// Sessions    the version 1, max_clients, and a list of the sessions, oldest use first
/// session     client, last_use, epoch, and a list of batches
/// batch       first, last, answer
/// ```
///
/// The version is one byte, and other numbers are varints. Bytes and lists begin with their length.
///
/// # Examples
///
/// ```
/// use quorate_transactions::{Offer, Sessions};
///
/// let mut sessions = Sessions::default();
/// let (client, epoch) = (7, 0);
/// assert_eq!(sessions.offer(client, epoch, 0, 3), Offer::Execute); // requests 0, 1 and 2
/// sessions.answer(client, "stored");
/// assert_eq!(sessions.offer(client, epoch, 0, 3), Offer::Duplicate("stored".into()));
/// assert_eq!(sessions.offer(client, epoch, 4, 1), Offer::OutOfOrder);
/// ```
#[doc(alias("idempotent producer", "client sessions"))]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Sessions {
    max_clients: usize,
    sessions: BTreeMap<u64, Session>,
    /// The clients by their last use.
    by_use: BTreeMap<u64, u64>,
}

/// The verdict on a batch. [`Sessions::offer`] changes the table only for `Execute`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a service must handle every case")]
#[must_use = "only `Execute` allows the batch to run"]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Offer {
    /// The batch is new. Run it, and then call [`Sessions::answer`].
    Execute,
    /// The batch has run. The bytes are its answer, or empty if it has got none.
    Duplicate(Bytes),
    /// The batch does not follow the last one, or repeats one that is older than the last five.
    OutOfOrder,
    /// The client has begun a higher epoch. The process that sent this batch must stop.
    Fenced,
    /// The client is unknown, and its earlier batches may have run. It must begin again at 0.
    Expired,
    /// `first` is above 2^31 - 1, or `count` is not between 1 and 2^31 - 1.
    Invalid,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Session {
    client: u64,
    /// A counter that orders the sessions by their last executed batch.
    last_use: u64,
    epoch: u16,
    /// One to [`BATCHES_MAX`] batches, oldest first.
    batches: Vec<Batch>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Batch {
    first: u32,
    last: u32,
    answer: Bytes,
}

impl Sessions {
    /// Makes a table for at most `max_clients` clients. The default is 65,536, and 0 counts as 1.
    #[must_use]
    pub const fn new(max_clients: usize) -> Self {
        Self { max_clients, sessions: BTreeMap::new(), by_use: BTreeMap::new() }
    }

    /// Returns whether a batch of `count` requests may run, whose first one has the number `first`.
    ///
    /// A client numbers its requests from 0 in each epoch, and continues with 0 after 2^31 - 1. A
    /// client that has lost its numbers begins a higher epoch.
    #[doc(alias = "generation")]
    pub fn offer(&mut self, client: u64, epoch: u16, first: u32, count: u32) -> Offer {
        let offer = self.check(client, epoch, first, count);
        if offer == Offer::Execute {
            self.record(client, epoch, first, count);
        }
        offer
    }

    /// Records a batch as the last one of `client`, whatever came before it. Returns `false`, and
    /// changes nothing, if the numbers are [`Invalid`](Offer::Invalid).
    ///
    /// Call it after [`check`](Self::check), or to rebuild the table from a log whose first
    /// batches are gone.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_transactions::{Offer, Sessions};
    ///
    /// let mut sessions = Sessions::default();
    /// let (client, epoch) = (7, 0);
    /// assert_eq!(sessions.check(client, epoch, 40, 2), Offer::Expired);
    /// assert!(sessions.record(client, epoch, 40, 2));
    /// assert_eq!(sessions.check(client, epoch, 42, 1), Offer::Execute);
    /// ```
    pub fn record(&mut self, client: u64, epoch: u16, first: u32, count: u32) -> bool {
        let Some(last) = last_number(first, count) else { return false };
        let batches = batches_in(self.sessions.get(&client), epoch);
        // Keep the newest batches, and leave room for this one.
        let mut batches = batches[batches.len().saturating_sub(BATCHES_MAX - 1)..].to_vec();
        batches.push(Batch { first, last, answer: Bytes::new() });
        let last_use = self.by_use.last_key_value().map_or(0, |(newest, _)| newest + 1);
        self.insert(Session { client, last_use, epoch, batches });
        true
    }

    /// Keeps `answer` for repeats of the last batch of `client`. Returns `false`, and changes
    /// nothing, if the client is unknown.
    pub fn answer(&mut self, client: u64, answer: impl Into<Bytes>) -> bool {
        let batch = self.sessions.get_mut(&client).and_then(|it| it.batches.last_mut());
        let Some(batch) = batch else { return false };
        batch.answer = answer.into();
        true
    }

    /// Returns the result of [`offer`](Self::offer), and changes nothing.
    ///
    /// Use it if a new batch may still be refused, for example by a full disk, and
    /// [`record`](Self::record) the batch once it is accepted. After `offer`, the repeat of a
    /// refused batch would count as a duplicate, and be lost.
    pub fn check(&self, client: u64, epoch: u16, first: u32, count: u32) -> Offer {
        let Some(last) = last_number(first, count) else { return Offer::Invalid };
        let session = self.sessions.get(&client);
        let batches = batches_in(session, epoch);
        if let Some(batch) = batches.iter().find(|batch| batch.first == first && batch.last == last)
        {
            return Offer::Duplicate(batch.answer.clone());
        }
        if session.is_some_and(|session| epoch < session.epoch) {
            return Offer::Fenced;
        }
        let expected = batches.last().map_or(0, |batch| (batch.last + 1) % NUMBERS);
        if first != expected {
            // An unknown client that does not begin with 0 was removed for lack of room.
            return if session.is_none() { Offer::Expired } else { Offer::OutOfOrder };
        }
        Offer::Execute
    }

    /// Adds or replaces a session, and removes the least recently used one above the limit.
    fn insert(&mut self, session: Session) {
        self.by_use.insert(session.last_use, session.client);
        if let Some(old) = self.sessions.insert(session.client, session) {
            self.by_use.remove(&old.last_use);
        }
        if self.sessions.len() > self.max_clients.max(1)
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.sessions.remove(&oldest);
        }
    }
}

impl Wire for Sessions {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        varint::put(self.max_clients as u64, out);
        varint::put(self.sessions.len() as u64, out);
        for client in self.by_use.values() {
            self.sessions[client].encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        let mut all = Self::new(varint::take_as::<usize>("number", input)?);
        for (count, session) in
            list::take(UNLIMITED, input, Session::decode)?.into_iter().enumerate()
        {
            // The bounds keep the arithmetic of `offer` from overflowing.
            let is_valid = (1..=BATCHES_MAX).contains(&session.batches.len())
                && session.batches.iter().all(|it| it.first.max(it.last) < NUMBERS)
                && all.by_use.last_key_value().is_none_or(|(newest, _)| *newest < session.last_use)
                && session.last_use < (1 << 63);
            all.insert(session);
            // A repeated client, or one too many, has replaced another.
            if !is_valid || all.sessions.len() == count {
                return Err(DecodeError::Mismatch { field: "session" });
            }
        }
        Ok(all)
    }
}

impl Default for Sessions {
    fn default() -> Self {
        Self::new(65_536)
    }
}

impl Wire for Session {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.client, out);
        varint::put(self.last_use, out);
        varint::put(u64::from(self.epoch), out);
        list::put(&self.batches, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let client = varint::take("client", input)?;
        let last_use = varint::take("last_use", input)?;
        let epoch = varint::take_as::<u16>("epoch", input)?;
        let batches = list::take(UNLIMITED, input, Wire::decode)?;
        Ok(Self { client, last_use, epoch, batches })
    }
}

impl Wire for Batch {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.first), out);
        varint::put(u64::from(self.last), out);
        self.answer.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let first = varint::take_as::<u32>("first", input)?;
        let last = varint::take_as::<u32>("last", input)?;
        let answer = take_copy(input)?;
        Ok(Self { first, last, answer })
    }
}

/// Returns the number of the last request of a batch, or `None` if the batch is invalid.
fn last_number(first: u32, count: u32) -> Option<u32> {
    if first >= NUMBERS || !(1..NUMBERS).contains(&count) {
        return None;
    }
    Some((first + (count - 1)) % NUMBERS)
}

fn batches_in(session: Option<&Session>, epoch: u16) -> &[Batch] {
    match session {
        Some(session) if session.epoch == epoch => &session.batches,
        // A new client, or another epoch, has no batches yet.
        _ => &[],
    }
}

/// The number of different request numbers, as in Kafka.
const NUMBERS: u32 = 1 << 31;

/// The number of batches of a client that are kept, and that the client may have in flight.
const BATCHES_MAX: usize = 5;
