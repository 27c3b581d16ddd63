//! Streams of watches.

use mini_etcd::client::Client;
use mini_etcd::proto::watch_request::Request;
use mini_etcd::proto::*;

use crate::kit::{Watcher, compact, delete, fill, range, start, watch_from};

fn revisions(answer: &WatchResponse) -> Vec<i64> {
    answer.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect()
}

#[tokio::test]
async fn a_watch_without_a_revision_begins_after_its_first_answer() {
    let (_cluster, [client]) = start(&[]).await;
    client.put("k", "old").await.unwrap();
    let mut watcher = Watcher::open(&client).await;
    let created = watcher.create(WatchCreateRequest { prev_kv: true, ..watch_from(0) }).await;
    assert_eq!(created.header.unwrap().revision, 2);
    delete(&client, "k", "").await;
    let answer = watcher.next().await;
    assert_eq!(revisions(&answer), [3]);
    assert_eq!(answer.events[0].r#type(), event::Kind::Delete);
    assert_eq!(answer.events[0].prev_kv.as_ref().unwrap().value, "old");
}

#[tokio::test]
async fn a_progress_answer_follows_all_events_up_to_its_revision() {
    let (_cluster, [client]) = start(&[]).await;
    for _ in 0..20 {
        client.put("k", vec![0; 400_000]).await.unwrap();
    }
    client.put("other", "").await.unwrap();
    let mut watcher = Watcher::open(&client).await;
    watcher.send(Request::CreateRequest(watch_from(2)));
    watcher.send(Request::CreateRequest(watch_from(12)));
    watcher.send(Request::ProgressRequest(Empty {}));
    let mut seen = [Vec::new(), Vec::new()];
    let progress = loop {
        let answer = watcher.next().await;
        let Ok(id) = usize::try_from(answer.watch_id) else { break answer };
        seen[id].extend(revisions(&answer));
    };
    assert_eq!(seen, [Vec::from_iter(2..=21), Vec::from_iter(12..=21)]);
    assert_eq!(progress.header.unwrap().revision, 22);
}

#[tokio::test]
async fn idle_watches_learn_their_progress_unless_they_begin_later() {
    let (_cluster, [client]) = start(&["--watch-progress-notify-interval", "100ms"]).await;
    client.put("other", "").await.unwrap();
    let mut watcher = Watcher::open(&client).await;
    watcher.create(watch_from(0)).await;
    watcher.create(WatchCreateRequest { progress_notify: true, ..watch_from(9) }).await;
    watcher.create(WatchCreateRequest { progress_notify: true, ..watch_from(0) }).await;
    watcher.send(Request::ProgressRequest(Empty {}));
    for _ in 0..3 {
        let answer = watcher.next().await;
        assert_eq!((answer.watch_id, answer.header.unwrap().revision), (2, 2));
    }
}

#[tokio::test]
async fn a_revision_is_split_only_for_a_client_that_joins_fragments() {
    let (_cluster, [client]) = start(&[]).await;
    for key in ["k1", "k2", "k3"] {
        client.put(key, vec![0; 1 << 20]).await.unwrap();
    }
    let revision = delete(&client, "k", "l").await;
    let whole = WatchCreateRequest { prev_kv: true, ..watch_from(revision) };
    let mut watcher = Watcher::open(&client).await;
    watcher.create(whole.clone()).await;
    assert_eq!(revisions(&watcher.next().await), [revision; 3]);
    watcher.create(WatchCreateRequest { fragment: true, ..whole }).await;
    for has_more in [true, true, false] {
        let answer = watcher.next().await;
        assert_eq!((answer.events.len(), answer.fragment), (1, has_more));
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_holds_little_memory_and_learns_of_a_compaction() {
    let (cluster, [client]) = start(&[]).await;
    fill(&client, 20).await;
    client.put("large", vec![0; 1 << 20]).await.unwrap();
    let before = cluster.resident_bytes(1).unwrap();

    // These watches have 400,000 events, and the answers to the reads have 400 MiB.
    let mut watcher = Watcher::open(&Client::new(cluster.address(1))).await;
    for _ in 0..200 {
        watcher.send(Request::CreateRequest(watch_from(2)));
    }
    let reader = Client::new(cluster.address(1));
    let mut unread = tokio::task::JoinSet::new();
    for _ in 0..400 {
        let reader = reader.clone();
        let request = futures::stream::iter([range("large", "")]);
        unread.spawn(async move { reader.stream::<_, Empty>("Range", request).await });
    }
    let mut newest = 0;
    for _ in 0..400 {
        newest = client.put("other", "").await.unwrap();
    }
    assert!(client.get("large").await.unwrap().is_some());
    let grown = cluster.resident_bytes(1).unwrap().saturating_sub(before);
    assert!(grown < 200 << 20, "{grown} bytes");

    // If the events had been queued, no watch would fall behind the history.
    compact(&client, newest).await.unwrap();
    while watcher.next().await.compact_revision != newest {}
}

#[tokio::test]
async fn a_canceled_watch_sends_nothing_more_and_frees_its_id() {
    let (_cluster, [client]) = start(&[]).await;
    let mut watcher = Watcher::open(&client).await;
    let seventh = WatchCreateRequest { watch_id: 7, ..watch_from(0) };
    assert_eq!(watcher.create(seventh.clone()).await.watch_id, 7);
    let refused = watcher.create(seventh.clone()).await;
    assert_eq!((refused.watch_id, refused.canceled), (-1, true));
    watcher.send(Request::CancelRequest(WatchCancelRequest { watch_id: 7 }));
    assert!(watcher.next().await.canceled);
    client.put("k", "").await.unwrap();
    assert!(!watcher.create(seventh).await.canceled);
    client.put("k", "").await.unwrap();
    assert_eq!(revisions(&watcher.next().await), [3]);
}
