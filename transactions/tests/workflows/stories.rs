//! Callers and operators. `quorate-postgres` runs this file too, with its own `Stage`.

use std::time::Duration;

use quorate_transactions::saga::CommandError;
use quorate_transactions::workflow::{Cause, Error, Failed, Functions, Receipt, Resolution, State};
use quorate_transactions::workflow::{TraceContext, Value, days};

use super::services::{Saga, Services, Step, plain, undoable};
use super::{Handle, Stage};

pub(super) fn functions<I: Value, O: Value, F>(
    services: &Services,
    function: impl Fn(Saga, I) -> F + Send + Sync + 'static,
) -> Functions<Services>
where
    F: Future<Output = Result<O, Failed>> + Send + 'static,
{
    Functions::with_state(services.clone()).with("trip", function)
}

pub(super) async fn trip(saga: Saga, patience_ms: u64) -> Result<u64, Failed> {
    undoable(&saga, "flight").await?;
    let seat = saga.signal("ok").within(Duration::from_millis(patience_ms)).await?;
    plain(&saga, "card").pivot().await?;
    Ok(seat)
}

/// Waits until the line of the status has `words`.
pub(super) async fn until(saga: &Handle, words: &str) {
    for _ in 0..12_000 {
        if saga.status().await.unwrap().to_string().contains(words) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("no {words:?} in {:?}", saga.status().await);
}

pub(super) async fn result(saga: &Handle) -> Result<u64, Error> {
    tokio::time::timeout(Duration::from_secs(120), saga.result()).await.expect("the saga hangs")
}

async fn cause(saga: &Handle) -> Cause {
    match result(saga).await {
        Err(Error::Parked { cause, .. }) => cause,
        other => panic!("{other:?}"),
    }
}

pub(super) const FOREVER: u64 = u64::MAX;
pub(super) const ASLEEP: &str = "waiting, at signal ok";

#[tokio::test]
async fn a_saga_waits_across_restarts_and_keeps_its_history() {
    let Some(stage) = Stage::new().await else { return };
    let services = Services::default();
    let id = "it's \"odd\" -- {schema} $1 \u{1f375}";
    let sagas = stage.start(functions(&services, trip)).await;
    until(&sagas.submit("trip", id, FOREVER).await.unwrap(), ASLEEP).await;
    sagas.stop().await;

    for _ in 0..2 {
        let sagas = stage.start(functions(&services, trip)).await;
        let saga = sagas.saga("trip", id);
        saga.signal("ok", 14).await.unwrap();
        saga.signal("ok", 14).await.unwrap();
        assert!(matches!(saga.signal("ok", 15).await, Err(Error::Mismatch)));
        assert_eq!(sagas.run::<u64>("trip", id, FOREVER).await.unwrap(), 14);
        assert!(matches!(saga.signal("other", 1).await, Err(Error::Ended)));

        let history = saga.history().await.unwrap();
        assert_eq!(
            Vec::from_iter(history.iter().map(ToString::to_string)).join("; "),
            "trip started; step flight started; step flight done; waiting for signal ok; \
             signal ok arrived; step card started; step card done; returned"
        );
        assert_eq!(history[4].value::<u64>().unwrap(), Some(14));
        assert_eq!(saga.status().await.unwrap().to_string(), format!("trip {id}: done"));
        sagas.stop().await;
    }
    assert_eq!(services.effects(), "+flight +card");
}

#[tokio::test]
async fn a_timeout_a_deadline_and_a_cancellation_compensate() {
    let Some(stage) = Stage::new().await else { return };
    let services = Services::default();
    let hurried = async |saga: Saga, ()| {
        undoable(&saga, "hotel").await?;
        saga.set_deadline(Duration::from_millis(50));
        saga.signal::<u64>("ok").within(days(1)).await
    };
    let sagas = stage.start(functions(&services, trip).with("hurried", hurried)).await;

    let saga = sagas.submit("trip", "1", 50).await.unwrap();
    assert!(matches!(result(&saga).await, Err(Error::Failed(Failed::TimedOut { .. }))));
    // Each function has its own ids.
    let saga = sagas.submit("hurried", "1", ()).await.unwrap();
    assert!(matches!(result(&saga).await, Err(Error::Failed(Failed::Expired))));

    let saga = sagas.submit("trip", "2", FOREVER).await.unwrap();
    until(&saga, ASLEEP).await;
    saga.cancel().await.unwrap();
    assert!(matches!(saga.signal("ok", 1).await, Err(Error::Ended)));
    assert!(matches!(result(&saga).await, Err(Error::Failed(Failed::Cancelled))));
    assert_eq!(services.effects(), "+flight -flight +hotel -hotel +flight -flight");
}

#[tokio::test]
async fn wrong_calls_get_typed_errors() {
    let Some(stage) = Stage::new().await else { return };
    let sagas = stage.start(functions(&Services::default(), trip)).await;
    let saga = sagas.submit("trip", "1", FOREVER).await.unwrap();
    let text = |bytes| "x".repeat(bytes);

    assert!(matches!(sagas.submit("trip", "1", 5).await, Err(Error::Mismatch)));
    assert!(matches!(sagas.submit("tirp", "2", 5).await, Err(Error::NoFunction(_))));
    assert!(matches!(sagas.submit("trip", "2", text(1)).await, Err(Error::Type { .. })));
    assert!(matches!(sagas.submit("trip", "2", text(1000)).await, Err(Error::TooLarge { .. })));
    for id in ["", "a\0", "a\n", &text(1025)] {
        assert!(matches!(sagas.submit("trip", id, 5).await, Err(Error::Invalid(_))));
    }
    let unknown = sagas.saga("trip", "2");
    assert!(matches!(result(&unknown).await, Err(Error::UnknownSaga)));
    assert!(matches!(unknown.signal("ok", 1).await, Err(Error::UnknownSaga)));
    assert!(matches!(unknown.history().await, Err(Error::UnknownSaga)));

    assert!(matches!(saga.signal("a", text(1000)).await, Err(Error::TooLarge { max: 1000, .. })));
    saga.signal("a", text(990)).await.unwrap();
    assert!(matches!(saga.signal("b", text(990)).await, Err(Error::HistoryFull { max: 2000 })));
    saga.signal_with_key("a", "second", ()).await.unwrap();
    assert!(matches!(saga.signal("c", ()).await, Err(Error::TooManySignals { max: 2 })));
}

#[tokio::test]
async fn consumed_signals_make_room_for_more() {
    let Some(stage) = Stage::new().await else { return };
    let sum = async |saga: Saga, ()| {
        let mut sum = 0;
        for round in 1..=5 {
            sum += saga.signal::<u64>(&round.to_string()).await?;
        }
        Ok(sum)
    };
    let sagas = stage.start(functions(&Services::default(), sum)).await;
    let saga = sagas.submit("trip", "1", ()).await.unwrap();
    for round in 1..=5 {
        until(&saga, &format!("at signal {round}")).await;
        saga.signal(&round.to_string(), round).await.unwrap();
    }
    assert_eq!(result(&saga).await.unwrap(), 15);
}

#[tokio::test]
async fn a_second_signal_without_a_key_is_never_taken_for_delivered() {
    let Some(stage) = Stage::new().await else { return };
    let clicks = async |saga: Saga, ()| {
        saga.signal::<()>("click").await?;
        tokio::select! {
            biased;
            aborted = saga.signal::<()>("abort") => aborted?,
            clicked = saga.signal::<()>("click") => clicked?,
        }
        saga.signal::<()>("done").await
    };
    let sagas = stage.start(functions(&Services::default(), clicks)).await;
    let saga = sagas.submit("trip", "1", ()).await.unwrap();

    assert_eq!(saga.signal("click", ()).await.unwrap(), Receipt::First);
    until(&saga, "waiting, at signal abort").await;
    let refused = saga.signal("click", ()).await.unwrap_err();
    assert!(matches!(refused, Error::NeedsKey) && refused.to_string().contains("signal_with_key"));

    assert_eq!(saga.signal_with_key("click", "2", ()).await.unwrap(), Receipt::First);
    assert_eq!(saga.signal_with_key("click", "2", ()).await.unwrap(), Receipt::Repeat);
    until(&saga, "waiting, at signal done").await;
    assert_eq!(saga.signal("click", ()).await.unwrap(), Receipt::Repeat);
}

/// Without `default`, an empty list cannot be read back.
#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Lossy {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    items: Vec<u64>,
}

#[tokio::test]
async fn a_step_whose_output_cannot_be_stored_runs_once() {
    let Some(stage) = Stage::new().await else { return };
    let listing = async |saga: Saga, is_limited: bool| {
        let mut call = saga.step("list", async |_, ()| Ok(Lossy::default()), &());
        if is_limited {
            call = call.attempts(9);
        }
        call.await.map(|_| 0)
    };
    let sagas = stage.start(functions(&Services::default(), listing)).await;

    let saga = sagas.submit("trip", "1", false).await.unwrap();
    assert_eq!(cause(&saga).await, Cause::Step);
    until(&saga, "attempt 1, last error \"the output cannot be stored").await;
    assert_eq!(sagas.parked(9).await.unwrap().len(), 1);

    let saga = sagas.submit("trip", "2", true).await.unwrap();
    let Err(Error::Failed(Failed::Unstorable { reason, .. })) = result(&saga).await else {
        panic!("{:?}", saga.status().await);
    };
    assert!(reason.contains("items"), "{reason}");
}

#[tokio::test]
async fn a_saga_beyond_a_limit_is_parked_and_can_be_undone() {
    let Some(stage) = Stage::new().await else { return };
    let services = Services::default();
    let greedy = async |saga: Saga, case: u8| {
        undoable(&saga, "a").await?;
        let text = async |_, bytes| Ok("x".repeat(bytes));
        loop {
            match case {
                0 => saga.sleep(Duration::ZERO).await,
                1 => drop(saga.step("b", text, &900).await?),
                2 => drop(saga.step("b", text, &1000).await?),
                3 => saga.step("b", async |_, _| Ok(()), &"x".repeat(1000)).await?,
                4 => return Ok("x".repeat(1000)),
                _ => return saga.step("b", text, &1000).attempts(1).await,
            }
        }
    };
    let sagas = stage.start(functions(&services, greedy)).await;

    for case in 0..5 {
        let saga = sagas.submit("trip", &case.to_string(), case).await.unwrap();
        assert_eq!(cause(&saga).await, if case < 2 { Cause::HistoryFull } else { Cause::TooLarge });
        saga.resume(Resolution::Undo).await.unwrap();
        assert!(matches!(result(&saga).await, Err(Error::Failed(Failed::Cancelled))));
    }
    let saga = sagas.submit("trip", "last", 5).await.unwrap();
    assert!(matches!(result(&saga).await, Err(Error::Failed(Failed::TooLarge { .. }))));
    assert_eq!(services.effects(), ["+a -a"; 6].join(" "));
}

#[tokio::test]
async fn a_saga_that_an_upgrade_has_parked_continues_after_the_rollback() {
    let Some(stage) = Stage::new().await else { return };
    let services = Services::default();
    let sagas = stage.start(functions(&services, trip)).await;
    for id in ["1", "2"] {
        until(&sagas.submit("trip", id, FOREVER).await.unwrap(), ASLEEP).await;
    }
    sagas.stop().await;

    let changed = async |saga: Saga, _: u64| undoable(&saga, "train").await;
    let sagas = stage.start(functions(&services, changed)).await;
    sagas.saga("trip", "1").signal("ok", 14).await.unwrap();
    sagas.saga("trip", "2").cancel().await.unwrap();
    for id in ["1", "2"] {
        assert_eq!(cause(&sagas.saga("trip", id)).await, Cause::Changed);
    }
    let parked = sagas.parked(9).await.unwrap();
    assert!(parked[0].to_string().contains("where the history has step flight"), "{parked:?}");
    let next_page = sagas.open(Some(&parked[0]), 9).await.unwrap();
    assert!(next_page.iter().map(|it| &it.id).eq([&parked[1].id]));
    assert_eq!(services.effects(), "+flight +flight");
    sagas.stop().await;

    let sagas = stage.start(functions(&services, trip)).await;
    until(&sagas.saga("trip", "1"), ": done").await;
    until(&sagas.saga("trip", "2"), ": undone").await;
}

#[tokio::test]
async fn an_operator_settles_parked_steps() {
    let Some(stage) = Stage::new().await else { return };
    let services = Services::default();
    let stuck = async |saga: Saga, ()| {
        undoable(&saga, "a").await?;
        undoable(&saga, "sticky").await?;
        plain(&saga, "silent").pivot().await?;
        saga.step::<_, (), _>("mail", async |_, ()| Err("down".into()), &()).attempts(1).await?;
        Ok(7)
    };
    let sagas = stage.start(functions(&services, stuck)).await;
    let park_at_pivot = async |id| {
        let saga = sagas.submit("trip", id, ()).await.unwrap();
        until(&saga, "retrying, at silent").await;
        assert!(matches!(saga.cancel().await, Err(Error::Command(CommandError::TooLate))));
        saga.park().await.unwrap();
        saga
    };

    let saga = park_at_pivot("1").await;
    // The function needs the output of this step.
    saga.resume(Resolution::Forward).await.unwrap_err();
    saga.resume(Resolution::Undo).await.unwrap();
    until(&saga, "parked, undoing sticky, attempt 2, last error \"down\"").await;
    saga.resume(Resolution::Skip).await.unwrap();
    until(&saga, ": undone").await;
    assert_eq!(services.effects(), "+a +sticky +silent -a");

    let saga = park_at_pivot("2").await;
    saga.resume(Resolution::Abandon).await.unwrap();
    assert!(matches!(result(&saga).await, Err(Error::Abandoned)));
    assert_eq!(saga.history().await.unwrap()[2].to_string(), "step a done");

    let saga = park_at_pivot("3").await;
    services.0.lock().is_repaired = true;
    saga.resume(Resolution::Retry).await.unwrap();
    until(&saga, "parked, at mail").await;
    saga.resume(Resolution::Undo).await.unwrap_err();
    saga.resume(Resolution::Forward).await.unwrap();
    assert_eq!(result(&saga).await.unwrap(), 7);
    assert_eq!(saga.status().await.unwrap().state, State::Done);
}

#[tokio::test]
async fn a_trace_reaches_the_steps_after_a_restart() {
    let Some(stage) = Stage::new().await else { return };
    let traced = async |saga: Saga, ()| {
        saga.signal::<()>("ok").await?;
        let read = async |step: Step, ()| Ok(step.trace().map(|trace| trace.trace_id));
        saga.step("read", read, &()).await
    };
    let trace = TraceContext::begin();
    let sagas = stage.start(functions(&Services::default(), traced)).await;
    sagas.in_trace(trace.clone()).submit("trip", "1", ()).await.unwrap();
    sagas.stop().await;

    let saga = stage.start(functions(&Services::default(), traced)).await.saga("trip", "1");
    saga.signal("ok", ()).await.unwrap();
    assert_eq!(saga.result::<Option<[u8; 16]>>().await.unwrap(), Some(trace.trace_id));
}

#[tokio::test]
async fn a_waiting_saga_keeps_no_function_in_memory() {
    let Some(stage) = Stage::new().await else { return };
    let (local, mut dropped) = tokio::sync::mpsc::channel::<()>(1);
    let local = parking_lot::Mutex::new(Some(local));
    let holding = move |saga, patience_ms| {
        let local = local.lock().take();
        async move { (trip(saga, patience_ms).await, local).0 }
    };
    let sagas = stage.start(functions(&Services::default(), holding)).await;
    let saga = sagas.submit("trip", "1", FOREVER).await.unwrap();

    tokio::time::timeout(Duration::from_secs(60), dropped.recv()).await.unwrap();
    until(&saga, ASLEEP).await;
}
