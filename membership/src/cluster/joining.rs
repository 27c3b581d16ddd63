//! The seeds and keys of a running member, and the wait for its join.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::lookups::Seed;
use super::{Cluster, JoinError};
use crate::{ConfigError, Keyring, NameCollision};

/// The reason why a member has not joined yet. The member keeps running, and keeps trying, except
/// after a collision of names.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum NotJoined {
    /// A seed runs, but one of the two members cannot read the datagrams of the other.
    #[error("the seed at {seed} runs, but has other keys or another cluster name: compare them")]
    WrongKey {
        /// The address of the seed.
        seed: SocketAddr,
    },
    /// A name has no usable address, and no other seed has answered.
    #[error("cannot resolve the seed {seed}: {reason}")]
    Unresolved {
        /// The name, with its port.
        seed: String,
        /// The error of the last lookup.
        reason: String,
    },
    /// Another process uses the id of this member, and no seed has sent its list.
    #[error("another member has the same name or id: rename one of them")]
    SameId,
    /// No seed has sent its list.
    #[error(
        "no seed of {seeds:?} has answered: check that one runs, that UDP is allowed, and that it \
         can reach the address of this member"
    )]
    Silent {
        /// The addresses that were asked.
        seeds: Vec<SocketAddr>,
    },
    /// A member with another name has the same id. This member has stopped for good, even if it had
    /// joined before. Start it with another name.
    #[error(transparent)]
    NameCollision(NameCollision),
}

impl Cluster {
    /// Waits until a seed is a member, and the list that it sends has arrived. The keys of the
    /// members follow by gossip. The future works on any runtime.
    ///
    /// A member whose only seed is itself, or that has none, has joined at once. After
    /// [`set_seeds`](Self::set_seeds), this waits for one of the seeds if they have changed.
    ///
    /// The seed may be a newcomer itself. Its list is then incomplete for some probe intervals, and
    /// two newcomers with the same wrong key join each other.
    ///
    /// # Errors
    ///
    /// [`NotJoined`] with the likely reason, up to 250 ms after `within` has passed.
    pub async fn joined(&self, within: Duration) -> Result<(), NotJoined> {
        let began_at = self.now();
        let turns = self.shared.cores.lock().turn_feed.subscribe(None);
        loop {
            let outcome = self.shared.cores.lock().join_outcome();
            if is_final(&outcome) || self.now().saturating_duration_since(began_at) >= within {
                return outcome;
            }
            if poll_fn(|cx| turns.poll(cx, Option::take)).await.is_none() {
                return outcome;
            }
        }
    }

    /// Blocks the thread as [`joined`](Self::joined) waits. Within `on_change`, it returns at once.
    ///
    /// # Errors
    ///
    /// [`NotJoined`] with the likely reason, after `within`.
    pub fn joined_blocking(&self, within: Duration) -> Result<(), NotJoined> {
        self.wait_while(within, |cores| !is_final(&cores.join_outcome()));
        self.shared.cores.lock().join_outcome()
    }

    /// Replaces the seeds by a list as for [`start`](Self::start). New seeds that are no members
    /// are asked at once. No member is removed.
    ///
    /// # Errors
    ///
    /// [`JoinError`] if a seed is invalid. The earlier seeds stay in use.
    pub fn set_seeds(&self, seeds: &str) -> Result<(), JoinError> {
        let seeds = Seed::parse_list(seeds)?;
        self.command(|cores, now| cores.set_seeds(now, seeds))
    }

    /// Replaces the resolver of the system in later lookups, for example by a service registry.
    /// `resolve` gets a seed as `host:port`. It runs on a thread of its own, and may block.
    ///
    /// To keep all names from the system, start without seeds, and set them after this call.
    pub fn set_resolver(
        &self,
        resolve: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) {
        // The old resolver is code of the user, so it is dropped after the lock is released.
        let _old =
            std::mem::replace(&mut self.shared.cores.lock().lookups.resolve, Arc::new(resolve));
    }

    /// Replaces the encryption keys of this member. [`Keyring`] has the steps of a key rotation.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `max_packet_bytes` leaves no room for encryption. Nothing has changed.
    pub fn set_keyring(&self, keyring: Keyring) -> Result<(), ConfigError> {
        self.command(|cores, now| cores.set_keyring(now, keyring))
    }
}

/// Returns whether a longer wait would not change `outcome`.
const fn is_final(outcome: &Result<(), NotJoined>) -> bool {
    matches!(outcome, Ok(()) | Err(NotJoined::NameCollision(_)))
}
