//! Sessions that open, move, close and expire.

use mini_zookeeper::client::{Client, ask, children, create, exists};
use mini_zookeeper::wire::{Connect, Read, Request, Write};

use crate::kit::{Calls as _, EPHEMERAL, SHORT_TICKS, connect, eventually, open, start};

#[tokio::test]
async fn a_session_is_resumed_only_with_its_password() {
    let (cluster, mut client) = start(1, &[]).await;
    let right = client.resumption();
    let wrong = [
        Connect { password: Some([0; 16]), ..right },
        Connect { password: None, ..right },
        Connect { session: right.session ^ 1, ..right },
    ];
    for attempt in wrong {
        let refused = connect(&cluster, 1, attempt).await.session;
        assert_eq!((refused.timeout_ms, refused.session), (0, 0));
        // The rightful client is not disturbed.
        client.ok(Request::Ping).await;
    }
    assert_eq!(connect(&cluster, 1, right).await.session, client.session);
    assert!(client.call(Request::Ping).await.is_err());
}

#[tokio::test]
async fn a_timeout_is_between_2_and_20_ticks_and_a_future_zxid_is_refused() {
    let (cluster, client) = start(1, SHORT_TICKS).await;
    for (timeout_ms, granted) in [(-5, 1000), (3000, 3000), (60_000, 10_000)] {
        let wish = Connect { timeout_ms, is_short: timeout_ms < 0, ..Connect::default() };
        let session = connect(&cluster, 1, wish).await.session;
        assert_eq!((session.timeout_ms, session.is_short), (granted, wish.is_short));
    }
    let from_elsewhere = Connect { last_zxid: 1000, ..client.resumption() };
    assert!(Client::connect(cluster.address(1), from_elsewhere).await.is_err());
}

#[tokio::test]
async fn the_ephemeral_nodes_of_a_session_end_with_it_at_one_zxid() {
    let (cluster, mut observer) = start(1, SHORT_TICKS).await;
    for parent in ["/a", "/b"] {
        observer.ok(create(parent, "", 0)).await;
    }
    observer.ok(create("/a/other", "", EPHEMERAL)).await;
    for closes in [true, false] {
        let mut owner =
            connect(&cluster, 1, Connect { timeout_ms: 6000, ..Connect::default() }).await;
        for path in ["/a/e", "/b/e"] {
            let stat = owner.ok(create(path, "", EPHEMERAL)).await.stat().unwrap();
            assert_eq!(stat.ephemeral_owner, owner.session.session);
        }
        let own = owner.ok(Request::Read(Read::Ephemerals { prefix: b"/a" })).await;
        assert_eq!(own.names().unwrap(), ["/a/e"]);
        if closes {
            owner.ok(Write::Close).await;
        }
        eventually(async || (observer.error(exists("/b/e", false)).await == -101).then_some(()))
            .await;

        let a = observer.ok(children("/a", false)).await;
        let b = observer.ok(children("/b", false)).await;
        assert_eq!(a.names().unwrap(), ["other"]);
        assert_eq!(a.stat().unwrap().pzxid, b.stat().unwrap().pzxid);
        assert_eq!(connect(&cluster, 1, owner.resumption()).await.session.timeout_ms, 0);
    }
}

#[tokio::test]
async fn pings_keep_a_session_alive_while_a_silent_one_expires() {
    let (cluster, _) = start(1, SHORT_TICKS).await;
    let mut pinging =
        connect(&cluster, 1, Connect { timeout_ms: 6000, ..Connect::default() }).await;
    let mut silent =
        connect(&cluster, 1, Connect { timeout_ms: 10_000, ..Connect::default() }).await;
    pinging.ok(create("/pinging", "", EPHEMERAL)).await;
    silent.ok(create("/silent", "", EPHEMERAL)).await;
    pinging.ok(exists("/silent", true)).await;
    assert_eq!(pinging.next_event().await.unwrap().1, "/silent");
    open(&cluster, 1).await.ok(exists("/pinging", false)).await;
}

#[tokio::test]
async fn the_four_letter_commands_describe_the_server() {
    let (cluster, mut client) = start(1, &[]).await;
    client.ok(create("/e", "", EPHEMERAL)).await;
    let rows = [
        ("ruok\n", "imok"),
        ("isro", "rw"),
        ("envi", "\nzookeeper.version=3.8.0-"),
        ("conf", "\nmaxSessionTimeout=40000\n"),
        ("srvr", "\nZxid: 0x2\nMode: standalone\nNode count: 5\n"),
        ("stat", &format!("(sid={:#x})\n", client.session.session)),
        ("mntr", "\nzk_ephemerals_count\t1\nzk_global_sessions\t1\n"),
    ];
    for (word, part) in rows {
        let answer = ask(cluster.address(1), word).await.unwrap();
        assert!(answer.contains(part), "{word}: {answer}");
    }
    assert_eq!(ask(cluster.address(1), "kill").await.unwrap(), "");
}
