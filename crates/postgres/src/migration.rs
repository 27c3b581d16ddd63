//! Creates the schema, and checks that this version and this role can use it.
//!
//! The first migration creates the schema. The later ones, called *additions*, are recognized by
//! their effects, because the restore of an older dump undoes only a part of them.

mod additions;
mod owner;

use std::iter;

use sqlx::{AssertSqlSafe, PgConnection, PgPool};

use self::additions::ADDITIONS;
use crate::call::lock_number;
use crate::error::sqlstate;
use crate::events::event;
use crate::pool::IS_READ_ONLY;
use crate::saga::restored;
use crate::{Config, Error};

/// Returns the SQL of all migrations for a [`Config::schema`], oldest first, for your own tool.
///
/// Apply each one in a transaction, and turn [`Config::migrates`] off. The role then needs only
/// `usage` on the schema, and `select`, `insert`, `update` and `delete` on its tables. No extension
/// is needed. The crate's `migrations` directory has the same SQL for the schema `quorate`.
///
/// [`Database::open`](crate::Database::open) fails unless all of them are applied.
///
/// # Errors
///
/// [`Error::Invalid`] if no schema can have this name.
///
/// # Examples
///
/// ```
/// let migrations = quorate_postgres::migrations("quorate_shop")?;
/// assert!(migrations[0].contains(r#"create table "quorate_shop".outbox"#));
/// # Ok::<(), quorate_postgres::Error>(())
/// ```
pub fn migrations(schema: &str) -> Result<Vec<String>, Error> {
    let schema = quote(schema)?;
    let files = iter::once(FIRST).chain(ADDITIONS.map(|addition| addition.file));
    Ok(files.map(|file| file.replace(FILE_SCHEMA, &schema)).collect())
}

/// What `Database::open` learned about the database: its names and its encoding.
#[derive(Debug)]
pub(crate) struct Catalog {
    /// A quoted SQL identifier, as are `role` and `database`.
    schema: String,
    role: String,
    database: String,
    /// Whether a column of type `text` takes every character except NUL.
    pub(crate) takes_unicode: bool,
    /// Whether the schema may have idempotency keys of release 0.1, which are not hashed.
    pub(crate) has_former_keys: bool,
}

impl Catalog {
    /// Applies missing migrations if `config` allows it, and checks the version and the rights.
    pub(crate) async fn open(pool: &PgPool, config: &Config) -> Result<Self, Error> {
        let schema = quote(&config.schema)?;
        // The timeout frees the lock of a replica that is suspended while it migrates.
        let begin = format!(
            "begin isolation level read committed;
             set local idle_in_transaction_session_timeout = {}",
            config.lease.as_millis()
        );
        let mut tx = pool.begin_with(AssertSqlSafe(begin)).await?;

        let names = sqlx::query_as(NAMES).persistent(false);
        let (role, database, takes_unicode) = names.fetch_one(&mut *tx).await?;
        let mut catalog = Self { schema, role, database, takes_unicode, has_former_keys: false };

        match catalog.prepare(&mut tx, config).await {
            Ok(()) => tx.commit().await?,
            Err(Error::Database(error)) => return Err(catalog.explain(error)),
            Err(error) => return Err(error),
        }
        Ok(catalog)
    }

    /// Expands a statement template of this crate: `{schema}` becomes the name of the schema.
    pub(crate) fn sql(&self, statement: &'static str) -> AssertSqlSafe<String> {
        AssertSqlSafe(statement.replace("{schema}", &self.schema))
    }

    /// Converts errors with a known cause to variants that name the remedy.
    pub(crate) fn explain(&self, error: sqlx::Error) -> Error {
        match sqlstate(&error).as_str() {
            UNDEFINED_SCHEMA | UNDEFINED_TABLE => Error::NoSchema { schema: self.schema.clone() },
            INSUFFICIENT_PRIVILEGE => self.no_right(message_of(&error)),
            DUPLICATE_STATEMENT | UNDEFINED_STATEMENT => Error::Pooler,
            _ => Error::Database(error),
        }
    }

    /// Applies the missing migrations, and checks the rights and the owner.
    async fn prepare(&mut self, tx: &mut PgConnection, config: &Config) -> Result<(), Error> {
        // `create .. if not exists` fails if it runs concurrently, so replicas take turns.
        let lock = lock_number(&[b"migration", config.schema.as_bytes()]);
        sqlx::query("select pg_advisory_xact_lock($1)").bind(lock).execute(&mut *tx).await?;

        // `None` if the schema itself does not exist.
        let has_version: Option<bool> =
            sqlx::query_scalar(HAS_VERSION).bind(&config.schema).fetch_optional(&mut *tx).await?;
        let mut found = 0;
        if has_version == Some(true) {
            let version: i32 = sqlx::query_scalar(self.sql(VERSION)).fetch_one(&mut *tx).await?;
            found = usize::try_from(version).unwrap_or_default();
        }

        if found > NEWEST_VERSION {
            return Err(Error::NewerSchema { found, known: NEWEST_VERSION });
        }
        let is_new = found == 0;
        if is_new && !config.migrates {
            return Err(Error::NoSchema { schema: self.schema.clone() });
        }
        if is_new {
            self.create(tx, has_version.is_some()).await?;
        }
        for addition in &ADDITIONS {
            self.extend(tx, config, addition).await?;
        }
        self.check_rights(tx).await?;

        let is_read_only: bool = sqlx::query_scalar(IS_READ_ONLY).fetch_one(&mut *tx).await?;
        self.claim(tx, config, is_read_only).await?;
        self.has_former_keys =
            sqlx::query_scalar(self.sql(owner::HAS_FORMER_KEYS)).fetch_one(&mut *tx).await?;
        if is_read_only {
            return Ok(());
        }

        if is_new {
            // Except at the first start, the URL or the name of the service is wrong.
            event!(warn, "started without data", database = self.database, schema = self.schema);
            sqlx::query(self.sql(SEED)).execute(&mut *tx).await?;
            sqlx::query(self.sql(restored::NOTE_CREATION)).execute(&mut *tx).await?;
        }
        // A dump of only the schema lacks the single rows of `numbering` and `lineage`.
        Ok(restored::seed_and_check(self, tx).await?)
    }

    /// Fails with the first privilege on a table that the role lacks.
    async fn check_rights(&self, tx: &mut PgConnection) -> Result<(), Error> {
        let denied = sqlx::query_scalar(DENIED).bind(&self.schema).bind(TABLES);
        match denied.fetch_optional(tx).await? {
            Some(denied) => Err(self.no_right(denied)),
            None => Ok(()),
        }
    }

    /// Runs the first migration. `has_schema` says whether the schema exists already.
    async fn create(&self, tx: &mut PgConnection, has_schema: bool) -> Result<(), Error> {
        let Self { schema, role, database, .. } = self;
        // `create schema if not exists` needs a right on the database even if the schema exists.
        let file = if has_schema { &FIRST.replace(CREATE_SCHEMA, "") } else { FIRST };
        let applied = sqlx::raw_sql(AssertSqlSafe(file.replace(FILE_SCHEMA, schema))).execute(tx);
        let Err(error) = applied.await else { return Ok(()) };

        let denied = format!("cannot migrate ({})", message_of(&error));
        Err(match sqlstate(&error).as_str() {
            INSUFFICIENT_PRIVILEGE if has_schema => {
                let grant = format!("grant usage, create on schema {schema} to {role}");
                Error::NoRight { denied, grant }
            }
            INSUFFICIENT_PRIVILEGE => {
                let grant = format!("grant create on database {database} to {role}");
                Error::NoRight { denied, grant }
            }
            DUPLICATE_TABLE => {
                Error::Invalid("`schema` has tables of another application: choose a new name")
            }
            _ => Error::Database(error),
        })
    }

    fn no_right(&self, denied: String) -> Error {
        let Self { schema, role, .. } = self;
        let grant = format!(
            "grant usage on schema {schema} to {role}; \
             grant select, insert, update, delete on all tables in schema {schema} to {role}"
        );
        Error::NoRight { denied, grant }
    }
}

/// Validates the name of a schema, and quotes it as an SQL identifier.
pub(crate) fn quote(schema: &str) -> Result<String, Error> {
    // PostgreSQL would truncate a longer name, so two different names could mean one schema.
    if !(1..=63).contains(&schema.len()) || schema.contains('\0') {
        return Err(Error::Invalid("`schema` must have 1 to 63 bytes, and no NUL"));
    }
    Ok(format!("\"{}\"", schema.replace('"', "\"\"")))
}

fn message_of(error: &sqlx::Error) -> String {
    error
        .as_database_error()
        .map_or_else(|| error.to_string(), |server| server.message().to_owned())
}

/// A released migration never changes.
const FIRST: &str = include_str!("../migrations/0001_quorate.sql");

/// The version that the last migration sets.
const NEWEST_VERSION: usize = 2;

/// The schema name in the migration files, which is replaced by the configured one.
const FILE_SCHEMA: &str = r#""quorate""#;
const CREATE_SCHEMA: &str = r#"create schema if not exists "quorate";"#;

const TABLES: &[&str] = &[
    "keys",
    "responses",
    "outbox",
    "events",
    "numbering",
    "relays",
    "sagas",
    "saga_queue",
    "saga_changes",
    "lineage",
    "set_aside_events",
    "saga_signals",
    "limits",
    "leases",
    "services",
];

const NAMES: &str = "
    select quote_ident(current_user), quote_ident(current_database()),
        current_setting('server_encoding') in ('UTF8', 'SQL_ASCII')";

/// Returns no row if the schema is missing.
const HAS_VERSION: &str = "
    select exists (select from pg_class where relnamespace = n.oid and relname = 'quorate_version')
    from pg_namespace n where nspname = $1";

/// Defaults to 1, because a schema-only dump has this table but not its row.
const VERSION: &str = "select coalesce(max(version), 1) from {schema}.quorate_version";

/// While a dump is being restored, the unique constraints do not exist yet. `on conflict` then
/// makes this statement fail, which keeps it from adding a duplicate of the row being restored.
pub(crate) const SEED: &str = "
    with lineage as (
        insert into {schema}.lineage (is_only)
        select true where not exists (select from {schema}.lineage)
        on conflict (is_only) do nothing
    )
    insert into {schema}.numbering (last_position)
    select greatest(0,
        (select max(position) from {schema}.events), (select max(sent) from {schema}.relays))
    where not exists (select from {schema}.numbering)
    on conflict (is_only) do nothing";

const DENIED: &str = "
    select format('the role lacks the right %s on the table %s', privilege, name)
    from unnest($2::text[]) name, unnest('{select,insert,update,delete}'::text[]) privilege
    where not has_table_privilege($1 || '.' || name, privilege)
    limit 1";

const UNDEFINED_STATEMENT: &str = "26000";
const UNDEFINED_SCHEMA: &str = "3F000";
const INSUFFICIENT_PRIVILEGE: &str = "42501";
const UNDEFINED_TABLE: &str = "42P01";
const DUPLICATE_STATEMENT: &str = "42P05";
const DUPLICATE_TABLE: &str = "42P07";
