//! The store of a shared limit in Redis or Valkey.

use std::fmt;
use std::sync::{Arc, LazyLock};

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{AsyncConnectionConfig, Client, ErrorKind, RedisError, RedisResult, Script};

use super::store::BoxFuture;
use super::{Grant, Request, Store, StoreError};
use crate::Flight;
use crate::sync::Mutex;

/// A [`Store`] in Valkey, or in Redis 5 or newer. It needs tokio. Clones share one connection.
///
/// A request is one `EVALSHA`. The script is loaded again if the server has lost it. The user needs
/// the ACL `~quorate:limit:* +evalsha +script|load +time +mget +set`.
///
/// # Format
///
/// The key of a bucket is `quorate:limit:1:INTERVAL:BURST:NAME_LENGTH:NAME:KEY`, where 1 is the
/// version. Its value has the fields of [`Bucket`](super::Bucket) in decimal, with spaces between
/// them. A missing tolerance counts as 0. The key expires a second after the bucket is full.
/// Keys are stored as they are, so pass a hash of a secret one.
///
/// # Examples
///
/// ```no_run
/// use quorate_resilience::rate::shared::RedisStore;
/// use quorate_resilience::{Quota, SharedLimiter};
///
/// async fn limiter(url: &str) -> Result<SharedLimiter, Box<dyn std::error::Error>> {
///     let limiter = SharedLimiter::new("api", RedisStore::from_url(url)?, Quota::per_second(9))?;
///     limiter.ping().await?;
///     Ok(limiter)
/// }
/// ```
#[doc(alias = "valkey")]
#[derive(Clone)]
pub struct RedisStore {
    source: Source,
}

#[derive(Clone)]
enum Source {
    Url(Arc<Link>),
    Connection(Arc<RunScript>),
}

type RunScript = dyn Fn(&Request) -> BoxFuture<'_, RedisResult<Grant>> + Send + Sync;

impl RedisStore {
    /// Makes a store for a URL such as `redis://user:password@host:6379/0`. It connects at its
    /// first request and after each failure, so a program can start while the server is down.
    ///
    /// For `rediss://`, turn on a TLS feature of the crate `redis`, such as `tokio-rustls-comp`.
    ///
    /// # Errors
    ///
    /// [`StoreError::Misconfigured`] if the URL is invalid.
    pub fn from_url(url: &str) -> Result<Self, StoreError> {
        // The error of the client may quote a part of the URL.
        let client = Client::open(url).map_err(|_| StoreError::Misconfigured {
            reason: "the URL must look like redis://user:password@host:6379/0, and rediss:// \
                     needs a TLS feature of the crate redis"
                .into(),
        })?;
        let link = Link { client, connection: Mutex::new(None), connecting: Flight::default() };
        Ok(Self { source: Source::Url(Arc::new(link)) })
    }

    /// Makes a store on a connection of yours. Pass one that reconnects by itself, such as that
    /// of the feature `connection-manager` of `redis`.
    #[must_use]
    pub fn new(connection: impl ConnectionLike + Clone + Send + Sync + 'static) -> Self {
        let run: Arc<RunScript> =
            Arc::new(move |request| Box::pin(run_script(connection.clone(), request)));
        Self { source: Source::Connection(run) }
    }
}

impl Store for RedisStore {
    async fn take(&self, request: &Request) -> Result<Grant, StoreError> {
        match &self.source {
            Source::Url(link) => link.take(request).await,
            Source::Connection(run) => run(request).await.map_err(explain),
        }
    }

    fn reset(&self) {
        if let Source::Url(link) = &self.source {
            link.replace(None);
        }
    }
}

impl fmt::Debug for RedisStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisStore").finish_non_exhaustive()
    }
}

/// A connection that is opened on demand.
struct Link {
    client: Client,
    connection: Mutex<Option<MultiplexedConnection>>,
    connecting: Flight<(), Result<MultiplexedConnection, StoreError>>,
}

impl Link {
    async fn take(&self, request: &Request) -> Result<Grant, StoreError> {
        let kept = self.connection.lock().clone();
        if let Some(connection) = kept {
            match run_script(connection, request).await {
                // Servers close idle connections. That is no outage if a new one works.
                Err(error) if error.is_connection_dropped() => {}
                answer => return answer.map_err(explain),
            }
        }

        let connection = match self.connecting.run((), || self.connect()).await {
            Ok(connected) => connected?,
            Err(panicked) => return Err(StoreError::Unavailable { reason: panicked.to_string() }),
        };
        run_script(connection, request).await.map_err(explain)
    }

    async fn connect(&self) -> Result<MultiplexedConnection, StoreError> {
        // The defaults of the client would cut the timeout of the limiter short.
        let config =
            AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let connected = self.client.get_multiplexed_async_connection_with_config(&config).await;

        let connection = connected.map_err(explain)?;
        self.replace(Some(connection.clone()));
        Ok(connection)
    }

    fn replace(&self, connection: Option<MultiplexedConnection>) {
        // Dropping a connection wakes its task, so drop it after the lock is released.
        let former = std::mem::replace(&mut *self.connection.lock(), connection);
        drop(former);
    }
}

async fn run_script(mut connection: impl ConnectionLike, request: &Request) -> RedisResult<Grant> {
    let mut invocation = SCRIPT.key([KEY_PREFIX, &request.key].concat());
    invocation.arg(request.cells).arg(request.interval).arg(request.tolerance);
    let (cells, debt) = invocation.invoke_async(&mut connection).await?;
    Ok(Grant { cells, debt })
}

/// Leaves out the text of the server, which may quote a password or a key.
fn explain(error: RedisError) -> StoreError {
    if error.is_io_error() {
        return StoreError::Unavailable { reason: error.to_string() };
    }
    // A full server uses the same code as for an unknown command.
    if error.detail().is_some_and(|detail| detail.contains("max number of clients")) {
        return StoreError::Unavailable { reason: "the server has too many clients".into() };
    }

    let reason = match (error.kind(), error.code()) {
        (ErrorKind::AuthenticationFailed, _) | (_, Some("NOAUTH" | "WRONGPASS")) => {
            "the user or the password is wrong or missing"
        }
        (_, Some("NOPERM" | "ERR")) => {
            "the server refuses a command: check the number of the database, and allow \
             `~quorate:limit:* +evalsha +script|load +time +mget +set`"
        }
        (_, Some("MOVED")) => "the server is part of a cluster: pass a cluster connection",
        (ErrorKind::InvalidClientConfig, _) => "the settings of the client are invalid",
        (ErrorKind::Parse | ErrorKind::UnexpectedReturnType, _) => {
            "the server does not answer like Redis"
        }
        (_, code) => {
            let reason = code.unwrap_or_else(|| error.category()).to_owned();
            return StoreError::Unavailable { reason };
        }
    };
    StoreError::Misconfigured { reason: reason.into() }
}

static SCRIPT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("take.lua")));

const KEY_PREFIX: &[u8] = b"quorate:limit:1:";
