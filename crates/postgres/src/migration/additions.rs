//! The migrations that add tables and columns to version 1 of the schema.

use sqlx::{AssertSqlSafe, PgConnection};

use super::{Catalog, FILE_SCHEMA, INSUFFICIENT_PRIVILEGE, message_of};
use crate::error::{READ_ONLY, sqlstate};
use crate::{Config, Error};

pub(super) struct Addition {
    pub(super) file: &'static str,
    /// The number in the name of the file, and the position in `migrations`, from 1.
    number: usize,
    /// The migration counts as applied if this table has `new_column`. Where the migration alters
    /// an existing table, this is that table; see [`IS_APPLIED`].
    altered_table: &'static str,
    new_column: &'static str,
}

impl Catalog {
    /// Applies the addition, unless the schema has it.
    pub(super) async fn extend(
        &self,
        tx: &mut PgConnection,
        config: &Config,
        addition: &Addition,
    ) -> Result<(), Error> {
        let is_applied: bool = sqlx::query_scalar(IS_APPLIED)
            .bind(&self.schema)
            .bind(addition.altered_table)
            .bind(addition.new_column)
            .fetch_one(&mut *tx)
            .await?;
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
        altered_table: "relays",
        new_column: "set_aside",
    },
    Addition {
        file: include_str!("../../migrations/0003_quorate_workflows.sql"),
        number: 3,
        altered_table: "saga_queue",
        new_column: "signal_count",
    },
    Addition {
        file: include_str!("../../migrations/0004_quorate_limits_and_leases.sql"),
        number: 4,
        altered_table: "leases",
        new_column: "record",
    },
    Addition {
        file: include_str!("../../migrations/0005_quorate_services.sql"),
        number: 5,
        altered_table: "limits",
        new_column: "tolerance",
    },
];

/// Checks for a column rather than a new table. Restoring an older dump replaces the old tables,
/// but leaves the new ones in place.
const IS_APPLIED: &str = "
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
