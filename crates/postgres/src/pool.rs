//! Watches the user's connection pool, which can be unusable even though the server is healthy.
//!
//! This happens if all connections are stuck, or if they point to a standby after a failover. Both
//! cases appear in `Database::problems`, and read-only connections are also closed.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_core::exponential_backoff;

use crate::Database;
use crate::database::Shared;
use crate::link::Session;
use crate::worker::random_number;

/// The last known state of the pool.
#[derive(Default)]
pub(crate) struct Health {
    /// Whether a statement has failed as read-only since the last inspection.
    has_hit_standby: AtomicBool,
    /// Whether the last wait for a connection has timed out.
    is_exhausted: AtomicBool,
}

impl Health {
    pub(crate) fn note_standby(&self) {
        self.has_hit_standby.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Relaxed)
    }
}

/// Inspects the pool periodically, until the last `Database` is dropped or the pool is closed. Uses
/// no connection unless all are busy or a write has reached a standby.
pub(crate) async fn watch(shared: Weak<Shared>) {
    let task_id = random_number();
    let mut failures = 0_u32;
    loop {
        // Back off: as long as the address leads to a standby, each inspection closes the pool's
        // connections.
        tokio::time::sleep(exponential_backoff(PAUSE_MIN, PAUSE_MAX, failures)).await;
        let Some(database) = shared.upgrade().map(Database) else { return };
        if database.pool().is_closed() {
            return;
        }

        if let Some(problem) = inspect(&database).await {
            database.report_problem(task_id, "pool", problem);
            failures = failures.saturating_add(1);
        } else {
            database.clear_problem(task_id);
            failures = 0;
        }
    }
}

/// Returns a description of the pool's problem, if it has one.
async fn inspect(database: &Database) -> Option<&'static str> {
    let health = database.pool_health();
    let pool = database.pool();

    let is_busy = pool.num_idle() == 0 && pool.size() >= pool.options().get_max_connections();
    let is_exhausted = is_busy && matches!(pool.acquire().await, Err(sqlx::Error::PoolTimedOut));
    health.is_exhausted.store(is_exhausted, Ordering::Relaxed);
    if is_exhausted {
        return Some(EXHAUSTED);
    }

    let has_hit_standby = health.has_hit_standby.swap(false, Ordering::Relaxed);
    if has_hit_standby && close_read_only(database).await {
        // The replacement connections may reach the standby too, so check again next time.
        health.note_standby();
        return Some(READ_ONLY);
    }
    None
}

/// Closes the connections that cannot write, and returns whether there was one.
async fn close_read_only(database: &Database) -> bool {
    let mut has_closed = false;
    // Idle connections form a FIFO queue, so `size` tries reach each of them.
    for _ in 0..database.pool().size().max(1) {
        match database.with_timeout(close_if_read_only(database)).await {
            Ok(is_closed) => has_closed |= is_closed,
            Err(_) => break,
        }
    }
    has_closed
}

async fn close_if_read_only(database: &Database) -> sqlx::Result<bool> {
    let mut tx = Session::pooled(database).await?;
    let is_read_only: bool = tx.query_scalar(IS_READ_ONLY).fetch_one(tx.connection()).await?;
    // Dropping the session without a commit is what closes the connection.
    if !is_read_only {
        tx.commit().await?;
    }
    Ok(is_read_only)
}

const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(4);

pub(crate) const IS_READ_ONLY: &str = "select current_setting('transaction_read_only')::boolean";

const EXHAUSTED: &str = "no connection has become free within `acquire_timeout`: put timeouts \
                         around their use, or restart this replica if the network has dropped them";
const READ_ONLY: &str =
    "closed connections to a read-only server: point the address at the primary";
