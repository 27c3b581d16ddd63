//! The contract of `Store`, on a disk that fails.

use std::io::{self, ErrorKind};
use std::ops::{ControlFlow, Range};
use std::path::Path;

use quorate::store::{Change, Order, Store as _, View};
use quorate_redb::Redb;
use quorate_sim::{Disk, Op};

fn open(disk: &Disk) -> io::Result<Redb> {
    let mut store = Redb::on(disk.clone());
    store.open(Path::new(""))?;
    Ok(store)
}

/// Gives each of 8 keys a value that names `round`.
fn write(store: &mut Redb, round: u8) -> io::Result<()> {
    let change = |key| Change { key: vec![key].into(), value: Some(vec![round; 2000].into()) };
    store.commit(&Vec::from_iter((0..8).map(change)))
}

/// Returns the round that all keys have, or 0 if there is no key.
fn round_in(view: &dyn View) -> u8 {
    let mut rounds = Vec::new();
    let scan = view.scan(&[][..]..&[9][..], Order::Ascending, &mut |_, value| {
        rounds.push(value[0]);
        ControlFlow::Continue(())
    });
    scan.unwrap();
    assert!(rounds.is_empty() || rounds == [rounds[0]; 8], "a commit is torn: {rounds:?}");
    rounds.first().copied().unwrap_or_default()
}

/// Creates a store, and returns the last of three rounds that it has confirmed.
fn run(disk: &Disk) -> u8 {
    let Ok(mut store) = open(disk) else { return 0 };
    (1..=3).take_while(|round| write(&mut store, *round).is_ok()).last().unwrap_or_default()
}

#[test]
fn a_power_failure_at_any_write_keeps_whole_commits() {
    let whole = Disk::new();
    assert_eq!(run(&whole), 3);
    for changes in 0..whole.count_changes() {
        for entropy in 0..4 {
            let disk = Disk::new();
            disk.cut_power_after(changes);
            let confirmed = run(&disk);
            disk.crash(4 * changes + entropy);
            let store = open(&disk).unwrap_or_else(|error| panic!("{changes}, {entropy}: {error}"));
            let found = round_in(&*store.view().unwrap());
            assert!(found == confirmed || found == confirmed + 1, "{changes}: {found}");
        }
    }
}

#[test]
fn data_that_a_store_shows_after_a_failed_sync_are_durable() {
    let whole = Disk::new();
    run(&whole);
    for nth in 1..=whole.count(Op::Sync) {
        let disk = Disk::new();
        disk.fail(Op::Sync, nth, ErrorKind::Other);
        let confirmed = run(&disk);
        disk.fail_no_more();
        let restarted = open(&disk).unwrap();
        let shown = round_in(&*restarted.view().unwrap());
        assert!(shown >= confirmed, "{nth}");
        disk.crash_losing_unsynced();
        assert_eq!(round_in(&*open(&disk).unwrap().view().unwrap()), shown, "{nth}");
    }
}

#[test]
fn a_view_keeps_its_state() {
    let mut store = open(&Disk::new()).unwrap();
    write(&mut store, 1).unwrap();
    let view = store.view().unwrap();
    for round in 2..9 {
        write(&mut store, round).unwrap();
    }
    assert_eq!([round_in(&*view), round_in(&*store.view().unwrap())], [1, 8]);
}

#[test]
fn a_flipped_bit_and_a_foreign_file_are_corruption() {
    let disk = Disk::new();
    write(&mut open(&disk).unwrap(), 0xab).unwrap();
    let content = disk.content("state.db").unwrap();
    let offset = content.windows(100).position(|bytes| bytes == [0xab; 100]).unwrap();
    assert!(disk.flip("state.db", offset as u64 + 50, 3));
    let store = open(&disk).unwrap();
    let view = store.view().unwrap();
    let errors = (0..8).filter_map(|key| view.get(&[key]).err());
    assert_eq!(Vec::from_iter(errors.map(|error| error.kind())), [ErrorKind::InvalidData]);

    for content in [&b""[..], &[b'x'; 30_000], &content[..16_384], &content[..25_000]] {
        let disk = Disk::new();
        disk.install("state.db", content);
        assert_eq!(open(&disk).unwrap_err().kind(), ErrorKind::InvalidData, "{}", content.len());
    }
}

#[test]
fn a_flipped_bit_in_a_key_hides_no_pair() {
    let key = |number: usize| format!("key {number:03}").into_bytes();
    let change = |number| Change { key: key(number).into(), value: Some(vec![7; 300].into()) };
    let whole = Disk::new();
    open(&whole).unwrap().commit(&Vec::from_iter((0..60).map(change))).unwrap();
    let content = whole.content("state.db").unwrap();
    // Some of these places are in an inner page.
    let places = (0..content.len()).filter(|at| content[*at..].starts_with(b"key 0"));
    let mut errors = 0;
    for (place, (byte, bit)) in places.zip([(5, 0), (5, 1), (5, 2), (6, 0), (0, 5)].iter().cycle())
    {
        let disk = Disk::new();
        disk.install("state.db", &content[..]);
        assert!(disk.flip("state.db", place as u64 + byte, *bit));
        let store = open(&disk).unwrap();
        let view = store.view().unwrap();
        for number in 0..60 {
            let found = view.get(&key(number)).map(|value| usize::from(value.is_some()));
            let [up, down] = [Order::Ascending, Order::Descending]
                .map(|order| count(&*view, &key(number)[..]..&key(number + 1)[..], order));
            for result in [found, up, down] {
                errors += usize::from(result.is_err());
                let result = result.map_err(|error| error.kind());
                assert!(matches!(result, Ok(1) | Err(ErrorKind::InvalidData)), "{place}: {number}");
            }
        }
    }
    assert!(errors >= 3 * 60);
}

fn count(view: &dyn View, keys: Range<&[u8]>, order: Order) -> io::Result<usize> {
    let mut count = 0;
    view.scan(keys, order, &mut |_, _| {
        count += 1;
        ControlFlow::Continue(())
    })?;
    Ok(count)
}
