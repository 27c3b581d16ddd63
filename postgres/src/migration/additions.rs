//! Adds the tables and columns that 0.1.1 lacks, where the role may do so.
//!
//! A program that was upgraded from 0.1.1 may lack the right to alter its schema, so it must start
//! without them.

use sqlx::{AssertSqlSafe, PgConnection};

use super::{Catalog, FILE_SCHEMA, INSUFFICIENT_PRIVILEGE, message_of};
use crate::Config;
use crate::error::{READ_ONLY, sqlstate};

pub(super) enum Addition {
    Usable,
    Missing { reason: String },
}

impl Catalog {
    /// Applies the addition if that is allowed, and checks the rights on its tables.
    pub(super) async fn extend(
        &self,
        tx: &mut PgConnection,
        config: &Config,
    ) -> sqlx::Result<Addition> {
        let is_applied: bool =
            sqlx::query_scalar(IS_APPLIED).bind(&self.schema).fetch_one(&mut *tx).await?;
        if is_applied {
            return Ok(match self.missing_right(tx, TABLES).await? {
                Some(error) => Addition::Missing { reason: error.to_string() },
                None => Addition::Usable,
            });
        }

        if !config.migrates {
            let reason = "`migrates` is off: apply the new migration".to_owned();
            return Ok(Addition::Missing { reason });
        }
        self.apply_addition(tx).await
    }

    async fn apply_addition(&self, tx: &mut PgConnection) -> sqlx::Result<Addition> {
        let file = FILE.replace(FILE_SCHEMA, &self.schema);
        let script = format!("{SAVEPOINT}; {file} {RELEASE}");

        let mut tries = 0;
        loop {
            let applied = sqlx::raw_sql(AssertSqlSafe(script.as_str())).execute(&mut *tx);
            let Err(error) = applied.await else { return Ok(Addition::Usable) };
            sqlx::raw_sql(ROLL_BACK).execute(&mut *tx).await?;

            tries += 1;
            match sqlstate(&error).as_str() {
                LOCK_TIMEOUT | DEADLOCK if tries < TRIES_MAX => {}
                LOCK_TIMEOUT | DEADLOCK | INSUFFICIENT_PRIVILEGE | READ_ONLY => {
                    let reason = message_of(&error) + ": let the owner apply the new migration";
                    return Ok(Addition::Missing { reason });
                }
                _ => return Err(error),
            }
        }
    }
}

pub(super) const FILE: &str = include_str!("../../migrations/0002_quorate_outbox.sql");

const TABLES: &[&str] = &["lineage", "set_aside_events"];

/// Looks for a column, because the new tables outlast the restore of an older dump.
const IS_APPLIED: &str = "
    select exists (select from pg_attribute
        where attrelid = to_regclass($1 || '.relays') and attname = 'set_aside')";

/// Gives up quickly: `alter table` may wait hours for a dump, and relays would queue behind it.
const SAVEPOINT: &str = "savepoint addition; set local lock_timeout = 500";
const RELEASE: &str = "set local lock_timeout to default; release addition";
const ROLL_BACK: &str = "rollback to addition; release addition";
const TRIES_MAX: u32 = 10;

const DEADLOCK: &str = "40P01";
const LOCK_TIMEOUT: &str = "55P03";
