//! `Sagas` over a `RecordStore`, and on a host. Each node has a finished saga and an open one.

use quorate::Bytes;
use quorate_transactions::saga::{
    Config, Definition, Outcome, Resolution, SagaId, Sagas, StepError, Task,
};
use quorate_transport::TokioTimer;
use quorate_wal::RecordStore;
use tokio::sync::Semaphore;

use crate::adapter::{Adapter, Contents, RELEASE, Result, WRITER};
use crate::arguments::Arguments;

pub(crate) struct Graphs {
    pub(crate) sagas: Sagas,
    pub(crate) finished: SagaId,
    pub(crate) open: SagaId,
}

impl Adapter for Graphs {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let trip = Definition::new("trip").pivot("flight", &[]).retryable("wait", &["flight"]);
        let config = Config::new([trip]);
        let sagas = if let Some((host, name)) = arguments.part() {
            Sagas::on(host, name, config, act).await?
        } else {
            let (log, _) = RecordStore::open(&arguments.data, quorate_wal::Config::default())?;
            let (sagas, running) = Sagas::over(config, log, TokioTimer::new(), act)?;
            tokio::task::spawn_local(running);
            sagas
        };

        let node = arguments.node().0;
        Ok(Self { sagas, finished: SagaId((10 + node).into()), open: SagaId((20 + node).into()) })
    }

    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        for (kind, id) in [("finished", self.finished), ("open", self.open)] {
            let progress = self.sagas.progress(id).await?.ok_or("a saga is unknown")?;
            let steps = Vec::from_iter(progress.steps());
            contents.insert(kind.to_owned(), format!("{:?} after {steps:?}", progress.outcome()));
        }
        Ok(contents)
    }

    async fn resume(&self) -> Result {
        RESUMED.add_permits(1);
        for id in self.sagas.parked().await? {
            self.sagas.resume(id, Resolution::Retry).await?;
        }
        match self.sagas.start(self.open, "trip", "open").await? {
            Outcome::Done(writer) if writer == RELEASE => Ok(()),
            other => Err(format!("the open saga is {other}").into()),
        }
    }
}

async fn act(task: Task) -> std::result::Result<Bytes, StepError> {
    let Some(writer) = task.output_of("flight") else { return Ok(WRITER.into()) };
    if task.input() == "open" {
        drop(RESUMED.acquire().await);
    }
    Ok(writer.clone())
}

static RESUMED: Semaphore = Semaphore::const_new(0);
