//! Leader election and locks with fencing tokens, on a row of the table `leases`.
//!
//! The algorithm, the handles and their guarantees are those of `quorate-object-store`. The leader
//! updates its row four times per ttl, which is 10 s by default. Unlike an advisory lock, a lease
//! needs no session, so it works through PgBouncer and survives a short server restart.
//!
//! A failover that loses recent commits can leave two leaders until the next renewal, so check the
//! fencing token on every write.
//!
//! # Examples
//!
//! ```no_run
//! use quorate_postgres::Database;
//! use quorate_postgres::election::Error;
//!
//! async fn bill(database: &Database) -> Result<(), Error> {
//!     let lock = database.election("billing").campaign().await?;
//!     println!("billing, with the fencing token {}", lock.token());
//!     lock.unlock().await
//! }
//! ```

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_object_store::internal::{
    Activity, Condition, Observations, Request, Response, Store, Version,
};
use sqlx::PgConnection;
use tokio::sync::Semaphore;

use crate::Database;
use crate::link::Link;

#[doc(inline)]
pub use quorate_object_store::{Election, Error, Generation, Leader, Lock};

impl Database {
    /// Returns the election `name`. The [module](crate::election) has an example.
    ///
    /// All elections of this handle share up to four connections outside of your pool, so a busy
    /// pool delays no renewal.
    pub fn election(&self, name: &str) -> Election {
        let observations = self.0.elections.observations.clone();
        Election::on(Arc::new(Leases(self.clone())), observations, name)
    }
}

/// The state that the elections of one `Database` share.
pub(crate) struct Elections {
    /// Each lease as this process last saw it, and when it first saw that state.
    observations: Observations,
    idle_connections: Mutex<Vec<PgConnection>>,
    /// Limits the connections in use to [`CONNECTIONS_MAX`].
    slots: Semaphore,
}

/// Presents the table `leases` as a compare-and-set store. A record serves as its own version,
/// because an election never writes the same record twice.
struct Leases(Database);

impl Leases {
    async fn attempt(&self, request: Request) -> Result<Response, crate::Error> {
        let database = &self.0;
        let Elections { idle_connections, slots, .. } = &database.0.elections;
        let _slot = slots.acquire().await;
        let connection = idle_connections.lock().pop();
        let mut link = Link { database: database.clone(), connection };

        let response = database.with_timeout(transact(&mut link, request)).await;
        match link.connection {
            Some(connection) => idle_connections.lock().push(connection),
            // The connection failed and was closed. The idle ones are probably dead too.
            None => idle_connections.lock().clear(),
        }
        response
    }
}

impl Store for Leases {
    fn call(&self, request: Request, _: Activity) -> BoxFuture<'_, Result<Response, Error>> {
        self.attempt(request).map(|result| result.map_err(|error| explain(&error))).boxed()
    }
}

impl Default for Elections {
    fn default() -> Self {
        Self {
            observations: Observations::default(),
            idle_connections: Mutex::default(),
            slots: Semaphore::new(CONNECTIONS_MAX),
        }
    }
}

/// Runs one request of the election as a transaction.
async fn transact(link: &mut Link, request: Request) -> sqlx::Result<Response> {
    let mut session = link.begin().await?;
    let query = match &request {
        Request::Get { key, .. } => session.query_scalar(READ).bind(key.as_bytes()),
        Request::Put { key, content, condition: Condition::IfAbsent } => {
            session.query_scalar(CREATE).bind(key.as_bytes()).bind(&content[..])
        }
        Request::Put { key, content, condition: Condition::IfVersion(expected) } => {
            let swap = session.query_scalar(SWAP);
            swap.bind(key.as_bytes()).bind(&content[..]).bind(&expected.tag[..])
        }
        _ => unreachable!("an election only reads, and writes under a condition"),
    };
    let stored: Option<Vec<u8>> = query.fetch_optional(session.connection()).await?;
    session.commit().await?;

    let version_of = |tag| Version { tag, generation: None };
    Ok(match (request, stored.map(Bytes::from)) {
        // Both writes return the resulting record, which shows whether the condition held.
        (Request::Put { content, .. }, Some(stored)) if stored == content => {
            Response::Written(version_of(stored))
        }
        (Request::Put { .. }, _) => Response::Refused,
        (_, Some(content)) => Response::Found { version: version_of(content.clone()), content },
        (_, None) => Response::Absent,
    })
}

/// Converts an error of this crate to the error type of elections.
fn explain(error: &crate::Error) -> Error {
    let reason = error.to_string();
    match error {
        crate::Error::NoRight { .. } => Error::Denied { reason },
        crate::Error::Database(_) => Error::Unavailable { reason },
        _ => Error::Invalid { reason },
    }
}

/// More than one, so that a retry does not queue behind an attempt whose connection hangs.
const CONNECTIONS_MAX: usize = 4;

const READ: &str = "select record from {schema}.leases where name = $1";

/// This statement and [`SWAP`] rewrite the row even if their condition fails. A restarted primary
/// can show commits that its synchronous standby lacks. Writing makes our commit wait for the
/// standby, so we never act on a record that a failover could lose.
const CREATE: &str = "
    insert into {schema}.leases as lease (name, record) values ($1, $2)
    on conflict (name) do update set record = lease.record
    returning record";

const SWAP: &str = "
    update {schema}.leases set record = case when record = $3 then $2 else record end
    where name = $1
    returning record";
