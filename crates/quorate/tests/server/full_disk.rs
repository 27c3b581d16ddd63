//! A node on a small disk.

use quorate::{Node, Running};
use quorate_core::WriteId;
use quorate_harness::Site;
use quorate_harness::wait_async::ends;
use quorate_wal::{Config, RecordStore};

use crate::server::notes::{add, build};
use crate::server::site::node_config;
use crate::server::world::{World, config};
use crate::site::Words;

#[test]
fn a_node_is_not_ready_while_its_disk_is_full() {
    let world = World::new(1);
    let hosts = [1, 2, 3].map(|id| world.start(config(id)));
    let nodes = hosts.each_ref().map(|it| world.time.run(Node::<Words>::on(it, "words")).unwrap());
    world.pass(10);

    let disk = world.disk(1, "words");
    disk.set_capacity(disk.used_bytes());
    for _ in 0..10 {
        _ = world.time.run(nodes[1].write("x".repeat(500_000)));
    }
    world.pass(5);
    assert_eq!(world.part(&hosts[0], "words").reason.as_deref(), Some("the disk is full"));
    assert!(world.part(&hosts[1], "words").is_ready);

    disk.clear_capacity();
    world.pass(20);
    assert!(world.part(&hosts[0], "words").is_ready);
}

#[tokio::test]
async fn a_log_that_fills_its_disk_makes_room() {
    let disk = quorate_sim::Disk::new();
    disk.set_capacity(64 << 10);
    let mut settings = Config::default();
    settings.segment_bytes = 8 << 10;
    let open = |_: &_| Ok(RecordStore::open_on(disk, settings)?.0);
    let site = Site::new();
    let node = Running::start_on(node_config(&site, 1, &[1]), "notes", open, build).await.unwrap();
    let note: &str = "x".repeat(2000).leak();
    for write in 1..=150 {
        assert_eq!(ends(add(&node, note)).await.unwrap() as u64, write);
        node.post(move |notes, _, _| notes.first_needed = WriteId(write)).unwrap();
    }
}
