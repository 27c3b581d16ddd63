//! The hints and times that a node takes from its peers.

use std::time::Duration;

use quorate::ClientError;
use quorate_core::{Output, Protocol as _};
use quorate_shards::Layout;

use super::cluster::Cluster;
use super::counter::TAG;
use super::memory::Memory;
use super::scene::{RANGE, Scene, id};

#[test]
fn the_route_with_the_greater_epoch_wins() {
    for order in [[(5, b'x'), (6, b'p')], [(6, b'p'), (5, b'x')]] {
        let mut scene = Scene::new(Cluster::of(Layout::ordered()), 3);
        scene.elect(2, 2);
        for (epoch, end) in order {
            // A range that begins at `m`, and has no members.
            scene.tell(2, 1, &[8, 9, 1, b'm', 1, 1, end, epoch, 0, 0, 0]);
        }
        let question = scene.frame(&[7, 1, b'n'], 0);
        let answer = scene.world.with(id(1), |node| {
            node.core.handle_message(node.now(), id(2), question);
            node.core.poll_output()
        });
        let Ok(Some(Output::Send { message, .. })) = answer else { panic!("no answer") };
        assert_eq!(message.to_string(), r#"Route [b"m", b"p") leads=false"#);
    }
}

#[test]
fn a_time_that_could_not_rise_is_ignored_and_counted() {
    let mut scene = Scene::new(Cluster::of(Layout::ordered()), 3);
    let frame = scene.frame(&[7, 0], u64::MAX);
    scene.world.with(id(1), |node| node.core.handle_message(node.now(), id(2), frame)).unwrap();
    assert_eq!(scene.core(1).status().bad_frames, 1);
    assert_eq!(scene.write(1, b"a"), Ok(1));
}

#[test]
fn a_repeat_is_not_applied_after_the_range_has_forgotten_its_sender() {
    let mut cluster = Cluster::of(Layout::hashed(1));
    cluster.tune = |options| {
        options.config.request_timeout = Duration::from_secs(60);
        options.limits.memory_millis = 1000;
    };
    let mut scene = Scene::new(cluster, 3);
    scene.elect(RANGE, 1);
    assert_eq!(scene.write(3, b"a"), Ok(1));

    // The leader applies the write, but its answer is lost.
    let last_index = |scene: &Scene| scene.raft(1, RANGE).unwrap().status().last_index;
    let before = last_index(&scene);
    let request = scene.begin_write(3, b"a");
    scene.run_until(|scene| last_index(scene) > before);
    scene.world.isolate(id(3));

    // Only entries advance the time of a range.
    for count in 3..7 {
        scene.run_for(800);
        assert_eq!(scene.write(1, b"a"), Ok(count));
    }

    scene.world.heal();
    assert_eq!(scene.result(3, request), Err(ClientError::Unknown));
    assert_eq!(scene.write(1, b"a"), Ok(7));
}

#[test]
fn a_stamp_from_the_far_future_spoils_no_later_write() {
    let mut cluster = Cluster::of(Layout::hashed(1));
    cluster.tune = |options| options.limits.memory_millis = 3000;
    let mut scene = Scene::new(cluster, 3);
    scene.elect(2, 1);
    assert_eq!(scene.write(2, b"a"), Ok(1));
    // The write of the sender 7 to the key `k`, with the stamp 2^35 and the command `()`.
    let stamp = [0x80, 0x80, 0x80, 0x80, 0x80, 1];
    let ticket = [&7_u128.to_le_bytes()[..], &[0, 0], &stamp].concat();
    scene.tell(2, 1, &[&[5, 6, 1, b'k', 1], &ticket[..], &[1, 0xc0]].concat());
    scene.run_to_rest();
    assert_eq!(scene.write(3, b"a"), Ok(2));
    scene.run_for(10_000);
    assert_eq!(scene.write(2, b"a"), Ok(3));
    let counts = scene.world.nodes().iter().map(|node| Memory::count(node.id, TAG));
    assert_eq!(counts.max(), Some(1), "the write from the future was applied");
}
