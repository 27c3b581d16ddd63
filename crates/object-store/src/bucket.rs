//! The handle of a bucket.

pub(crate) mod explain;
mod objects;
mod probe;
#[cfg(feature = "s3")]
mod pruning;
mod rereading;
pub(crate) mod url;

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use object_store::ObjectStore;
use quorate_clocks::Generation;

use self::objects::Objects;
use self::rereading::Rereading;
use self::url::{Location, Retries};
use crate::client::Rule;
use crate::driver::{self, Driver, Store};
use crate::election::observation::Observations;
use crate::{Config, Election, Error, Log, LogStorage, Reader};

/// A handle to the elections and logs under one prefix of a bucket. It is cheap to clone. The
/// [crate](crate) documentation has an example.
///
/// The name of an election or a log is any string of 1 to 255 bytes. Names are percent-encoded, so
/// every byte other than an ASCII letter, a digit, `-` or `_` counts as three.
///
/// No lifecycle rule may expire the objects under the prefix. `docs/operating.md` in the repository
/// explains how to set up the bucket. Readers with [`Config::is_read_only`] only need permission to
/// get and list, and can also start on a full store.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn Store>,
    pub(crate) config: Config,
    observations: Observations,
    /// The finding of the check at the start.
    probe_problem: Option<String>,
}

impl Bucket {
    /// Opens `s3://bucket/prefix`, or a new in-process store for `memory://`. Sends eight requests
    /// to verify that the server honors conditional writes.
    ///
    /// Reads `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_REGION`, `AWS_ENDPOINT_URL` and the
    /// other variables that [`object_store`] supports, but not `~/.aws`. `AWS_CA_BUNDLE` names a
    /// private certificate authority. Without keys, the role of the machine or container is used.
    /// Query parameters override the variables, as in
    /// `s3://shop/quorate?endpoint=http://127.0.0.1:9000&region=eu-west-1`. Uploads carry a
    /// checksum, unless you add `checksum_algorithm=none` for a server that rejects it.
    ///
    /// With versioning, each commit and each renewal deletes the version that it has replaced.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`], [`Error::NoBucket`], [`Error::Denied`] or [`Error::Unsupported`], and
    /// [`Error::Unavailable`] after the timeout.
    pub async fn from_url(url: &str) -> Result<Self, Error> {
        Self::from_url_with(url, Config::default()).await
    }

    /// Like [`from_url`](Self::from_url), with other settings.
    ///
    /// # Errors
    ///
    /// The errors of [`from_url`](Self::from_url).
    pub async fn from_url_with(url: &str, config: Config) -> Result<Self, Error> {
        let store = Location::parse(url, Retries::ByCores)?.into_store(config.is_read_only);
        Self::start(store, config).await
    }

    /// Opens a store of your own, such as that of another cloud.
    /// [`PrefixStore`](object_store::prefix::PrefixStore) adds a prefix. Replaced versions stay.
    ///
    /// Build a store for this purpose alone. A shared one may have connections on your runtime, and
    /// blocking code would then delay the renewals of leases.
    ///
    /// # Errors
    ///
    /// The errors of [`from_url`](Self::from_url).
    pub async fn open(store: impl ObjectStore, config: Config) -> Result<Self, Error> {
        let objects = Objects { store: Box::new(store), is_read_only: config.is_read_only };
        Self::start(Arc::new(objects), config).await
    }

    async fn start(mut store: Arc<dyn Store>, config: Config) -> Result<Self, Error> {
        config.check()?;
        let findings = probe::check(&store, &config).await?;
        if findings.recreates_objects {
            store = Arc::new(Rereading::new(store));
        }
        let probe_problem = findings.problem;
        Ok(Self { store, config, observations: Observations::default(), probe_problem })
    }

    /// Returns one line for each fault of the setup that fails no call, but raises the costs. Each
    /// line names its cure. Alert on them.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.probe_problem.iter().cloned().chain(self.store.problem()).collect()
    }

    /// Returns the election `name`.
    pub fn election(&self, name: &str) -> Election {
        Election::on(Arc::clone(&self.store), self.observations.clone(), name)
    }

    /// Opens the log `name` for writing, and creates it if it is new. This fences the former
    /// writer, also one in this process.
    ///
    /// `token` is the fencing token of the leader, such as [`Lock::token`](crate::Lock::token). The
    /// log stores it, so a former leader cannot take the log back. Use one election for each log.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if the log was opened with a greater token. [`Error::Missing`],
    /// [`Error::Corrupt`] or [`Error::RolledBack`] if another program has changed the manifest. The
    /// former writer may be fenced even if the call fails with [`Error::Unavailable`], or is
    /// dropped.
    pub async fn log(&self, name: &str, token: Generation) -> Result<Log, Error> {
        Log::open(self.clone(), name, token).await
    }

    /// Returns a reader that begins at the low-water mark of the log `name`.
    pub fn reader(&self, name: &str) -> Reader {
        Reader::new(self.clone(), name)
    }

    /// Opens the log `name` as the storage of a core, like [`log`](Self::log).
    ///
    /// # Errors
    ///
    /// The errors of [`log`](Self::log).
    pub async fn storage<R>(&self, name: &str, token: Generation) -> Result<LogStorage<R>, Error> {
        LogStorage::open(self, name, token).await
    }

    /// Returns the argument for `Host::builder(config).storage(..)`, with which a host needs no
    /// disk. Each part gets the [`log`](Self::log) `host/part`, so each host needs its own name.
    pub fn storages(
        &self,
        host: &str,
        token: Generation,
    ) -> impl Fn(&str) -> io::Result<LogStorage<Bytes>> + Send + use<> {
        let bucket = self.clone();
        let host = host.to_owned();
        move |part| {
            let bucket = bucket.clone();
            let name = format!("{host}/{part}");
            let open = async move { bucket.storage(&name, token).await };
            driver::block_on(open).map_err(io::Error::other)
        }
    }

    pub(crate) fn drive<R: Rule>(&self, rule: R) -> Result<Driver<R>, Error> {
        Driver::new(&self.store, rule, self.config.timeout)
    }
}

/// Leaves out the store, whose own output may have credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket").field("config", &self.config).finish_non_exhaustive()
    }
}
