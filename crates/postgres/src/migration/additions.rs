//! The migrations that follow the first one.

use sqlx::{AssertSqlSafe, PgConnection};

use super::{Catalog, FILE_SCHEMA, INSUFFICIENT_PRIVILEGE, message_of};
use crate::error::{READ_ONLY, sqlstate};
use crate::{Config, Error};

pub(super) struct Addition {
    pub(super) file: &'static str,
    /// The number in the name of the file, and the position in `migrations`, from 1.
    number: usize,
    proof: Proof,
}

/// The effect by which a migration counts as applied. It concerns an older table where possible:
/// restoring an older dump replaces the old tables, but leaves the new ones in place.
enum Proof {
    Column {
        table: &'static str,
        name: &'static str,
    },
    /// The outbox has its trigger, whose function names this schema.
    OutboxTrigger,
}

impl Catalog {
    /// Applies the addition, unless the schema has it.
    pub(super) async fn extend(
        &self,
        tx: &mut PgConnection,
        config: &Config,
        addition: &Addition,
    ) -> Result<(), Error> {
        let test = match addition.proof {
            Proof::Column { table, name } => {
                sqlx::query_scalar(HAS_COLUMN).bind(&self.schema).bind(table).bind(name)
            }
            Proof::OutboxTrigger => {
                sqlx::query_scalar(HAS_TRIGGER).bind(&self.schema).bind(&config.schema)
            }
        };
        let is_applied: bool = test.fetch_one(&mut *tx).await?;
        if is_applied {
            return Ok(());
        }

        if !config.migrates {
            return Err(self.no_migration(addition, "`migrates` is off".to_owned()));
        }
        self.apply_addition(tx, addition).await
    }

    /// Runs the migration in a savepoint, so that it can be repeated after a lock timeout.
    async fn apply_addition(
        &self,
        tx: &mut PgConnection,
        addition: &Addition,
    ) -> Result<(), Error> {
        let file = addition.file.replace(FILE_SCHEMA, &self.schema);
        let script = format!("{SAVEPOINT}; {file} {RELEASE}");

        let mut tries = 0;
        loop {
            let applied = sqlx::raw_sql(AssertSqlSafe(script.as_str())).execute(&mut *tx);
            let Err(error) = applied.await else { return Ok(()) };
            sqlx::raw_sql(ROLL_BACK).execute(&mut *tx).await?;

            tries += 1;
            match sqlstate(&error).as_str() {
                // Another session is using the tables. Try again.
                LOCK_TIMEOUT | DEADLOCK if tries < TRIES_MAX => {}
                // This replica cannot apply the migration, so an operator must.
                LOCK_TIMEOUT | DEADLOCK | INSUFFICIENT_PRIVILEGE | READ_ONLY => {
                    return Err(self.no_migration(addition, message_of(&error)));
                }
                _ => return Err(error.into()),
            }
        }
    }

    fn no_migration(&self, addition: &Addition, reason: String) -> Error {
        Error::NoMigration { schema: self.schema.clone(), number: addition.number, reason }
    }
}

/// In order: each addition depends on the ones before it.
pub(super) const ADDITIONS: [Addition; 4] = [
    Addition {
        file: include_str!("../../migrations/0002_quorate_outbox.sql"),
        number: 2,
        proof: Proof::Column { table: "relays", name: "set_aside" },
    },
    Addition {
        file: include_str!("../../migrations/0003_quorate_workflows.sql"),
        number: 3,
        proof: Proof::Column { table: "saga_queue", name: "signal_count" },
    },
    Addition {
        file: include_str!("../../migrations/0004_quorate_limits_and_leases.sql"),
        number: 4,
        proof: Proof::Column { table: "leases", name: "record" },
    },
    Addition {
        file: include_str!("../../migrations/0005_quorate_services.sql"),
        number: 5,
        proof: Proof::OutboxTrigger,
    },
];

const HAS_TRIGGER: &str = "
    select exists (select from pg_trigger join pg_proc p on p.oid = tgfoid
        where tgrelid = to_regclass($1 || '.outbox') and tgname = 'order_by_commit'
            and format('search_path=%I, pg_temp', $2::text) = any(proconfig))";

const HAS_COLUMN: &str = "
    select exists (select from pg_attribute
        where attrelid = to_regclass($1 || '.' || $2) and attname = $3)";

/// Sets a short lock timeout. `alter table` could otherwise wait hours for a running dump, and
/// block the relays that queue up behind it.
const SAVEPOINT: &str = "savepoint addition; set local lock_timeout = 500";
const RELEASE: &str = "set local lock_timeout to default; release addition";
const ROLL_BACK: &str = "rollback to addition; release addition";
const TRIES_MAX: u32 = 10;

const DEADLOCK: &str = "40P01";
const LOCK_TIMEOUT: &str = "55P03";
