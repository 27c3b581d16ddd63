//! The store after `recover_alone`.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use quorate::coordination::{
    Command, ConsistentCore, Done, Failed, Keys, Refused, Revision, Store, Txn, restore_with_leases,
};
use quorate::{Config, NodeId, StateMachine as _, recover_alone};
use quorate_harness::copy_directory;

fn config(data: &Path) -> Config {
    Config::new(NodeId(1), data, [(NodeId(1), "127.0.0.1:0")])
}

#[tokio::test]
async fn after_a_recovery_tokens_rise_and_resumed_watches_end_as_compacted() {
    let [lost, survivor] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let core = ConsistentCore::start(config(lost.path())).await.unwrap();
    let first_write = core.put("kept", "1").await.unwrap();
    let entry = Some(("L".into(), "crashed".into()));
    let grant = Command::Grant { id: None, ttl: Duration::from_secs(3600), entry };
    core.node().write(grant).await.unwrap().unwrap();
    core.stop().await;
    copy_directory(lost.path(), survivor.path()).unwrap();

    let core = ConsistentCore::start(config(lost.path())).await.unwrap();
    for _ in 0..10 {
        core.put("lost", "1").await.unwrap();
    }
    let old_token = core.lock("M").await.unwrap().token();
    core.stop().await;

    recover_alone(&config(survivor.path())).unwrap();
    let mut last_token = old_token;
    // The second start replays the recovery.
    for _ in 0..2 {
        let core = ConsistentCore::start(config(survivor.path())).await.unwrap();
        assert_eq!(core.leader("L").await, Ok(None), "the leases have ended");
        let lock = core.lock("M").await.unwrap();
        assert!(lock.token() > last_token, "{} after {last_token}", lock.token());
        last_token = lock.token();
        for first in (1..=2).chain(first_write.0 - 1..=old_token.0 + 2) {
            let answer = core.watch_from(Keys::all(), Revision(first)).next().await;
            assert!(matches!(answer, Err(Failed::Refused(Refused::Compacted { .. }))), "{first}");
        }
        let mut watch = core.watch("kept");
        assert_eq!(watch.next().await.unwrap().changes.len(), 1);
        let revision = core.put("kept", "2").await.unwrap();
        assert_eq!(watch.next().await.unwrap().to_string(), format!("{revision} put kept=2"));
        core.stop().await;
    }
}

fn put(store: &mut Store, bytes: usize) -> Revision {
    store.apply(Command::Txn(Txn::new().put("a", vec![0; bytes]))).unwrap().revision
}

#[test]
fn a_recovery_ends_the_history_even_with_a_wrong_clock_and_a_new_one_begins() {
    for time in [UNIX_EPOCH - Duration::from_secs(1), UNIX_EPOCH + Duration::from_secs(1 << 50)] {
        let mut store = Store::default();
        let last = (0..5).map(|_| put(&mut store, 1 << 20)).max().unwrap();
        store.after_restore(time);
        let first = store.revision();
        let next = Revision(last.0 + 1);
        assert_eq!(store.changes(&Keys::all(), next), Err(Refused::Compacted { first }));
        assert_eq!(store.list(&Keys::all(), first).unwrap().len(), 1);
        // The history has 32 MiB, as that of a new store.
        let mut new = Store::default();
        for _ in 0..40 {
            let kept = |store: &mut Store| put(store, 1 << 20).0 - store.first_revision().0;
            assert_eq!(kept(&mut store), kept(&mut new));
        }
    }
}

#[test]
fn the_id_of_a_lost_lease_is_not_given_again() {
    let grant = |store: &mut Store| -> Vec<Done> {
        let grant = Command::Grant { id: None, ttl: Duration::from_secs(10), entry: None };
        store.apply(grant).unwrap().results
    };
    let lost = grant(&mut Store::default());
    let mut store = Store::default();
    store.after_restore(UNIX_EPOCH + Duration::from_secs(1_700_000_000));
    assert_ne!(grant(&mut store), lost);
}

#[tokio::test]
async fn a_restore_keeps_leases_only_if_that_is_asked_for() {
    let [first, second, third] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let files = tempfile::tempdir().unwrap();
    let backup = files.path().join("backup");

    let core = ConsistentCore::start(config(first.path())).await.unwrap();
    let month = Duration::from_secs(30 * 24 * 3600);
    let lease = core.with_ttl(month).lease().await.unwrap();
    lease.put("login", "").await.unwrap();
    core.node().backup().await.unwrap().save(&backup).await.unwrap();
    let lost_token = core.lock("L").await.unwrap().token();
    core.stop().await;

    restore_with_leases(&config(second.path()), fs::File::open(&backup).unwrap()).unwrap();
    // The second start replays the restore.
    for _ in 0..2 {
        let core = ConsistentCore::start(config(second.path())).await.unwrap();
        assert_eq!(core.get("login").await.unwrap().unwrap().lease, Some(lease.id()));
        assert!(core.time_left(lease.id()).await.unwrap() > Some(month / 2));
        assert!(core.lock("L").await.unwrap().token() > lost_token);
        fs::remove_file(&backup).unwrap();
        core.node().backup().await.unwrap().save(&backup).await.unwrap();
        core.stop().await;
    }

    quorate::restore(&config(third.path()), fs::File::open(&backup).unwrap()).unwrap();
    let core = ConsistentCore::start(config(third.path())).await.unwrap();
    assert_eq!(core.get("login").await, Ok(None));
    core.stop().await;
}
