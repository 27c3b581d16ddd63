//! The savepoint in which `Database::guard` runs the user's work.
//!
//! We cannot use the nested transactions of sqlx, for two reasons. If one is dropped while it
//! begins or ends, it rolls back the caller's earlier work, and the commit still succeeds. Also,
//! sqlx does not release a savepoint after a rollback, and a few thousand of those exhaust the
//! server's lock table.

use sqlx::{AssertSqlSafe, PgConnection};

/// An open savepoint. If it is dropped, its transaction cannot commit. This keeps cancelled work
/// from being committed without its idempotency record.
pub(crate) struct Savepoint {
    depth: u32,
}

tokio::task_local! {
    /// The nesting depth of guards, which gives each savepoint and cursor a unique name.
    static DEPTH: u32;
}

impl Savepoint {
    pub(crate) async fn begin(tx: &mut PgConnection) -> sqlx::Result<Self> {
        let savepoint = Self { depth: DEPTH.try_with(|depth| depth + 1).unwrap_or(1) };
        savepoint.run(tx, BEGIN).await?;
        Ok(savepoint)
    }

    /// Runs `work`, so that any savepoint inside it gets the next depth.
    pub(crate) async fn enclose<T>(&self, work: impl Future<Output = T>) -> T {
        DEPTH.scope(self.depth, work).await
    }

    pub(crate) async fn release(self, tx: &mut PgConnection) -> sqlx::Result<()> {
        self.run(tx, "close {name}; release {name}").await
    }

    pub(crate) async fn roll_back(self, tx: &mut PgConnection) -> sqlx::Result<()> {
        // The rollback also closes the cursor.
        self.run(tx, "rollback to {name}; release {name}").await
    }

    async fn run(&self, tx: &mut PgConnection, statements: &str) -> sqlx::Result<()> {
        let statements = statements.replace("{name}", &format!("quorate_guard_{}", self.depth));
        sqlx::raw_sql(AssertSqlSafe(statements)).execute(tx).await.map(drop)
    }
}

/// Opens the savepoint, and a cursor that makes the commit fail unless it is closed first.
///
/// PostgreSQL evaluates every open `with hold` cursor at commit. This one reads a setting that does
/// not exist, whose name becomes the error message. No write is needed.
const BEGIN: &str = "
    savepoint {name};
    declare {name} cursor with hold for
    select current_setting('a guard was dropped before its end: retry the whole transaction')";
