//! A saga of ten layers and one last step, in memory. The functions return nanoseconds for a saga.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use quorate_core::{Output, Protocol as _};
use quorate_transactions::saga::{Config, Definition, Delivery, Executor, Outcome, SagaId};
use steno::{ActionContext, ActionError, ActionRegistry, DagBuilder, InMemorySecStore, Node};
use steno::{SagaDag, SagaName, SagaType};

use crate::report::time;

pub fn ours() -> f64 {
    let mut saga = Definition::new("saga");
    let layers = layers();
    let mut before = Vec::new();
    for layer in &layers {
        saga = layer.iter().fold(saga, |saga, name| saga.step(name, &before));
        before = layer.iter().map(String::as_str).collect();
    }
    let now = quorate_core::Instant::default();
    let mut executor = Executor::new(Config::new([saga]), [], now).expect("the saga is valid");
    let mut records = Vec::new();
    let mut id = SagaId(0);
    let nanoseconds = time(1000, || {
        id.0 += 1;
        let mut end = executor.start(now, id, "saga", "").expect("the saga starts");
        while let Some(output) = executor.poll_output() {
            match output {
                Output::Persist { write, record } => {
                    records.push(record);
                    executor.handle_persisted(now, write);
                }
                Output::Deliver(Delivery::Run(task)) => {
                    let output = Bytes::copy_from_slice(&OUTPUT.to_le_bytes());
                    executor.complete(now, &task, Ok(output)).expect("the task is running");
                }
                Output::Deliver(Delivery::Finished { outcome, .. }) => end = Some(outcome),
                _ => unreachable!("no saga is parked or cancelled"),
            }
        }
        assert!(matches!(end, Some(Outcome::Done(output)) if output == OUTPUT.to_le_bytes()[..]));
    });
    black_box(records);
    nanoseconds
}

pub fn steno() -> f64 {
    let action = steno::new_action_noop_undo("act", act);
    let mut registry = ActionRegistry::<Layers>::new();
    registry.register(Arc::clone(&action));
    let mut builder = DagBuilder::new(SagaName::new("saga"));
    for layer in layers() {
        builder.append_parallel(layer.iter().map(|it| Node::action(it, it, &*action)).collect());
    }
    let dag = SagaDag::new(builder.build().expect("the saga is valid"), ().into());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("the system has resources").block_on(async {
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let sec = steno::sec(log, Arc::new(InMemorySecStore::new()));
        let id = steno::SagaId::new_v4();
        let start = Instant::now();
        let created = sec.saga_create(id, Arc::new(()), Arc::new(dag), Arc::new(registry)).await;
        let end = created.expect("the id is new");
        sec.saga_start(id).await.expect("the saga starts");
        let done = end.await.kind.expect("no step fails");
        let elapsed = start.elapsed();
        assert_eq!(done.saga_output::<u32>().ok(), Some(OUTPUT));
        sec.shutdown().await;
        elapsed.as_secs_f64() * 1e9
    })
}

/// Returns the names of the steps in each layer. steno requires that the last one has a single
/// step.
fn layers() -> Vec<Vec<String>> {
    let layers = (0..10).map(|layer| (0..4).map(|step| format!("{layer}.{step}")).collect());
    layers.chain([vec!["last".to_owned()]]).collect()
}

#[derive(Debug)]
struct Layers;

impl SagaType for Layers {
    type ExecContextType = ();
}

async fn act(_: ActionContext<Layers>) -> Result<u32, ActionError> {
    Ok(OUTPUT)
}

/// The output of each step.
const OUTPUT: u32 = 7;
