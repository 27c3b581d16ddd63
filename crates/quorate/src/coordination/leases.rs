//! A table of leases that any replicated state can hold.

mod checkpoints;

use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

pub(crate) use self::checkpoints::Checkpoints;
use crate::coordination::expiry::Ages;

/// Leases for a state machine of your own, each with an id `K` and a value `V`: the sessions of a
/// server, for example, or reservations.
///
/// The table has no clock, and changes only in `apply`. Each grant or renewal stamps its lease with
/// the next number of a counter. An [`Expiry`](super::Expiry) at each node measures the age of
/// these numbers, and writes a command with the leases that are [`Due`].
///
/// ```text
/// holder -- your command --> apply: grant, renew, revoke
/// Expiry -- your command --> apply: expire, which has no effect if a renewal came first
/// ```
///
/// A lease lasts for at least its ttl from the time at which its last committed grant or renewal
/// was *sent*. Its holder must count from that time too, and leave a margin for the rate of its
/// clock. A ttl of zero ends at the next opportunity.
///
/// The counter must never go back, so call [`clear`](Self::clear) instead of replacing the table.
/// An id must fit into a command. A clone of the table shares its leases, and takes constant time.
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), Lease.
///
/// # Examples
///
/// A seat stays reserved while its guest repeats the reservation:
///
/// ```
/// use std::time::Duration;
///
/// use quorate::coordination::{Due, Expiry, Leases};
/// use quorate::{Config, Node, NodeId, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// /// The guest of each reserved seat.
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Seats(Leases<u32, String>);
///
/// #[derive(Deserialize, Serialize)]
/// enum Command {
///     Reserve { seat: u32, guest: String },
///     Expire(Vec<Due<u32>>),
/// }
///
/// impl StateMachine for Seats {
///     type Command = Command;
///     type Answer = bool;
///
///     fn apply(&mut self, command: Command) -> bool {
///         match command {
///             Command::Reserve { seat, guest } if self.0.get(&seat) == Some(&guest) => {
///                 self.0.renew(&seat)
///             }
///             Command::Reserve { seat, guest } => {
///                 self.0.grant(seat, Duration::from_secs(1), guest)
///             }
///             Command::Expire(leases) => {
///                 for due in &leases {
///                     self.0.expire(due);
///                 }
///                 true
///             }
///         }
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let directory = tempfile::tempdir()?;
///     let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
///     let node = Node::<Seats>::start(config).await?;
///     let expiry = Expiry::new(|seats: &Seats| &seats.0, Command::Expire);
///     tokio::spawn(expiry.run(node.clone()));
///
///     assert!(node.write(Command::Reserve { seat: 7, guest: "first".to_owned() }).await?);
///     // Without a renewal, the seat becomes free.
///     node.wait_for(|seats| seats.0.is_empty().then_some(())).await?;
///     assert!(node.write(Command::Reserve { seat: 7, guest: "second".to_owned() }).await?);
///     node.stop().await;
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(bound(serialize = "K: Clone + Ord + Serialize, V: Clone + Serialize"))]
#[serde(bound(deserialize = "K: Clone + Ord + Deserialize<'de>, V: Clone + Deserialize<'de>"))]
pub struct Leases<K: Ord, V = ()> {
    pub(crate) leases: OrdMap<K, Granted<V>>,
    /// The last sequence number that a lease has got.
    pub(crate) last_number: u64,
    #[serde(skip)]
    pub(crate) checkpoints: Checkpoints,
}

/// A finding about the age of a lease. Only [`Leases::expire`] can tell whether it ends the lease.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Due<K> {
    pub(crate) id: K,
    /// The sequence number that the lease had.
    pub(crate) number: u64,
}

/// One lease. Snapshots contain the names of its fields, so they never change.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Granted<V> {
    /// In a `Store`, the value is the set of the keys of the lease.
    #[serde(rename = "keys")]
    value: V,
    ttl: Duration,
    /// The time that the lease had left when it got its number.
    left: Duration,
    /// A sequence number, which changes with each renewal and each step of expiry.
    number: u64,
}

/// The next step in the expiry of a lease.
pub(crate) struct Step<'a, K> {
    pub(crate) id: &'a K,
    /// The present sequence number of the lease.
    pub(crate) number: u64,
    /// The step is due once the lease has had this number for so long.
    pub(crate) duration: Duration,
}

impl<K: Clone + Ord, V: Clone> Leases<K, V> {
    /// Creates the lease `id`. Returns `false`, and changes nothing, if it exists.
    pub fn grant(&mut self, id: K, ttl: Duration, value: V) -> bool {
        if self.leases.contains_key(&id) {
            return false;
        }
        self.last_number += 1;
        self.leases.insert(id, Granted { value, ttl, left: ttl, number: self.last_number });
        true
    }

    /// Gives a lease its whole ttl again. Returns `false` if it has ended.
    pub fn renew(&mut self, id: &K) -> bool {
        let Some(lease) = self.leases.get_mut(id) else { return false };
        self.last_number += 1;
        lease.number = self.last_number;
        lease.left = lease.ttl;
        true
    }

    /// Ends a lease at once, and returns its value.
    pub fn revoke(&mut self, id: &K) -> Option<V> {
        Some(self.leases.remove(id)?.value)
    }

    /// Ends all leases at once.
    pub fn clear(&mut self) {
        self.leases.clear();
    }

    /// Ends the lease [`due.id()`](Due::id) if its time is over, and then returns its value.
    ///
    /// The lease stays if it was renewed meanwhile. A lease with a ttl above a minute is due once
    /// for each minute, and ends with the last one.
    pub fn expire(&mut self, due: &Due<K>) -> Option<V> {
        if self.count_down(due) { self.revoke(&due.id) } else { None }
    }

    /// Returns the value of a lease, for a change that does not renew it.
    pub fn get_mut(&mut self, id: &K) -> Option<&mut V> {
        Some(&mut self.leases.get_mut(id)?.value)
    }

    /// Returns the value of a lease, or `None` if it has ended.
    pub fn get(&self, id: &K) -> Option<&V> {
        Some(&self.leases.get(id)?.value)
    }

    /// Returns the ttl with which a lease was granted, or `None` if it has ended.
    pub fn ttl(&self, id: &K) -> Option<Duration> {
        Some(self.leases.get(id)?.ttl)
    }

    /// Returns the ids and values of all leases, in the order of their ids.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        self.leases.iter().map(|(id, lease)| (id, &lease.value))
    }

    /// Returns the number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Returns whether there is no lease.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Takes one step of time from a lease. Returns whether that was its last one.
    pub(crate) fn count_down(&mut self, due: &Due<K>) -> bool {
        let Some(lease) = self.leases.get_mut(&due.id) else { return false };
        // A renewal, or the command of another node, came first. Or this is a checkpoint.
        if lease.number != due.number {
            self.checkpoints.record(lease.number, due.number);
            return false;
        }
        if lease.left <= STEP {
            return true;
        }
        // A long lease counts down in the state, so that a restart does not prolong it by its ttl.
        self.last_number += 1;
        lease.left -= STEP;
        lease.number = self.last_number;
        false
    }

    /// Takes back the grant of `id`, which was the last change.
    pub(crate) fn undo_grant(&mut self, id: &K) {
        self.leases.remove(id);
        self.last_number -= 1;
    }

    /// Returns the time that a lease has left, according to `ages`.
    pub(crate) fn time_left(&self, id: &K, ages: &Ages) -> Option<Duration> {
        let lease = self.leases.get(id)?;
        Some(lease.left.saturating_sub(STEP) + ages.due_in(lease.number, lease.left.min(STEP)))
    }

    /// Returns the next step in the expiry of each lease.
    pub(crate) fn steps(&self) -> impl Iterator<Item = Step<'_, K>> {
        let step = |(id, lease): (_, &Granted<V>)| Step {
            id,
            number: lease.number,
            duration: lease.left.min(STEP),
        };
        self.leases.iter().map(step)
    }
}

impl<K: Ord, V> Default for Leases<K, V> {
    fn default() -> Self {
        Self { leases: OrdMap::new(), last_number: 0, checkpoints: Checkpoints::default() }
    }
}

impl<K> Due<K> {
    /// Returns the id of the lease.
    pub const fn id(&self) -> &K {
        &self.id
    }
}

/// The time that one [`Due`] takes from a lease. A restart of all nodes prolongs a lease by at most
/// this time.
pub(crate) const STEP: Duration = Duration::from_secs(60);

/// A lease number of this age is due, even with the longest grace period.
pub(crate) const LEASE_AGE_MAX: Duration = STEP.saturating_mul(2);
