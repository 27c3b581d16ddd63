//! The values of the user. `quorate-postgres` runs this file too, with its own `Stage`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_transactions::workflow::{Error, Failed, days};
use serde::{Deserialize, Serialize};

use super::Stage;
use super::services::{Saga, Services};
use super::stories::{ASLEEP, functions, until};

/// Values that MessagePack or JSON alone would confuse.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
enum Patch {
    Keep,
    Unit(()),
    Flag(Option<()>),
    Field { limit: Field },
    Map(BTreeMap<Option<Option<u8>>, Option<Self>>),
}

/// `Some(None)` clears the field, and `None` leaves it unchanged.
type Field = Option<Option<u8>>;

fn patches() -> Vec<Option<Option<Patch>>> {
    let keys = [None, Some(None), Some(Some(0))];
    let mut patches = vec![Patch::Keep, Patch::Unit(()), Patch::Flag(None), Patch::Flag(Some(()))];
    patches.extend(keys.map(|limit| Patch::Field { limit }));
    patches.push(Patch::Map(keys.map(|key| (key, Some(Patch::Field { limit: key }))).into()));

    let present = patches.into_iter().map(|patch| Some(Some(patch)));
    [None, Some(None)].into_iter().chain(present).collect()
}

#[tokio::test]
async fn inputs_outputs_and_signals_keep_their_values_across_a_restart() {
    type Sent = Option<Option<Patch>>;
    let Some(stage) = Stage::new().await else { return };
    let echo = async |saga: Saga, input: Sent| {
        let output = saga.step("echo", async |_, input| Ok(input), &input).await?;
        let signal: Sent = saga.signal("ok").within(days(1)).await?;
        Ok([input, output, signal])
    };

    let sagas = stage.start(functions(&Services::default(), echo)).await;
    for (id, patch) in patches().into_iter().enumerate() {
        until(&sagas.submit("trip", &id.to_string(), patch).await.unwrap(), ASLEEP).await;
    }
    sagas.stop().await;

    let sagas = stage.start(functions(&Services::default(), echo)).await;
    for (id, patch) in patches().into_iter().enumerate() {
        let saga = sagas.saga("trip", &id.to_string());
        saga.signal("ok", patch.clone()).await.unwrap();
        let result: [Sent; 3] = saga.result().await.unwrap();
        assert!(result.iter().all(|found| *found == patch), "{patch:?} has become {result:?}");
        assert_eq!(saga.history().await.unwrap()[0].value::<Sent>().unwrap(), Some(patch));
    }
}

#[tokio::test]
async fn a_compensation_gets_the_values_of_its_step() {
    let Some(stage) = Stage::new().await else { return };
    let undone = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&undone);
    let failing = move |saga: Saga, input: Option<Option<Patch>>| {
        let undone = Arc::clone(&shared);
        async move {
            let undo = move |_, input, output| {
                undone.lock().push((input, output));
                std::future::ready(Ok(()))
            };
            saga.step("echo", async |_, input| Ok(input), &input).undo(undo).await?;
            Err::<(), _>(Failed::aborted("no"))
        }
    };

    let sagas = stage.start(functions(&Services::default(), failing)).await;
    for (id, patch) in patches().into_iter().enumerate() {
        let result = sagas.run::<()>("trip", &id.to_string(), patch.clone()).await;
        assert!(matches!(result, Err(Error::Failed(_))), "{result:?}");
        assert_eq!(undone.lock().pop(), Some((patch.clone(), Some(patch))));
    }
}

#[tokio::test]
#[expect(clippy::disallowed_types, reason = "its random order is the subject")]
async fn a_repeat_may_reorder_a_map_but_not_change_a_nested_option() {
    type Fields = std::collections::HashMap<u8, Field>;
    let Some(stage) = Stage::new().await else { return };
    let waiting = async |saga: Saga, _: Fields| saga.signal::<u64>("end").within(days(1)).await;
    let sagas = stage.start(functions(&Services::default(), waiting)).await;
    let clearing = |cleared| -> Fields {
        (0..9).map(|key| (key, if key == cleared { Some(None) } else { None })).collect()
    };

    for _ in 0..2 {
        let saga = sagas.submit("trip", "1", clearing(0)).await.unwrap();
        saga.signal("ok", clearing(0)).await.unwrap();
    }
    // The first one clears another field, and the second one clears none.
    for other in [1, 9] {
        assert!(matches!(sagas.submit("trip", "1", clearing(other)).await, Err(Error::Mismatch)));
        let signaled = sagas.saga("trip", "1").signal("ok", clearing(other)).await;
        assert!(matches!(signaled, Err(Error::Mismatch)));
    }
}
