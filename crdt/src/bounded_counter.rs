//! A counter that never falls below zero.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};
use thiserror::Error;

use crate::ReplicaId;
use crate::crdt::{Crdt, Value};
use crate::dots::{COUNTER_MAX, Dot};
use crate::encoding::hash_of;
use crate::number;
use crate::store::{Dotted, Entry, Store, Update, by_writer};

/// A counter that never falls below zero at any replica, such as a quota or a stock. Each replica
/// has the right to subtract what it has added, and can transfer this right to others.
///
/// Rights belong to an id. A replica that takes a new id gets the rights of its old one with
/// [`take_over`](Self::take_over). A copy that was restored from an old file has forgotten what it
/// has spent since. A [`Replicator`](crate::Replicator) therefore spends nothing after a start
/// until a peer has confirmed its log.
///
/// A copy from serde or from [`fork`](Self::fork) has no rights, or both copies could spend them.
/// To continue after a restart, merge the stored value into `BoundedCounter::new(id)`.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{BoundedCounter, Crdt as _, NotEnough, ReplicaId};
///
/// let mut tickets = BoundedCounter::new(ReplicaId(1));
/// tickets.add(10);
/// tickets.transfer(ReplicaId(2), 4)?;
/// assert_eq!(tickets.subtract(7), Err(NotEnough { have: 6, need: 7 }));
/// # Ok::<(), NotEnough>(())
/// ```
///
/// Source: Balegas et al., "Extending Eventually Consistent Cloud Databases for Enforcing Numeric
/// Invariants" (2015).
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "Bounded Counter")]
#[doc(alias = "escrow")]
pub struct BoundedCounter {
    store: Store<(), Account>,
}

/// Why nothing was subtracted or transferred.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("this replica has the right to subtract {have}, not {need}: ask others for a transfer")]
#[expect(clippy::exhaustive_structs, reason = "compared in tests of callers")]
pub struct NotEnough {
    /// The amount that this replica may subtract.
    pub have: u128,
    /// The amount that the caller has asked for.
    pub need: u128,
}

/// The operations of one replica.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Account {
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    added: u128,
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    subtracted: u128,
    /// Sorted by receiver.
    sent: Vec<Transfer>,
}

/// The sum of the rights that a replica has given to another one.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
struct Transfer {
    to: ReplicaId,
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    amount: u128,
}

impl BoundedCounter {
    /// Adds `amount`, and the right to subtract it.
    pub fn add(&mut self, amount: u64) {
        self.change_account(|account| account.added += u128::from(amount));
    }

    /// Subtracts `amount`.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if this replica may not subtract so much. Nothing has changed.
    pub fn subtract(&mut self, amount: u64) -> Result<(), NotEnough> {
        self.check_rights(amount)?;
        self.change_account(|account| account.subtracted += u128::from(amount));
        Ok(())
    }

    /// Gives the right to subtract `amount` to another replica.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if this replica may not subtract so much. Nothing has changed.
    pub fn transfer(&mut self, to: ReplicaId, amount: u64) -> Result<(), NotEnough> {
        self.check_rights(amount)?;
        if !self.store.is_own(to) {
            self.change_account(|account| account.send(to, amount.into()));
        }
        Ok(())
    }

    /// Takes the rights of an id that will never write again, and returns their amount.
    ///
    /// This copy must have all changes of `gone`. If several replicas take over the same id
    /// concurrently, one of them keeps the rights, but until they merge, each can spend them. So
    /// leave the call to the successor of `gone`, or to an operator.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_crdt::{BoundedCounter, Crdt as _, ReplicaId};
    ///
    /// let mut tickets = BoundedCounter::new(ReplicaId(1));
    /// tickets.add(100);
    /// let file = tickets.save();
    ///
    /// // After a restart, the replica has a new id.
    /// let mut tickets = BoundedCounter::load(ReplicaId(2), &file)?;
    /// assert_eq!(tickets.take_over(ReplicaId(1)), 100);
    /// assert!(tickets.subtract(1).is_ok());
    /// # Ok::<(), quorate_crdt::DecodeError>(())
    /// ```
    pub fn take_over(&mut self, gone: ReplicaId) -> u128 {
        self.store.ensure_id();
        let balances = self.balances();
        let mut rest = balances.get(&gone).map_or(0, Balance::rights);
        let last = self.store.last_counter(gone);
        if rest == 0 || self.store.is_own(gone) || last > COUNTER_MAX / 2 {
            return 0;
        }
        let entries = self.store.get(&()).iter().filter(|entry| entry.dot.by == gone);
        let entries: Vec<Dotted<Account>> = entries.cloned().collect();
        let mut account = Account::joined(&entries);
        // A node with several ids may have spent these rights under another one. Such debts are
        // repaid first.
        for (id, balance) in &balances {
            if self.store.is_own(*id) {
                continue;
            }
            let repaid = balance.debt().min(rest);
            if repaid > 0 {
                account.send(*id, repaid);
                rest -= repaid;
            }
        }
        account.send(self.store.id(), rest);

        // The transfer is written in the name of `gone`. The gap keeps it apart from changes of
        // `gone` that this copy lacks, and from the takeovers of other replicas.
        let gap = 1 + hash_of(&[self.store.id().0]) % GAP_MAX;
        let dot = Dot { by: gone, counter: last + gap };
        self.store.add_for(Entry { key: (), dot, payload: account });
        let replaced: Vec<Dot> = entries.iter().map(|entry| entry.dot).collect();
        self.store.remove_entries(&replaced);
        // Like every write, a takeover has a dot of this replica.
        self.add(0);
        rest
    }

    /// Returns how much this replica may subtract.
    #[must_use]
    pub fn rights(&self) -> u128 {
        let mut own = Balance::default();
        for (id, account) in self.accounts() {
            for transfer in &account.sent {
                if self.store.is_own(transfer.to) {
                    own.gained += transfer.amount;
                }
            }
            if self.store.is_own(id) {
                own.gained += account.added;
                own.spent += account.spent();
            }
        }
        // The rights exceed the value only after a takeover by a copy that lacked changes.
        own.rights().min(self.value())
    }

    /// Returns the ids of other replicas that have rights, with their amounts.
    pub fn owners(&self) -> impl Iterator<Item = (ReplicaId, u128)> + use<> {
        let mut balances = self.balances();
        balances.retain(|id, balance| !self.store.is_own(*id) && balance.rights() > 0);
        balances.into_iter().map(|(id, balance)| (id, balance.rights()))
    }

    /// Returns the value.
    #[must_use]
    pub fn value(&self) -> u128 {
        let mut total = Balance::default();
        for (_, account) in self.accounts() {
            total.gained += account.added;
            total.spent += account.subtracted;
        }
        total.rights()
    }

    fn check_rights(&self, amount: u64) -> Result<(), NotEnough> {
        let have = self.rights();
        let need = u128::from(amount);
        if have < need {
            return Err(NotEnough { have, need });
        }
        Ok(())
    }

    fn change_account(&mut self, change: impl FnOnce(&mut Account)) {
        self.store.update((), |own_entries, _| {
            let mut account = Account::joined(own_entries);
            change(&mut account);
            Update { replaces: own_entries.last().map(|entry| entry.dot), payload: account }
        });
    }

    /// Returns the account of each writer.
    fn accounts(&self) -> impl Iterator<Item = (ReplicaId, Account)> {
        by_writer(self.store.get(&())).map(|entries| (entries[0].dot.by, Account::joined(entries)))
    }

    fn balances(&self) -> BTreeMap<ReplicaId, Balance> {
        let mut balances: BTreeMap<ReplicaId, Balance> = BTreeMap::new();
        for (id, account) in self.accounts() {
            let balance = balances.entry(id).or_default();
            balance.gained += account.added;
            balance.spent += account.spent();
            for Transfer { to, amount } in account.sent {
                balances.entry(to).or_default().gained += amount;
            }
        }
        balances
    }
}

impl Crdt for BoundedCounter {
    /// The new value.
    type Change = u128;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        if keys.is_empty() {
            return Vec::new();
        }
        vec![self.value()]
    }
}

impl Value for BoundedCounter {
    type Key = ();
    type Payload = Account;

    const KIND: u8 = 6;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }

    fn is_valid(_key: &(), _counter: u64, account: &Account) -> bool {
        account.sent.windows(2).all(|pair| pair[0].to < pair[1].to)
    }

    fn is_movable(_: &Account) -> bool {
        false
    }

    fn spent(account: &Account) -> u128 {
        account.spent()
    }
}

impl Account {
    /// Returns the account of a writer with these entries. There are several if two copies have
    /// continued the same account: then only the transfers of the last one count.
    fn joined(entries: &[Dotted<Self>]) -> Self {
        let mut joined = entries.last().map(|last| last.payload.clone()).unwrap_or_default();
        for entry in entries {
            joined.added = joined.added.max(entry.payload.added);
            joined.subtracted = joined.subtracted.max(entry.payload.subtracted);
        }
        joined
    }

    fn send(&mut self, to: ReplicaId, amount: u128) {
        match self.sent.binary_search_by_key(&to, |transfer| transfer.to) {
            Ok(at) => self.sent[at].amount += amount,
            Err(at) => self.sent.insert(at, Transfer { to, amount }),
        }
    }

    /// Returns the rights that were used or given away.
    fn spent(&self) -> u128 {
        self.subtracted + self.sent.iter().map(|transfer| transfer.amount).sum::<u128>()
    }
}

/// The rights that an id has got, and those that it has used or given away.
#[derive(Default)]
struct Balance {
    gained: u128,
    spent: u128,
}

impl Balance {
    const fn rights(&self) -> u128 {
        self.gained.saturating_sub(self.spent)
    }

    const fn debt(&self) -> u128 {
        self.spent.saturating_sub(self.gained)
    }
}

/// `added | subtracted | varint count | u64 replica | sent, ..`
impl Wire for Account {
    fn encode(&self, out: &mut BytesMut) {
        number::put(self.added, out);
        number::put(self.subtracted, out);
        varint::put(self.sent.len() as u64, out);
        for Transfer { to, amount } in &self.sent {
            out.put_u64_le(to.0);
            number::put(*amount, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let added = number::take("added", input)?;
        let subtracted = number::take("subtracted", input)?;
        let count = varint::take_count("sent", TRANSFER_BYTES_MIN, input)?;
        let sent = (0..count).map(|_| {
            let to = ReplicaId(input.try_get_u64_le()?);
            Ok(Transfer { to, amount: number::take("sent", input)? })
        });
        Ok(Self { added, subtracted, sent: sent.collect::<Result<_, DecodeError>>()? })
    }
}

/// The greatest number of counters that a takeover leaves unused.
const GAP_MAX: u64 = 1 << 32;

/// The shortest encoding of a [`Transfer`]: an id and two varints.
const TRANSFER_BYTES_MIN: usize = 10;
