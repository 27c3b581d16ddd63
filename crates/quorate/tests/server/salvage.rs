//! Logs that are damaged before their end.

use std::fs;
use std::path::{Path, PathBuf};

use quorate::host::{Config, StartError};
use quorate_harness::Site;
use quorate_wal::data_dir::DataDir;
use quorate_wal::{Index, Wal};

use crate::server::notes::{add, all, start};
use crate::server::site::{accept_loss, node_config, part_of};

#[tokio::test]
async fn a_damaged_log_keeps_its_readable_records_and_lists_the_others() {
    type Damage = fn(&Path);
    let cases: [(Damage, &str, &str); 4] = [
        (|data| flip(&segment(data, 1), "a", 0), "bcdef", "records 1 to 1"),
        (|data| flip(&segment(data, 3), "e", 0), "abcdf", "records 5 to 5"),
        // The head of a record.
        (|data| flip(&segment(data, 2), "c", 10), "abdef", "records 3 to 3"),
        (|data| fs::remove_file(segment(data, 2)).unwrap(), "abef", "records 3 to 4"),
    ];
    for (damage, kept, lost) in cases {
        let site = Site::new();
        let config = with_three_segments(&site).await;
        damage(&part_of(&config));
        let first = fs::read(segment(&part_of(&config), 1)).unwrap();
        let refused = start(config.clone()).await.unwrap_err();
        assert!(matches!(refused, StartError::Damaged { .. }), "{refused:?}");

        let node = start(consenting(&config)).await.unwrap();
        assert!(node.status().warnings.concat().contains("damaged-1"));
        add(&node, "z").await.unwrap();
        node.stop().await;
        assert_eq!(initials(config.clone()).await, format!("{kept}z"));

        let place = part_of(&config).join("damaged-1");
        assert!(fs::read_to_string(place.join("LOST")).unwrap().contains(lost));
        assert!(fs::read(segment(&place, 1)).unwrap() == first);
    }
}

#[tokio::test]
async fn a_corrupt_record_that_is_obsolete_does_not_block_a_salvage() {
    let site = Site::new();
    let config = with_three_segments(&site).await;
    let files = DataDir::create(&part_of(&config)).unwrap();
    let (log, _) =
        Wal::open_on(files.place().open().unwrap(), quorate_wal::Config::default()).unwrap();
    log.truncate_prefix(Index(6)).unwrap();
    log.close().unwrap();
    flip(&segment(&part_of(&config), 3), "e", 0);

    assert!(matches!(start(config.clone()).await, Err(StartError::Damaged { .. })));
    assert_eq!(initials(consenting(&config)).await, "f");
}

/// The last segment may have the only note that earlier ones were removed.
#[tokio::test]
async fn a_missing_last_segment_is_named_and_listed_although_the_first_is_gone_too() {
    let site = Site::new();
    let config = with_three_segments(&site).await;
    for number in [1, 3] {
        fs::remove_file(segment(&part_of(&config), number)).unwrap();
    }
    let refused = start(config.clone()).await.unwrap_err();
    assert!(format!("{refused:?}").contains("sequence: 3"), "{refused:?}");

    let node = start(consenting(&config)).await.unwrap();
    assert!(node.status().warnings.concat().contains("at least the newest 2"));
    let lost = fs::read_to_string(part_of(&config).join("damaged-1/LOST")).unwrap();
    assert!(lost.contains("records 5 to 6"), "{lost}");
}

#[tokio::test]
async fn an_interrupted_salvage_continues_and_still_needs_consent() {
    for undone in 0.. {
        let site = Site::new();
        let config = with_three_segments(&site).await;
        flip(&segment(&part_of(&config), 1), "a", 0);
        let damaged = fs::read(segment(&part_of(&config), 1)).unwrap();
        let files = DataDir::create(&part_of(&config)).unwrap();
        files.salvage(&quorate_wal::Config::default()).unwrap().unwrap();

        let renames = renames_of_salvage(&part_of(&config));
        fs::create_dir(part_of(&config).join("damaged-1/new")).unwrap();
        for (from, to) in renames.iter().rev().take(undone) {
            fs::rename(to, from).unwrap();
        }

        let refused = start(config.clone()).await.unwrap_err();
        assert!(refused.to_string().contains("accept_lost_records"), "{undone}: {refused:?}");
        assert_eq!(initials(consenting(&config)).await, "bcdef");
        assert!(fs::read(segment(&part_of(&config).join("damaged-1"), 1)).unwrap() == damaged);
        if undone == renames.len() {
            return;
        }
    }
}

fn renames_of_salvage(data: &Path) -> Vec<(PathBuf, PathBuf)> {
    let moving_out = data.join("salvage.out");
    let moving_in = data.join("salvage.in");
    let mut renames = vec![(data.join("salvage.tmp"), moving_out.clone())];
    renames.extend((1..=3).map(|number| (segment(data, number), segment(&moving_out, number))));
    renames.extend([
        (data.join("MARK"), moving_out.join("MARK")),
        (moving_out, moving_in.clone()),
        (segment(&moving_in.join("new"), 1), segment(data, 1)),
        (moving_in.join("new/DOUBT"), data.join("DOUBT")),
        (moving_in, data.join("damaged-1")),
    ]);
    renames
}

/// Each segment has two notes, and each note repeats one letter.
async fn with_three_segments(site: &Site) -> Config {
    let config = node_config(site, 1, &[1]);
    let node = start(config.clone()).await.unwrap();
    for letter in ["a", "b", "c", "d", "e", "f"] {
        add(&node, letter.repeat(400_000).leak()).await.unwrap();
    }
    node.stop().await;
    config
}

async fn initials(config: Config) -> String {
    all(&start(config).await.unwrap()).await.iter().map(|note| &note[..1]).collect()
}

fn consenting(config: &Config) -> Config {
    accept_loss(config);
    config.clone()
}

fn segment(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:020}.wal"))
}

/// Flips a bit so many bytes `before` the note of `letter`.
fn flip(path: &Path, letter: &str, before: usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.windows(8).position(|it| it == letter.repeat(8).as_bytes()).unwrap();
    bytes[at - before] ^= 1;
    fs::write(path, bytes).unwrap();
}
