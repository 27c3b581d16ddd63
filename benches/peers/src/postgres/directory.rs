//! Sagas of three steps on a directory. The functions return nanoseconds for a saga.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_transactions::saga::{Config, Outcome, SagaId, Sagas};
use quorate_transactions::workflow::Workflows;
use quorate_transport::TokioTimer;
use quorate_wal::RecordStore;

use super::Result;
use super::functions::{NAME, functions};
use super::load::{nanoseconds_each, repeat};
use super::sagas::{check_steps, count_step, definition};
use crate::folder::folder;

pub async fn function(callers: usize, time: Duration) -> Result<f64> {
    let folder = folder()?;
    let sagas = Workflows::start(folder.path(), functions()).await?;
    let shared = sagas.clone();
    let start = Instant::now();
    let count = repeat(callers, time, move |id| {
        let sagas = shared.clone();
        async move { Ok(sagas.run(NAME, &id.to_string(), false).await?) }
    })
    .await?;
    let each = nanoseconds_each(start, count);
    sagas.stop().await;
    check_steps(count);
    Ok(each)
}

pub async fn graph(callers: usize, time: Duration) -> Result<f64> {
    let folder = folder()?;
    let (log, _) = RecordStore::open(&folder, quorate_wal::Config::default())?;
    let act = |_| async {
        count_step();
        Ok(Bytes::new())
    };
    let (sagas, running) = Sagas::over(Config::new([definition()]), log, TokioTimer::new(), act)?;
    let running = tokio::spawn(running);
    let start = Instant::now();
    let count = repeat(callers, time, move |id| {
        let sagas = sagas.clone();
        async move {
            let outcome = sagas.start(SagaId(id.into()), "saga", "").await?;
            assert_eq!(outcome, Outcome::Done(Bytes::new()));
            Ok(())
        }
    })
    .await?;
    let each = nanoseconds_each(start, count);
    running.abort();
    _ = running.await;
    check_steps(count);
    Ok(each)
}
