//! A shop reserves an item, and restarts while it waits for the payment.

use std::sync::Mutex;

use futures::FutureExt as _;
use futures::channel::oneshot;
use quorate_book::{Picture, Sequence, contrast};
use quorate_transactions::workflow::{CrashTest, Failed, Saga, Step, StepError, days};

/// The requests that the warehouse has got.
type Requests = Mutex<Vec<String>>;

#[test]
fn a_wait_survives_a_restart() {
    contrast(
        "durable-workflow",
        ["A task waits in memory", "A function waits in its history"],
        scene,
    );
}

fn scene(is_durable: bool) -> Picture {
    let requests = if is_durable { wait_durably() } else { wait_in_memory() };
    let mut sequence = Sequence::new(&["bank", "shop", "warehouse"]);
    sequence.arrow("shop", "warehouse", &requests[0]);
    sequence.note("shop", "waits");
    sequence.fault("the shop restarts");
    sequence.arrow("bank", "shop", "paid");
    for request in &requests[1..] {
        sequence.arrow("shop", "warehouse", request);
    }

    let is_shipped = requests == ["reserve", "ship"];
    sequence.note("warehouse", if is_shipped { "shipped" } else { "reserved" });
    sequence.mark(is_shipped);
    sequence.finish(is_shipped, format!("{} of 1 paid orders is shipped", requests.len() - 1))
}

fn wait_in_memory() -> Vec<String> {
    let mut requests = Vec::new();
    let (webhook, paid) = oneshot::channel();
    let order = async {
        requests.push("reserve".to_owned());
        paid.await.unwrap();
        requests.push("ship".to_owned());
    };

    // The task runs until it waits, and the restart drops it.
    order.now_or_never();
    webhook.send(()).unwrap_err();
    requests
}

fn wait_durably() -> Vec<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let test = CrashTest::new(order, ()).signal_after(days(2), "paid", ());
    let runs = runtime.block_on(test.run(Requests::default));

    let run = runs.iter().find(|run| run.to_string().contains("crash in the wait")).unwrap();
    run.state.lock().unwrap().clone()
}

async fn order(saga: Saga<Requests>, (): ()) -> Result<(), Failed> {
    saga.step("reserve", request, &()).await?;
    saga.signal::<()>("paid").within(days(3)).await?;
    saga.step("ship", request, &()).await
}

async fn request(step: Step<Requests>, (): ()) -> Result<(), StepError> {
    step.state().lock().unwrap().push(step.name().to_owned());
    Ok(())
}
