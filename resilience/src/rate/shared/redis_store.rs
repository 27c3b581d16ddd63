//! The store of a shared limit in Redis or Valkey.

use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_core::{Bytes, Instant};
use redis::aio::ConnectionLike;
use redis::{AsyncConnectionConfig, Client, ErrorKind, RedisError, RedisResult, Script};
use sha2::{Digest as _, Sha256};

use super::store::BoxFuture;
use super::{Grant, Request, Store, StoreError};
use crate::Flight;
use crate::sync::Mutex;
use crate::system_timer::now;

/// A [`Store`] in Valkey, or in Redis 5 or newer. It needs tokio. Clones share one connection.
///
/// The store connects at its first request and after each failure, so a program can start while the
/// server is down, and follows a failover.
///
/// A request is one `EVALSHA`. The script is loaded again if the server has lost it. The user needs
/// the ACL `~quorate:limit:* +evalsha +script|load +time +mget +set`. A database other than 0 also
/// needs `+select`, and a cluster `+cluster|slots`.
///
/// # Format
///
/// The key of a bucket is `quorate:limit:2:` and the SHA-256 of [`Request::key`] in hexadecimal.
/// Its value has the fields of [`Bucket`](super::Bucket) in decimal, with spaces between them. A
/// missing tolerance counts as 0. The key expires a second after the bucket is full.
///
/// Release 0.1 has stored the key in the clear, after `quorate:limit:1:`. A missing bucket is
/// looked up there, with two more requests, until all those of its quota have expired. The key
/// `quorate:limit:since` has the time of the first connection for that.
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
pub struct RedisStore(Arc<Link>);

/// A connection that is opened on demand.
struct Link {
    connect: Box<dyn Fn() -> BoxFuture<'static, RedisResult<SendRequest>> + Send + Sync>,
    connection: Mutex<Option<SendRequest>>,
    connecting: Flight<(), Result<SendRequest, StoreError>>,
    /// An unfinished attempt, which the next request continues. Connecting can take longer than a
    /// request may, as when one node of a cluster hangs.
    attempt: Mutex<Option<Attempt>>,
}

struct Attempt {
    began_at: Instant,
    future: BoxFuture<'static, RedisResult<SendRequest>>,
}

/// Sends a request on a connection of any type.
type SendRequest = Arc<dyn Fn(&Request) -> BoxFuture<'_, RedisResult<Grant>> + Send + Sync>;

impl RedisStore {
    /// Makes a store for a URL such as `redis://user:password@host:6379/0`.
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

        Ok(Self::new(move || {
            let client = client.clone();
            // The defaults of the client would cut the timeout of the limiter short.
            let config = AsyncConnectionConfig::new()
                .set_connection_timeout(None)
                .set_response_timeout(None);
            async move { client.get_multiplexed_async_connection_with_config(&config).await }
        }))
    }

    /// Makes a store that calls `connect` for each new connection, such as one to a cluster, or to
    /// the primary that a sentinel names. Do not return a clone of an earlier connection, because
    /// its server may have become a replica.
    #[must_use]
    pub fn new<F, C>(connect: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = RedisResult<C>> + Send + 'static,
        C: ConnectionLike + Clone + Send + Sync + 'static,
    {
        let connect = move || -> BoxFuture<'static, RedisResult<SendRequest>> {
            let connecting = connect();
            Box::pin(async { prepare(connecting.await?).await })
        };
        Self(Arc::new(Link {
            connect: Box::new(connect),
            connection: Mutex::new(None),
            connecting: Flight::default(),
            attempt: Mutex::new(None),
        }))
    }
}

impl Store for RedisStore {
    async fn take(&self, request: &Request) -> Result<Grant, StoreError> {
        let link = &*self.0;
        let kept = link.connection.lock().clone();
        if let Some(send) = kept {
            match send(request).await {
                // Servers close idle connections, and a former primary becomes a replica. Neither
                // is an outage if a new connection works.
                Err(error) if error.is_connection_dropped() || is_from_replica(&error) => {}
                answer => return answer.map_err(explain),
            }
        }

        let send = match link.connecting.run((), || link.reconnect()).await {
            Ok(connected) => connected?,
            Err(panicked) => return Err(StoreError::Unavailable { reason: panicked.to_string() }),
        };
        send(request).await.map_err(explain)
    }

    fn reset(&self) {
        self.0.replace(None);
    }
}

impl fmt::Debug for RedisStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisStore").finish_non_exhaustive()
    }
}

impl Link {
    async fn reconnect(&self) -> Result<SendRequest, StoreError> {
        let expired = self.attempt.lock().take_if(|it| it.began_at + ATTEMPT_TIME_MAX < now());
        drop(expired);

        let connection = poll_fn(|cx| self.poll_attempt(cx)).await.map_err(explain)?;
        self.replace(Some(Arc::clone(&connection)));
        Ok(connection)
    }

    /// Polls the caller's code without the lock. `connecting` admits only one task here.
    fn poll_attempt(&self, cx: &mut Context<'_>) -> Poll<RedisResult<SendRequest>> {
        let unfinished = self.attempt.lock().take();
        let begin = || Attempt { began_at: now(), future: (self.connect)() };
        let mut attempt = unfinished.unwrap_or_else(begin);

        let polled = attempt.future.as_mut().poll(cx);
        if polled.is_pending() {
            *self.attempt.lock() = Some(attempt);
        }
        polled
    }

    fn replace(&self, connection: Option<SendRequest>) {
        // Dropping a connection wakes its task, so drop it after the lock is released.
        let former = std::mem::replace(&mut *self.connection.lock(), connection);
        drop(former);
    }
}

async fn prepare(
    mut connection: impl ConnectionLike + Clone + Send + Sync + 'static,
) -> RedisResult<SendRequest> {
    let since_seconds = SINCE.key("quorate:limit:since").invoke_async(&mut connection).await?;
    Ok(Arc::new(move |request| Box::pin(run_script(connection.clone(), since_seconds, request))))
}

async fn run_script(
    mut connection: impl ConnectionLike,
    since_seconds: u64,
    request: &Request,
) -> RedisResult<Grant> {
    if request.cells == 0 {
        // A ping also loads the script, to test the right `script|load`.
        SCRIPT.load_async(&mut connection).await?;
    }

    let hash = Bytes::copy_from_slice(&Sha256::digest(&request.key));
    let mut invocation = SCRIPT.key(format!("quorate:limit:2:{hash:x}"));
    invocation.arg(request.cells).arg(request.interval).arg(request.tolerance).arg(since_seconds);
    if let Some((cells, debt)) = invocation.invoke_async(&mut connection).await? {
        return Ok(Grant { cells, debt });
    }

    // The bucket is missing, and release 0.1 may have stored one.
    let mut read = redis::cmd("MGET");
    read.arg([b"quorate:limit:1:", &request.key[..]].concat());
    let (old_bucket,): (Option<Vec<u8>>,) = read.query_async(&mut connection).await?;
    invocation.arg(old_bucket.unwrap_or_default());
    let (cells, debt) = invocation.invoke_async(&mut connection).await?;
    Ok(Grant { cells, debt })
}

/// Before version 7, Redis wraps the error of a command in a script in one of its own.
fn is_from_replica(error: &RedisError) -> bool {
    matches!(error.code(), Some("READONLY" | "REDIRECT" | "MASTERDOWN"))
        || error.detail().is_some_and(|detail| detail.contains("READONLY"))
}

/// Leaves out the text of the server, which may quote a password or a key. Errors that are not
/// listed count as temporary, such as `LOADING`, `BUSY`, `OOM`, `NOREPLICAS` and `CLUSTERDOWN`.
fn explain(error: RedisError) -> StoreError {
    let unavailable = |reason: &str| StoreError::Unavailable { reason: reason.into() };
    let misconfigured = |reason: &str| StoreError::Misconfigured { reason: reason.into() };
    let has_text = |text: &&str| error.detail().is_some_and(|detail| detail.contains(text));

    match (error.kind(), error.code()) {
        _ if error.is_io_error() => unavailable(&error.to_string()),
        _ if is_from_replica(&error) => unavailable("the server is a replica: name the primary"),
        _ if has_text(&"max number of clients") => unavailable("the server has too many clients"),
        (ErrorKind::Parse | ErrorKind::UnexpectedReturnType, _) => {
            unavailable("the server does not answer like Redis")
        }

        (ErrorKind::AuthenticationFailed, _) | (_, Some("NOAUTH" | "WRONGPASS")) => {
            misconfigured("the user or the password is wrong or missing")
        }
        (_, code) if code == Some("NOPERM") || REFUSALS.iter().any(has_text) => misconfigured(
            "the server refuses a command: check the number of the database, and allow \
             `~quorate:limit:* +evalsha +script|load +time +mget +set +select +cluster|slots`",
        ),
        (_, Some("MOVED")) => {
            misconfigured("the server is part of a cluster: pass a cluster connection")
        }
        (ErrorKind::InvalidClientConfig, _) => {
            misconfigured("the settings of the client are invalid")
        }

        (_, code) => unavailable(code.unwrap_or_else(|| error.category())),
    }
}

static SCRIPT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("take.lua")));
static SINCE: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("since.lua")));

/// After this time, a new attempt replaces one that hangs, because the address may have moved.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(5);

/// The texts after the general code `ERR` that show a wrong setup.
const REFUSALS: [&str; 7] = [
    "unknown command",
    "has no permissions",
    "ACL failure",
    "user executing the script can't",
    "DB index is out of range",
    "SELECT is not allowed",
    "NOPERM",
];
