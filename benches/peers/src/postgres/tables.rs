//! A schema of ours, with or without old rows.

use futures::future::try_join_all;
use quorate_harness::postgres::Server;
use quorate_postgres::{Config, Database};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, PgPool};

use super::Result;

pub struct Tables {
    pub database: Database,
    schema: &'static str,
    old_rows: i64,
}

impl Tables {
    pub async fn create(pool: &PgPool, schema: &'static str, old_rows: i64) -> Result<Self> {
        let mut config = Config::new(schema);
        config.schema = schema.to_owned();
        let database = Database::open(pool.clone(), config).await?;
        let tables = Self { database, schema, old_rows };
        tables.execute("create table if not exists charges (cents bigint)").await?;
        if old_rows > 0 {
            tables.execute(&FILL.replace("{count}", &old_rows.to_string())).await?;
            // Otherwise the server would do this work during the rounds.
            tables.execute("vacuum analyze {schema}.sagas, {schema}.events, {schema}.keys").await?;
            tables.execute("checkpoint").await?;
        }
        Ok(tables)
    }

    /// Empties all tables except those with old rows.
    pub async fn reset(&self) -> Result<()> {
        if self.old_rows == 0 {
            self.execute("truncate {schema}.sagas, {schema}.events, {schema}.keys").await?;
        }
        self.execute("truncate charges, {schema}.outbox").await?;
        self.execute("truncate {schema}.saga_queue, {schema}.saga_changes").await
    }

    pub async fn execute(&self, statements: &str) -> Result<()> {
        sqlx::raw_sql(AssertSqlSafe(self.sql(statements))).execute(self.database.pool()).await?;
        Ok(())
    }

    pub async fn count(&self, rows: &str) -> Result<i64> {
        count(self.database.pool(), &self.sql(rows)).await
    }

    pub fn sql(&self, template: &str) -> String {
        template.replace("{schema}", self.schema)
    }
}

/// Returns a pool whose connections are all open.
pub async fn connect(server: &Server) -> Result<PgPool> {
    let options = PgPoolOptions::new().max_connections(CONNECTIONS);
    let pool = options.connect(&server.url("postgres")).await?;
    try_join_all((0..CONNECTIONS).map(|_| pool.acquire())).await?;
    Ok(pool)
}

/// Counts `rows`, which is a table with an optional condition.
pub async fn count(pool: &PgPool, rows: &str) -> Result<i64> {
    let query = AssertSqlSafe(format!("select count(*) from {rows}"));
    Ok(sqlx::query_scalar(query).fetch_one(pool).await?)
}

/// Enough for all writers and a consumer.
const CONNECTIONS: u32 = 32;

/// The keys have the same range as new ones, so requests touch the whole index.
const FILL: &str = "
    insert into {schema}.sagas (id, name, input, outcome, output, expires_at)
    select n, 'saga', '', 'done', '', clock_timestamp() + interval '7 days'
    from generate_series(1, {count}) n;

    insert into {schema}.events (position, published_at, expires_at, topic, key, payload)
    select n, now(), now() + interval '1 day', 'orders', 'key', lpad(n::text, 128, '0')::bytea
    from generate_series(1, {count}) n;
    update {schema}.numbering set last_position = {count};
    insert into {schema}.relays (name, sent) values ('broker', {count});

    insert into {schema}.keys (key, is_barrier, state, fingerprint, answer, expires_at)
    select abs(hashint8extended(n, 0))::text::bytea, false, 1, sha256(''), 'charged',
        clock_timestamp() + interval '1 day'
    from generate_series(1, {count}) n";
