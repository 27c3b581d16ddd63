//! The revisions of a cluster that replaces an earlier one.

use quorate::clocks::{GenerationClock, Seen};
use quorate::coordination::{
    Client, ConsistentCore, Failed, Keys, Notice, Refused, Revision, Watch, WatchId,
};

use crate::hosts::simulate;
use crate::site::{Site, ends};

async fn next_key(watch: &mut Watch) -> Result<bytes::Bytes, Failed> {
    Ok(ends(watch.next()).await?.changes.remove(0).key)
}

#[tokio::test]
async fn the_tokens_of_a_new_cluster_exceed_those_of_an_earlier_one() {
    let site = Site::new();
    let mut last_token = 0;
    let mut server = GenerationClock::default();
    // Each node is a cluster of its own. The first request is a member's, and then a client's.
    for id in 1..=2 {
        let mut config = site.config_among(id, &[id]);
        config.client_address = Some(site.client_address(id));
        let core = ConsistentCore::start(config).await.unwrap();
        let client = Client::new(site.client_config(&[id])).unwrap();
        let earlier = Revision(last_token);
        for _ in 0..20 {
            let lock = if id == 1 { core.lock("L").await } else { client.lock("L").await }.unwrap();
            assert!(lock.token().0 > last_token, "{} after {last_token}", lock.token());
            assert_eq!(server.observe(lock.token()), Seen::Newer);
            server.persisted(lock.token());
            last_token = lock.token().0;
            lock.unlock().await.unwrap();
        }

        if id == 2 {
            let resumed = next_key(&mut core.watch_from(Keys::all(), earlier)).await;
            assert!(matches!(resumed, Err(Failed::Refused(Refused::Compacted { .. }))));
        }
        core.stop().await;
    }
}

#[tokio::test]
async fn watches_of_the_empty_store_see_the_first_write() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    let core = ConsistentCore::start(config).await.unwrap();
    let client = Client::new(site.client_config(&[1])).unwrap();
    let mut watches = vec![core.watch("key"), client.watch("key")];
    for watch in &mut watches {
        assert_eq!(ends(watch.next()).await.unwrap().revision, Revision(1));
    }
    watches.push(core.watch_from("key", Revision(1)));
    let mut set = core.watches();
    set.insert(WatchId(1), "key", Revision(2));

    assert!(core.put("key", "").await.unwrap() > Revision(1 << 50));
    for watch in &mut watches {
        assert_eq!(next_key(watch).await.unwrap(), "key");
    }
    assert!(matches!(ends(set.next()).await, Ok(Notice::Changed { .. })));
    core.stop().await;
}

#[test]
fn the_first_write_at_any_member_follows_the_jump_unless_revisions_count_from_one() {
    simulate(async |_, hosts: [_; 3]| {
        for (writer, from_one) in [(0, false), (1, false), (2, false), (0, true)] {
            let name = format!("core-{writer}-{from_one}");
            let tune = |config: &mut quorate::Tuning| config.revisions_from_one = from_one;
            let starts = hosts.iter().map(|host| ConsistentCore::on_with(host, &name, tune));
            let cores = futures::future::try_join_all(starts).await.unwrap();
            let revision = cores[writer].put("key", "").await.unwrap();
            assert_eq!(revision == Revision(2), from_one, "{revision}");
        }
    });
}
