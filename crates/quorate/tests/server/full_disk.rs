//! A node on a small disk.

use quorate::Running;
use quorate_core::WriteId;
use quorate_harness::Site;
use quorate_harness::wait_async::ends;
use quorate_wal::{Config, RecordStore};

use crate::server::notes::{add, build};
use crate::server::site::node_config;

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
