//! Queries for the status of one saga, and for the list of open sagas.

use std::fmt;
use std::time::Duration;

use sqlx::Row as _;
use sqlx::postgres::PgRow;

use super::queue::id_of;
use super::{SagaId, Sagas};
use crate::Error;
use crate::link::{Session, bigint};

/// The state of a saga. For an open saga, it is a row of the view `open_sagas`.
///
/// The view also has the id as a `uuid`, and a workflow's string id as `key`. Its column
/// `definition` is a hash of the steps, which shows whether an old definition is still in use.
/// Sagas from `submit` and `submit_salted` have different hashes. For a waiting workflow, `step`
/// names the timer or the signal.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Status {
    /// The id of the saga.
    pub id: SagaId,
    /// The name of its definition.
    pub name: String,
    /// Whether it runs, is stuck or has ended.
    pub state: State,
    /// The parked steps, separated by commas. If there are none, a failing step, or else a running
    /// one. `None` before the first attempt and after the saga has finished.
    pub step: Option<String>,
    /// Whether the saga is open and compensating.
    pub is_undoing: bool,
    /// The number of attempts of `step` or its compensation, across all replicas.
    pub attempts: u32,
    /// The first 512 characters of the last error of `step` or its compensation.
    pub last_error: Option<String>,
    /// The time since the saga was submitted.
    #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
    pub age: Duration,
}

/// The column `state` of a saga.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum State {
    /// No replica has claimed the saga. If this persists, all replicas are at capacity or lack its
    /// definition.
    Waiting,
    /// A replica is running a step or a compensation.
    Running,
    /// An attempt has failed, and will be retried.
    Retrying,
    /// The saga waits for [`Sagas::resume`].
    Parked,
    /// All steps are done.
    Done,
    /// The saga failed or was cancelled, and its steps have been compensated.
    Undone,
    /// An operator has ended the saga as it was. Its outcome is `Parked`.
    Abandoned,
}

impl Sagas {
    /// Returns the state of a saga without waiting for its end, or `None` if it is unknown.
    ///
    /// # Errors
    ///
    /// [`Error::Database`] if the query fails.
    pub async fn status(&self, id: SagaId) -> Result<Option<Status>, Error> {
        let database = &self.context.database;
        let transaction = async {
            let mut tx = Session::pooled(database).await?;
            let row =
                tx.query(STATUS).bind(id.0.to_string()).fetch_optional(tx.connection()).await?;
            tx.commit().await?;
            row.as_ref().map(Status::from_row).transpose()
        };
        database.with_timeout(transaction).await
    }

    /// Returns up to `limit` open sagas in the order of their ids, optionally only those in
    /// `state`. For the next page, pass the last id as `after`.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] for the state of a finished saga, and [`Error::Database`] if the query
    /// fails.
    #[doc(alias("list", "parked"))]
    pub async fn open(
        &self,
        state: Option<State>,
        after: Option<SagaId>,
        limit: usize,
    ) -> Result<Vec<Status>, Error> {
        if matches!(state, Some(State::Done | State::Undone | State::Abandoned)) {
            return Err(Error::Invalid("only open sagas are listed: query the table `sagas`"));
        }

        let database = &self.context.database;
        let transaction = async {
            let mut tx = Session::pooled(database).await?;
            let rows = tx
                .query(OPEN)
                .bind(state.map(State::word))
                .bind(after.map(|id| id.0.to_string()))
                .bind(bigint(limit))
                .fetch_all(tx.connection())
                .await?;
            tx.commit().await?;
            rows.iter().map(Status::from_row).collect()
        };
        database.with_timeout(transaction).await
    }
}

impl Status {
    fn from_row(row: &PgRow) -> sqlx::Result<Self> {
        let word: &str = row.try_get("state")?;
        let state = STATES.into_iter().find(|state| state.word() == word);
        // A corrupt saga may lack the row with its name and its age.
        let age: Option<f64> = row.try_get("age")?;
        Ok(Self {
            id: id_of(row)?,
            name: row.try_get::<Option<String>, _>("name")?.unwrap_or_default(),
            state: state.ok_or_else(|| sqlx::Error::decode("the state of the saga is unknown"))?,
            step: row.try_get("step")?,
            is_undoing: row.try_get("is_undoing")?,
            attempts: u32::try_from(row.try_get::<i64, _>("attempts")?).unwrap_or(u32::MAX),
            last_error: row.try_get("last_error")?,
            age: Duration::try_from_secs_f64(age.unwrap_or_default()).unwrap_or_default(),
        })
    }
}

impl State {
    /// Returns the name of the state in SQL.
    const fn word(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Parked => "parked",
            Self::Done => "done",
            Self::Undone => "undone",
            Self::Abandoned => "abandoned",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.name, self.id.0, self.state)?;
        if let Some(step) = &self.step {
            let direction = if self.is_undoing { "undo of" } else { "step" };
            write!(f, ", {direction} {step}, attempt {}", self.attempts)?;
        }
        if let Some(error) = &self.last_error {
            write!(f, ", last error {error:?}")?;
        }
        Ok(())
    }
}

const STATES: [State; 7] = [
    State::Waiting,
    State::Running,
    State::Retrying,
    State::Parked,
    State::Done,
    State::Undone,
    State::Abandoned,
];

const STATUS: &str = "
    select id::text, name, state, step, is_undoing, attempts, last_error,
        date_part('epoch', statement_timestamp() - submitted_at) as age
    from {schema}.open_sagas where id = $1::numeric
    union all
    select id::text, name, outcome, null, false, 0, null,
        date_part('epoch', statement_timestamp() - submitted_at)
    from {schema}.sagas where id = $1::numeric and outcome is not null";

const OPEN: &str = "
    select id::text, name, state, step, is_undoing, attempts, last_error,
        date_part('epoch', statement_timestamp() - submitted_at) as age
    from {schema}.open_sagas o
    where ($1 is null or state = $1) and id > coalesce($2::numeric, -1)
    order by o.id limit $3";
