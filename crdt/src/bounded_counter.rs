//! A counter that never falls below zero.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};
use thiserror::Error;

use crate::ReplicaId;
use crate::crdt::value;
use crate::number;
use crate::store::{Dot, Store};

/// A counter that never falls below zero at any replica, such as a quota or a stock. Each replica
/// has the right to subtract what it has added, and can transfer this right to others.
///
/// The rights of a replica that is lost are lost as well. A copy that was restored from an old file
/// has forgotten what it has spent since.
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
pub struct BoundedCounter(Store<(), Account>);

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
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Account {
    added: u128,
    subtracted: u128,
    /// Sorted by replica.
    sent: Vec<(ReplicaId, u128)>,
}

value! {
    BoundedCounter, 6, (), Account;
    counter, keys => u128: keys.map(|()| counter.value()).collect();

    fn is_valid((): &(), _: u64, Account { sent, .. }: &Account) -> bool {
        sent.windows(2).all(|pair| pair[0].0 < pair[1].0)
    }
}

impl BoundedCounter {
    /// Adds `amount`, and the right to subtract it.
    pub fn add(&mut self, amount: u64) {
        self.change(|account| account.added += u128::from(amount));
    }

    /// Subtracts `amount`.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if this replica may not subtract so much. Nothing has changed.
    pub fn subtract(&mut self, amount: u64) -> Result<(), NotEnough> {
        self.check(amount)?;
        self.change(|account| account.subtracted += u128::from(amount));
        Ok(())
    }

    /// Gives the right to subtract `amount` to another replica.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if this replica may not subtract so much. Nothing has changed.
    pub fn transfer(&mut self, to: ReplicaId, amount: u64) -> Result<(), NotEnough> {
        self.check(amount)?;
        if self.0.is_own(to) {
            return Ok(());
        }
        self.change(|account| match account.sent.binary_search_by_key(&to, |it| it.0) {
            Ok(at) => account.sent[at].1 += u128::from(amount),
            Err(at) => account.sent.insert(at, (to, amount.into())),
        });
        Ok(())
    }

    /// Returns how much this replica may subtract.
    #[must_use]
    pub fn rights(&self) -> u128 {
        let (mut gained, mut spent) = (0, 0);
        for (dot, account) in self.accounts() {
            let sent = account.sent.iter();
            gained += sent.clone().filter(|it| self.0.is_own(it.0)).map(|it| it.1).sum::<u128>();
            if self.0.is_own(dot.by) {
                gained += account.added;
                spent += account.subtracted + sent.map(|it| it.1).sum::<u128>();
            }
        }
        gained.saturating_sub(spent)
    }

    /// Returns the value.
    #[must_use]
    pub fn value(&self) -> u128 {
        let added = self.accounts().map(|(_, it)| it.added).sum::<u128>();
        added.saturating_sub(self.accounts().map(|(_, it)| it.subtracted).sum())
    }

    fn check(&self, amount: u64) -> Result<(), NotEnough> {
        let (have, need) = (self.rights(), amount.into());
        if have < need { Err(NotEnough { have, need }) } else { Ok(()) }
    }

    fn change(&mut self, change: impl FnOnce(&mut Account)) {
        self.0.update((), |entries, _| {
            let own = entries.first();
            let mut account = own.map(|(_, account)| account.clone()).unwrap_or_default();
            change(&mut account);
            (own.map(|(dot, _)| *dot), account)
        });
    }

    fn accounts(&self) -> impl Iterator<Item = &(Dot, Account)> {
        self.0.get(&()).iter()
    }
}

/// `added | subtracted | varint count | u64 replica | sent, ..`
impl Wire for Account {
    fn encode(&self, out: &mut BytesMut) {
        number::put(self.added, out);
        number::put(self.subtracted, out);
        varint::put(self.sent.len() as u64, out);
        for (to, amount) in &self.sent {
            out.put_u64_le(to.0);
            number::put(*amount, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let added = number::take("added", input)?;
        let subtracted = number::take("subtracted", input)?;
        let count = varint::take_count("sent", 10, input)?;
        let sent = (0..count)
            .map(|_| Ok((ReplicaId(input.try_get_u64_le()?), number::take("sent", input)?)));
        Ok(Self { added, subtracted, sent: sent.collect::<Result<_, DecodeError>>()? })
    }
}
