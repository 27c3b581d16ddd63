//! `Workflows` on a directory, on a host and in PostgreSQL. Each node has its own sagas, whose
//! input is its id.

use std::time::Duration;

use quorate::NodeId;
use quorate_postgres::quorate_resilience::Quota;
use quorate_postgres::quorate_resilience::rate::shared::{Request, Store as _};
use quorate_postgres::sqlx::PgPool;
use quorate_postgres::{Database, workflow};
use quorate_transactions::workflow::{
    Failed, Functions, Resolution, Saga, State, Step, StepError, Workflows,
};

use crate::adapter::{Adapter, Contents, RELEASE, Result, WRITER};
use crate::arguments::Arguments;
use crate::bucket::expect_later_token;

pub(crate) struct Trips<W> {
    pub(crate) sagas: W,
    pub(crate) node: NodeId,
}

pub(crate) type Local = Trips<Workflows>;

impl Adapter for Local {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let sagas = match arguments.part() {
            Some((host, name)) => Workflows::on(host, name, functions()).await?,
            None => Workflows::start(arguments.data.as_str(), functions()).await?,
        };
        Ok(Self { sagas, node: arguments.node() })
    }

    async fn contents(&self) -> Result<Contents> {
        self.describe().await
    }

    async fn resume(&self) -> Result {
        self.finish().await
    }
}

/// The database also has the lease of an election, and the bucket of a rate limit.
pub(crate) struct InDatabase {
    pub(crate) trips: Trips<workflow::Workflows>,
    pub(crate) database: Database,
}

impl Adapter for InDatabase {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let database = crate::database::open(PgPool::connect(&arguments.data).await?).await?;
        let config = workflow::Config::default();
        let sagas = workflow::Workflows::start(&database, config, functions()).await?;
        Ok(Self { trips: Trips { sagas, node: arguments.node() }, database })
    }

    async fn contents(&self) -> Result<Contents> {
        self.trips.describe().await
    }

    async fn resume(&self) -> Result {
        expect_later_token(self.database.election("leader")).await?;
        // The constructors of `SharedLimiter` differ between the releases, but its requests do not.
        self.database.limits()?.take(&Request::new("key", Quota::per_second(100), 1)).await?;
        self.trips.finish().await
    }
}

/// Both types of `Workflows` have the same methods, but no common trait.
macro_rules! read_trips {
    ($workflows:ty) => {
        impl Trips<$workflows> {
            async fn describe(&self) -> Result<Contents> {
                let mut contents = Contents::new();
                for kind in FINISHED.iter().chain(&OPEN) {
                    let saga = self.sagas.saga("trip", &id_of(kind, self.node));
                    let mut text = format!("{:?}", saga.status().await?.state);
                    for entry in saga.history().await? {
                        text.push_str(&format!(", {:?} {}", entry.kind, entry.name));
                    }
                    contents.insert((*kind).to_owned(), text);
                }
                Ok(contents)
            }

            async fn finish(&self) -> Result {
                for kind in OPEN {
                    let saga = self.sagas.saga("trip", &id_of(kind, self.node));
                    if matches!(saga.status().await?.state, State::Parked(_)) {
                        saga.resume(Resolution::Retry).await?;
                    }
                    saga.signal("approved", true).await?;
                }

                let expected: Seat = (format!("{} by {RELEASE}", self.node), Some(None));
                for kind in OPEN.iter().chain(&["done"]) {
                    let saga = self.sagas.saga("trip", &id_of(kind, self.node));
                    let seat = saga.result::<Seat>().await?;
                    if seat != expected {
                        return Err(format!("the saga {kind} has the result {seat:?}").into());
                    }
                }
                Ok(())
            }
        }
    };
}
read_trips!(Workflows);
read_trips!(workflow::Workflows);

pub(crate) fn functions() -> Functions {
    Functions::new().with("trip", trip)
}

/// The saga `everywhere` has the same id at all hosts.
pub(crate) fn id_of(kind: &str, node: NodeId) -> String {
    if kind == "everywhere" { kind.to_owned() } else { format!("{kind}-at-{node}") }
}

type Seat = (String, Option<Option<u8>>);

async fn trip(saga: Saga, node: String) -> std::result::Result<Seat, Failed> {
    let book = async |_: Step, node: String| Ok((format!("{node} by {WRITER}"), Some(None)));
    let cancel = async |_: Step, _: String, _: Option<Seat>| Ok::<_, StepError>(());
    let seat = saga.step("flight", book, &node).undo(cancel).await?;
    if saga.id().starts_with("parked") {
        saga.step("card", charge, &()).pivot().await?;
    }
    saga.sleep(Duration::from_millis(1)).await;

    let is_approved = saga.signal::<bool>("approved").await?;
    if is_approved { Ok(seat) } else { Err(Failed::aborted("not approved")) }
}

/// Fails in the release, because only a saga with an unfinished pivot can be parked.
async fn charge(_: Step, (): ()) -> std::result::Result<(), StepError> {
    if WRITER == RELEASE {
        return Err(std::io::Error::other("the service is down").into());
    }
    Ok(())
}

pub(crate) const FINISHED: [&str; 2] = ["done", "undone"];
pub(crate) const OPEN: [&str; 3] = ["waiting", "parked", "everywhere"];
