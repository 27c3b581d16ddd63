//! The handle of a process that is no member.

pub(crate) mod pages;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Revision;
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::ambient_runtime;

use crate::coordination::keys::copy;
use crate::coordination::link::Link;
use crate::coordination::process::{Process, TTL};
use crate::coordination::queries::Holder;
use crate::coordination::store::TTL_MIN;
use crate::coordination::{
    Applied, Command, Failed, KeyValue, Keys, Lease, Lock, Refused, Store, Txn, Watch,
};
use crate::{ClientConfig, ConfigError};

/// The locks, leases, keys and watches of a cluster, for a process that is no member. It needs no
/// disk, and is cheap to clone.
///
/// The methods and their promises are those of [`ConsistentCore`]. Each request can fail as
/// [`Failed::Client`], after the client has tried all addresses for [`ClientConfig::timeout`]. With
/// TLS, reads and watches need the right `reader`, and all else the right `writer`.
///
/// Dropping the last clone is like a crash: the locks of the process stay until their ttl has
/// passed. Call [`stop`](Self::stop) to end them at once.
///
/// Each watch, held lock and waiting caller keeps a query open at a member. A member accepts up to
/// [`max_requests`](crate::Tuning::max_requests) such queries and checks all of them after every
/// change, so a client with thousands of locks is slow.
///
/// # Examples
///
/// ```
/// use quorate::coordination::{Client, ConsistentCore, Txn};
/// use quorate::{ClientConfig, Config, NodeId};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let directory = tempfile::tempdir()?;
///     let mut config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
///     config.client_address = Some("127.0.0.1:0".to_owned());
///     let member = ConsistentCore::start(config).await?;
///     let address = member.node().status().await?.client_address;
///
///     // Usually in another process, with the addresses of all members.
///     let client = Client::new(ClientConfig::new(address))?;
///     let lock = client.lock("nightly report").await?;
///     client.txn(Txn::under(&lock).put("report/state", "sent")).await?;
///     lock.unlock().await?;
///
///     client.stop().await;
///     member.stop().await;
///     Ok(())
/// }
/// ```
///
/// [`ConsistentCore`]: super::ConsistentCore
#[derive(Clone)]
pub struct Client {
    remote: crate::Client<Store>,
    process: Arc<Process>,
    ttl: Duration,
}

impl Client {
    /// Makes a client, and starts the task for its leases. It connects at its first request.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if there is no address, if one is malformed, or if the certificates cannot
    /// be used.
    pub fn new(config: ClientConfig) -> Result<Self, ConfigError> {
        let remote = crate::Client::new(config)?;
        let (process, task) = Process::new(Link::Remote(remote.clone()), ambient_runtime().clone());
        ambient_runtime().spawn(task);
        Ok(Self { remote, process, ttl: TTL })
    }

    /// Returns the client below this one: for the status, changes of the members, backups and
    /// [`Command`]s.
    #[must_use]
    pub const fn admin(&self) -> &crate::Client<Store> {
        &self.remote
    }

    /// Like [`ConsistentCore::with_ttl`](super::ConsistentCore::with_ttl). A member that hangs
    /// delays a renewal by a quarter of [`ClientConfig::timeout`], so keep that at most the ttl.
    #[must_use]
    pub fn with_ttl(&self, ttl: Duration) -> Self {
        Self { ttl: ttl.max(TTL_MIN), ..self.clone() }
    }

    /// Returns the entry of `key`, after all writes that were acknowledged before.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the key is empty, or no member answers.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Failed> {
        Ok(self.list(key).await?.pop())
    }

    /// Returns the entries of `keys` at one revision, in the order of their keys.
    ///
    /// # Errors
    ///
    /// [`Failed`] if `keys` is the empty key, or no member answers. A list above 1 MiB takes
    /// several calls, and ends as [`Refused::Compacted`] if 32 MiB are written meanwhile.
    pub async fn list(&self, keys: impl Into<Keys>) -> Result<Vec<KeyValue>, Failed> {
        Ok(pages::list(&self.remote, &keys.into()).await?.items)
    }

    /// Writes a key, and returns the revision of the write.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the key is empty, the store is full, or no member answers.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Revision, Failed> {
        Ok(self.txn(Txn::new().put(key, value)).await?.revision)
    }

    /// Deletes `keys`, and returns how many of them existed.
    ///
    /// # Errors
    ///
    /// [`Failed`] if `keys` is the empty key, or no member answers.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<usize, Failed> {
        self.process.delete(keys.into()).await
    }

    /// Runs a transaction at most once. A false condition is no error: see [`Applied::succeeded`].
    ///
    /// # Errors
    ///
    /// [`Failed`] if the store refuses the transaction, or no member answers.
    pub async fn txn(&self, txn: Txn) -> Result<Applied, Failed> {
        self.process.link.write(Command::Txn(txn)).await
    }

    /// Watches `keys`. The first answer has their present entries, and each further one changes.
    /// The watch continues at another member if its own one fails.
    pub fn watch(&self, keys: impl Into<Keys>) -> Watch {
        Watch::new(Arc::downgrade(&self.process), keys.into(), None)
    }

    /// Watches the changes of `keys` in the revision `first` and all later ones.
    pub fn watch_from(&self, keys: impl Into<Keys>, first: Revision) -> Watch {
        Watch::new(Arc::downgrade(&self.process), keys.into(), Some(first))
    }

    /// Like [`ConsistentCore::lock`](super::ConsistentCore::lock). Clients and members share one
    /// queue.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the name is empty, the store is full, or no member answers. The caller does
    /// not hold the lock after any error.
    pub async fn lock(&self, name: impl AsRef<[u8]>) -> Result<Lock, Failed> {
        self.campaign(name, "").await
    }

    /// Like [`ConsistentCore::campaign`](super::ConsistentCore::campaign).
    ///
    /// # Errors
    ///
    /// Those of [`lock`](Self::lock).
    pub async fn campaign(
        &self,
        election: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Lock, Failed> {
        self.process.request(self.ttl, Some((copy(election), copy(value)))).await
    }

    /// Returns the entry of the leader of `election`, or of the holder of that lock.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the name is empty, or no member answers.
    pub async fn leader(&self, election: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Failed> {
        let name = copy(election);
        if name.is_empty() {
            return Err(Refused::EmptyKey.into());
        }
        Ok(self.remote.read(Holder { name }).await?)
    }

    /// Returns a new lease, which this process renews until it is dropped or [lost](Lease::lost).
    ///
    /// # Errors
    ///
    /// [`Failed`] if no member answers, or the process has 65,536 leases and locks.
    pub async fn lease(&self) -> Result<Lease, Failed> {
        Ok(self.process.request(self.ttl, None).await?.lease)
    }

    /// Ends the locks, leases and watches of this client and its clones, and refuses new ones.
    /// Leases that cannot be revoked within 2 s expire after their ttl.
    pub async fn stop(&self) {
        self.process.stop().await;
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("ttl", &self.ttl).finish_non_exhaustive()
    }
}
