//! The stream of applied commands.

use quorate::{FollowError, Node, RequestKey};

use crate::hosts::simulate;
use crate::load::Load;
use crate::site::{Site, Words, ends, stop_all, write};

#[tokio::test(flavor = "multi_thread")]
async fn the_state_and_the_stream_together_have_each_command_once() {
    let site = Site::new();
    let nodes = site.serve_three().await;
    let load = Load::start(&site.client(&[1, 2, 3]));
    load.progress().await;
    let (mut copy, mut commands) =
        nodes[1].follow(|it| it.0.clone()).await.expect("it has a leader");
    // The log has this command twice.
    for node in &nodes[..2] {
        let key = RequestKey { client: 7, number: 1 };
        node.write_once(key, "once".to_owned()).await.expect("there is a leader");
    }
    load.progress().await;
    load.stop().await;

    let all = nodes[1].read(|words| words.0.clone()).await.expect("there is a leader");
    while copy.len() < all.len() {
        let applied = ends(commands.recv()).await.expect("the buffer has room");
        copy.push(applied.command);
        assert_eq!(applied.answer, copy.len());
    }
    assert_eq!(copy, all);
    stop_all(&nodes).await;
    assert_eq!(ends(commands.recv()).await, Err(FollowError::Stopped));
}

#[test]
fn a_consumer_that_does_not_read_gets_a_gap_and_delays_no_write() {
    simulate(async |_, [host]| {
        let node = Node::<Words>::on(&host, "words").await.expect("the name is free");
        let ((), mut commands) = node.follow(|_| ()).await.expect("there is a leader");
        for _ in 0..20 {
            write(&node, &"x".repeat(1_000_000)).await;
        }
        for count in 1..=17 {
            assert_eq!(commands.recv().await.map(|applied| applied.answer), Ok(count));
        }
        for _ in 0..2 {
            assert_eq!(commands.recv().await.err(), Some(FollowError::Gap));
        }
    });
}
