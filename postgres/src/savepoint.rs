//! The savepoint around guarded work.
//!
//! A nested transaction of sqlx does not serve here. Dropped while it begins or ends, it rolls back
//! earlier work of its caller, whose commit then succeeds. It also keeps each savepoint that it has
//! rolled back, and some thousands of them exhaust the locks of the server.

use sqlx::{AssertSqlSafe, PgConnection};

/// An open savepoint. If it is dropped, the commit of its transaction fails.
pub(crate) struct Savepoint {
    depth: u32,
}

tokio::task_local! {
    /// The number of guards around the running code. Each needs a cursor with a name of its own.
    static DEPTH: u32;
}

impl Savepoint {
    pub(crate) async fn begin(tx: &mut PgConnection) -> sqlx::Result<Self> {
        let savepoint = Self { depth: DEPTH.try_with(|depth| depth + 1).unwrap_or(1) };
        savepoint.run(tx, BEGIN).await?;
        Ok(savepoint)
    }

    /// Awaits work that may begin savepoints itself.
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

/// A commit evaluates each open cursor `with hold`, and this one fails. It costs no write.
const BEGIN: &str = "
    savepoint {name};
    declare {name} cursor with hold for
    select current_setting('a guard was dropped before its end: repeat the whole transaction')";
