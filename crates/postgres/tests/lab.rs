//! A new database for each test.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_harness::guide;
use quorate_harness::postgres::Server;
use quorate_postgres::saga::{SagaId, Sagas};
use quorate_postgres::{Answer, Call, Config, Database, Error, Operation, migrations};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, PgPool, PgTransaction, Row as _};

/// A database with the schema of the crate, and with the table `effects`.
///
/// Replicas have only the rights that the operating guide prints. A superuser migrates the schema,
/// and runs the statements of the test.
pub(crate) struct Lab {
    pub(crate) database: Database,
    admin: PgPool,
    pub(crate) name: String,
    pub(crate) server: Arc<Server>,
}

impl Lab {
    /// Makes a database on the server that concurrent tests share.
    pub(crate) async fn new() -> Option<Self> {
        static SHARED: Mutex<Weak<Server>> = Mutex::new(Weak::new());
        let server = {
            let mut shared = SHARED.lock();
            let server = shared.upgrade().or_else(|| Server::start().map(Arc::new))?;
            *shared = Arc::downgrade(&server);
            server
        };
        Some(Self::on(server, "").await)
    }

    /// Makes a database on a server that the test may crash.
    pub(crate) async fn alone(settings: &[&str]) -> Option<Self> {
        Some(Self::on(Server::with_settings(settings)?.into(), "").await)
    }

    pub(crate) async fn on(server: Arc<Server>, options: &str) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("test_{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let mut admin = PgConnection::connect(&server.url("postgres")).await.unwrap();
        let create = format!("create database {name} template template0 {options}");
        sqlx::raw_sql(AssertSqlSafe(create)).execute(&mut admin).await.unwrap();

        let mut owner = PgConnection::connect(&server.url(&name)).await.unwrap();
        let setup = [
            migrations("quorate").unwrap().concat(),
            APPLICATION.to_owned(),
            guide::block_with("grant usage on schema").replace("quorate_shop", "quorate"),
            format!("update quorate.numbering set last_position = {POSITION_ZERO}"),
        ];
        sqlx::raw_sql(AssertSqlSafe(setup.concat())).execute(&mut owner).await.unwrap();
        Self::open(server, name).await
    }

    async fn open(server: Arc<Server>, name: String) -> Self {
        let admin = pool(&server.url(&name), 10);
        let database = open(&as_replica(&server.url(&name)), |_| {}).await.unwrap();
        Self { database, admin, name, server }
    }

    /// Opens the same database at `server`, with a pool on the present runtime.
    pub(crate) async fn reopen(&self, server: Arc<Server>) -> Self {
        Self::open(server, self.name.clone()).await
    }

    pub(crate) fn with(self, database: Database) -> Self {
        Self { database, ..self }
    }

    pub(crate) async fn standby(&self) -> Self {
        self.reopen(self.server.standby().into()).await
    }

    /// Ends `primary`, and then starts and promotes this stopped standby.
    pub(crate) async fn take_over_from(&self, primary: &Self) {
        primary.server.crash();
        self.server.resume();
        assert_eq!(self.show("select pg_promote()").await, "t");
    }

    /// Runs `request` while a synchronous standby is down, restarts the primary during its commit,
    /// and asserts that a repeat waits for the standby. Returns the standby after its promotion.
    pub(crate) async fn repeat_without_standby(&self, mut request: impl AsyncFnMut()) -> Self {
        let standby = self.standby().await;
        standby.server.shut_down();
        self.run("alter system set synchronous_standby_names = '*'").await;
        self.server.shut_down();
        self.server.resume();
        // The setting holds only once the checkpointer runs.
        self.run("checkpoint").await;

        let waiting = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'";
        tokio::select! {
            () = request() => panic!("the request has not waited"),
            () = self.until(waiting, "1") => {}
        }
        self.server.crash();
        self.server.resume();
        self.run("checkpoint").await;

        let mut repeat = std::pin::pin!(request());
        tokio::select! {
            () = &mut repeat => panic!("the repeat has not waited"),
            () = self.until(waiting, "1") => {}
        }
        standby.server.resume();
        soon(repeat).await;

        standby.server.shut_down();
        standby.take_over_from(self).await;
        standby
    }

    pub(crate) fn url(&self) -> String {
        as_replica(&self.admin_url())
    }

    pub(crate) fn admin_url(&self) -> String {
        self.server.url(&self.name)
    }

    /// Returns the URL through a proxy or a pooler. Each statement is sent with its text.
    pub(crate) fn url_through(&self, port: u16) -> String {
        let url = self.url().replace(&format!(":{}/", self.server.port()), &format!(":{port}/"));
        url + "&statement-cache-capacity=0"
    }

    /// Opens the database as another replica does.
    pub(crate) async fn replica(&self, adjust: impl FnOnce(&mut Config)) -> Database {
        open(&self.url(), adjust).await.unwrap()
    }

    /// Opens the database as a replica that may migrate.
    pub(crate) async fn as_owner(&self, adjust: impl FnOnce(&mut Config)) -> Database {
        open(&self.admin_url(), adjust).await.unwrap()
    }

    /// Lets relays raise the positions to the clock, as they do outside of tests.
    pub(crate) async fn use_real_positions(&self) {
        self.run("update quorate.numbering set last_position = 0").await;
    }

    /// Lets a test make sagas older, which would else count as restored.
    pub(crate) async fn age_schema(&self) {
        self.run("update quorate.lineage set began_at = null, written_by = default").await;
    }

    pub(crate) async fn begin(&self) -> PgTransaction<'static> {
        self.database.pool().begin().await.unwrap()
    }

    pub(crate) async fn run(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.admin).await.expect(sql);
    }

    /// Returns the result of a query as text: columns between `|`, and rows between spaces.
    pub(crate) async fn show(&self, sql: &str) -> String {
        let mut lines = Vec::new();
        for row in sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(&self.admin).await.expect(sql) {
            let column = |index| row.get_unchecked::<Option<&str>, _>(index).unwrap_or_default();
            lines.push(Vec::from_iter((0..row.len()).map(column)).join("|"));
        }
        lines.join(" ")
    }

    pub(crate) async fn effects(&self) -> String {
        self.show("select change from effects").await
    }

    /// Waits until the query has the result `expected`.
    pub(crate) async fn until(&self, sql: &str, expected: &str) {
        if !holds_soon(async || self.show(sql).await == expected).await {
            assert_eq!(self.show(sql).await, expected, "{sql}");
        }
    }

    /// Waits until a statement waits for a lock.
    pub(crate) async fn until_blocked(&self) {
        let sql = "select count(*) from pg_stat_activity
                   where datname = current_database() and wait_event_type = 'Lock'";
        self.until(sql, "1").await;
    }

    pub(crate) async fn submit(&self, sagas: &Sagas, ids: impl IntoIterator<Item = u128>) {
        let mut tx = self.begin().await;
        for id in ids {
            sagas.submit(&mut tx, SagaId(id), "trip", "input").await.unwrap();
        }
        tx.commit().await.unwrap();
    }

    pub(crate) async fn publish(&self, payloads: &[&str]) {
        let mut tx = self.begin().await;
        for payload in payloads {
            self.database.publish(&mut tx, "topic", "key", payload).await.unwrap();
        }
        tx.commit().await.unwrap();
    }
}

/// Opens a database whose leases do not expire during a test, unless `adjust` says so.
pub(crate) async fn open(url: &str, adjust: impl FnOnce(&mut Config)) -> Result<Database, Error> {
    let mut config = config();
    config.lease = Duration::from_secs(600);
    adjust(&mut config);
    Database::open(pool(url, 10), config).await
}

pub(crate) fn config() -> Config {
    let mut config = Config::new("shop");
    config.schema = "quorate".into();
    config
}

/// Gives the service of the lab a second schema.
pub(crate) fn start_in(config: &mut Config, schema: &str) {
    config.schema = schema.into();
    config.starts_empty = true;
}

fn as_replica(url: &str) -> String {
    url.replace("postgres@", "shop@")
}

pub(crate) fn pool(url: &str, size: u32) -> PgPool {
    PgPoolOptions::new().max_connections(size).connect_lazy(url).unwrap()
}

pub(crate) const fn short_lease(config: &mut Config) {
    config.lease = Duration::from_secs(2);
}

/// Guards work that adds a row to `effects`, and then gives `answer`.
pub(crate) async fn guard_in(
    database: &Database,
    tx: &mut PgTransaction<'_>,
    call: &Call,
    answer: Answer,
) -> Result<Answer, Error> {
    let change = match call.operation() {
        Operation::Try => 1,
        Operation::Confirm => 0,
        Operation::Cancel => -1,
    };
    let guarded = database.guard(tx, call, async |tx| {
        sqlx::query("insert into effects values ($1)").bind(change).execute(&mut **tx).await?;
        Ok(answer)
    });
    guarded.await
}

/// Does the same in a transaction of its own, which commits even after an error.
pub(crate) async fn guard(
    database: &Database,
    call: &Call,
    answer: Answer,
) -> Result<Answer, Error> {
    let mut tx = database.pool().begin().await?;
    let result = guard_in(database, &mut tx, call, answer).await;
    tx.commit().await?;
    result
}

pub(crate) fn done(output: &'static str) -> Answer {
    Answer::Done(output.into())
}

pub(crate) fn refused(reason: &'static str) -> Answer {
    Answer::Refused(reason.into())
}

/// Awaits `future`, and fails instead of hanging.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("the test hangs")
}

#[must_use]
pub(crate) async fn holds_soon(mut condition: impl AsyncFnMut() -> bool) -> bool {
    let polling = async {
        while !condition().await {
            pause(10).await;
        }
    };
    tokio::time::timeout(PATIENCE, polling).await.is_ok()
}

pub(crate) async fn has_metric(database: &Database, line: &str) -> bool {
    database.metrics().await.contains(&format!("\nquorate_postgres_{line}\n"))
}

pub(crate) async fn pause(milliseconds: u64) {
    tokio::time::sleep(Duration::from_millis(milliseconds)).await;
}

/// Bytes that break text columns, quoting and the name of the schema in statements.
pub(crate) const ODD: &[u8] = b"it's \"odd\"; -- {schema} \\x00 $1 \0 \xff\xfe";

/// Positions begin here, far ahead of the clock. So they never jump, and tests count them from 1.
pub(crate) const POSITION_ZERO: u64 = 8_000_000_000_000_000;

/// The role of the replicas, and its own tables. Concurrent tests may create the role too.
const APPLICATION: &str = "
    do $$ begin create role shop login;
    exception when duplicate_object or unique_violation then null; end $$;
    alter default privileges in schema public grant all on tables to shop;
    alter default privileges in schema public grant all on sequences to shop;
    create table effects (change integer not null);";

const PATIENCE: Duration = Duration::from_secs(180);
