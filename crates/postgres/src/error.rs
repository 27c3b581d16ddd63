//! The errors of this crate.

use quorate_core::Certainty;
use quorate_transactions::saga::{CommandError, ConfigError};

/// Why a call has failed. All calls share this type, because they share a transaction.
///
/// After [`Database`](Self::Database), [`NoSchema`](Self::NoSchema), [`NoRight`](Self::NoRight) and
/// [`Pooler`](Self::Pooler), roll your transaction back. The other errors leave it usable. No
/// message of this crate has a key or a payload.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A statement or the connection has failed. See [`is_conflict`](Self::is_conflict).
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    /// The tables are missing.
    #[error(
        "the schema {schema} is missing or incomplete: check the name of the database, and set \
         `Config::migrates` or apply the migrations of quorate-postgres"
    )]
    NoSchema {
        /// The quoted name.
        schema: String,
    },
    /// The schema is of an earlier version of this crate, and `Database::open` could not migrate
    /// it. Nothing has changed.
    #[error(
        "the schema {schema} lacks migration {number} of quorate-postgres ({reason}): let the \
         owner apply it and all later ones, and grant the rights on their tables"
    )]
    NoMigration {
        /// The quoted name.
        schema: String,
        /// The first missing one of [`migrations`](crate::migrations), counted from 1.
        number: usize,
        /// Why this replica has not applied it.
        reason: String,
    },
    /// The schema has rows of release 0.1, or belongs to another service. Nothing has changed.
    #[error(
        "the schema {schema:?} was used by release 0.1 or by another service: if its rows belong \
         to this service, add `.adopt({schema:?})` to the `Config`; else choose another schema"
    )]
    NotAdopted {
        /// The name.
        schema: String,
    },
    /// The service would start without rows, but another schema may have them. Nothing has changed.
    #[error(
        "the schema {schema:?} may have sagas, events and keys of this service: to continue with \
         them, add `.adopt({schema:?})` to the `Config`; for a new service, set `starts_empty`"
    )]
    OtherSchema {
        /// The name of the other schema.
        schema: String,
    },
    /// A later version of this crate has migrated the schema.
    #[error(
        "the schema has version {found}, but this binary knows only version {known}: upgrade \
         quorate-postgres"
    )]
    NewerSchema {
        /// The version of the schema.
        found: usize,
        /// The newest schema version that this binary has a migration for.
        known: usize,
    },
    /// The role of the connection lacks a privilege.
    #[error("{denied}: let the owner run `{grant}`")]
    NoRight {
        /// The operation that was denied.
        denied: String,
        /// The statements that give the privilege.
        grant: String,
    },
    /// A connection pooler has lost or confused prepared statements.
    #[error(
        "the connection pooler does not keep prepared statements: set `max_prepared_statements` \
         in PgBouncer 1.21 or newer, or add `statement-cache-capacity=0` to the URL"
    )]
    Pooler,
    /// A setting or an argument is invalid. The message says why.
    #[error("{0}")]
    Invalid(&'static str),
    /// A key or a payload exceeds its limit. Nothing is stored.
    #[error("the {what} has {bytes} bytes, but the limit is {max}: pass a shorter one")]
    TooLarge {
        /// The kind of the value, such as `payload`.
        what: &'static str,
        /// Its length.
        bytes: usize,
        /// 1,024, or [`max_payload_bytes`](crate::Config::max_payload_bytes).
        max: usize,
    },
    /// The idempotency key or saga id was already used for a different request. Nothing ran.
    #[error("the key or id was already used for a different request: use a new one")]
    Mismatch,
    /// A definition or a setting of the sagas is invalid.
    #[error(transparent)]
    Definition(#[from] ConfigError),
    /// No definition has this name.
    #[error("no definition is called `{0}`: add it to the `Config`")]
    NoDefinition(String),
    /// No committed saga has the id, or its retention has ended.
    #[error("the saga is unknown or has expired: commit the transaction that submits it first")]
    UnknownSaga,
    /// The command is not valid in the saga's current state. The saga is unchanged.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The rows of a saga cannot be decoded, because they were changed outside of this crate.
    #[error("the saga is corrupt ({0}): restore its rows and retry it, or abandon it")]
    Corrupt(String),
    /// The sagas of this replica have stopped. Other replicas continue them.
    #[error("this replica has stopped: ask another one")]
    Stopped,
}

/// Any error of a step or of a delivery. `?` converts to it.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl Error {
    /// Returns whether the transaction conflicted with a concurrent one: a serialization failure
    /// (SQLSTATE 40001) or a deadlock (40P01). If so, retry the whole transaction.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        let Self::Database(error) = self else { return false };
        matches!(sqlstate(error).as_str(), "40001" | "40P01")
    }

    /// Clones the error if it persists until an operator acts. Returns `None` for other errors.
    pub(crate) fn clone_if_persistent(&self) -> Option<Self> {
        match self {
            Self::NoSchema { schema } => Some(Self::NoSchema { schema: schema.clone() }),
            Self::NoRight { denied, grant } => {
                Some(Self::NoRight { denied: denied.clone(), grant: grant.clone() })
            }
            Self::Pooler => Some(Self::Pooler),
            _ => None,
        }
    }
}

impl Certainty for Error {
    /// A connection that fails during `COMMIT` leaves the outcome unknown.
    fn is_definite(&self) -> bool {
        self.is_conflict() || !matches!(self, Self::Database(_) | Self::Stopped)
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Invalid(_) | Self::TooLarge { .. } | Self::Mismatch)
    }
}

/// Returns the SQLSTATE of a server error, or an empty string for any other error.
pub(crate) fn sqlstate(error: &sqlx::Error) -> String {
    error.as_database_error().and_then(|error| error.code()).unwrap_or_default().into_owned()
}

pub(crate) const fn check_length(
    what: &'static str,
    value: &[u8],
    max: usize,
) -> Result<(), Error> {
    if value.len() > max {
        return Err(Error::TooLarge { what, bytes: value.len(), max });
    }
    Ok(())
}

/// The SQLSTATE of a write on a standby.
pub(crate) const READ_ONLY: &str = "25006";
