//! Times in the future, which decide between concurrent writes in place of the clocks.

use quorate::crdt::Replicated;
use quorate::crdt::quorate_clocks::{SystemSource, TimeSource as _};
use quorate_core::{Instant, NodeId};
use quorate_crdt::named::Named;
use quorate_crdt::{Config, LwwMap, LwwRegister, Replicator, Timestamp};
use quorate_harness::Site;
use quorate_harness::wait_async::until;

use super::start;

fn in_a_year() -> Timestamp {
    let now = Timestamp::floor(SystemSource::default().wall());
    Timestamp::from_parts(now.millis() + 365 * 24 * 3_600_000, 0).unwrap()
}

fn warning(node: &Replicated) -> Option<String> {
    node.status().warnings.into_iter().find(|it| it.contains("clock"))
}

fn warns_of(node: &Replicated, name: &str) -> bool {
    warning(node).is_some_and(|it| it.contains(name) && it.contains("more than a day"))
}

#[tokio::test]
async fn each_node_warns_of_a_time_in_the_future_until_its_value_is_removed() {
    let site = Site::new();
    let first = start(&site, 1, &[1, 2]).await;
    let settings = first.value::<LwwMap<u8, u8>>("settings");
    settings.write(|map| map.put(1, 1, in_a_year())).await.unwrap().unwrap();

    // A later write inherits the time, and a restart keeps it.
    settings.write(|map| map.set(1, 2)).await.unwrap();
    first.stop().await;
    let first = start(&site, 1, &[1, 2]).await;
    assert!(warns_of(&first, "settings"), "{}", first.status());

    // The peer never opens the value.
    let second = start(&site, 2, &[1, 2]).await;
    until(async || warns_of(&second, "settings")).await;

    first.remove("settings").await.unwrap();
    first.value::<LwwMap<u8, u8>>("settings").write(|map| map.set(1, 2)).await.unwrap();
    until(async || warning(&first).is_none() && warning(&second).is_none()).await;

    let color = first.value::<LwwRegister<u8>>("color");
    color.write(|it| it.write(1, Timestamp::MAX)).await.unwrap().unwrap();
    until(async || warns_of(&first, "color")).await;
}

#[test]
fn a_node_warns_from_the_correction_of_its_clock_until_the_written_time() {
    let at = |seconds: u64| Timestamp::from_parts(seconds * 1000, 0).unwrap();
    let now = Instant::default();
    let mut core = Replicator::<Named>::new(Config::new(NodeId(1), [NodeId(1)]), [], 1, now);

    assert_eq!(core.check_times(at(9000)), None);
    core.write_named(now, at(9000), "settings", |map: &mut LwwMap<u8, u8>| map.set(1, 1)).unwrap();
    assert_eq!(core.check_times(at(9001)), None);

    for (seconds, lead) in [(1000, "an hour"), (8000, "a minute"), (8994, "5 s")] {
        assert!(core.check_times(at(seconds)).unwrap().contains(lead), "at {seconds} s");
    }
    assert_eq!(core.check_times(at(8995)), None);
}
