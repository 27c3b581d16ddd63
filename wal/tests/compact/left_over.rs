//! Opening a log that has a compacted segment, and also the segments that it replaces.

use crate::compact::keyed;
use quorate_core::Disk as _;
use quorate_wal::{Compaction, Config, Memory, OpenError, Wal};

use crate::compact::keyed::{append, at_once, compact, fill, names, records, value};
use crate::laws::{Records, check_kept, key_of};
use crate::small::config;

/// A compacted segment, the segments that it replaces, and the records of the log.
struct Both {
    disk: Memory,
    name: String,
    inner: Vec<String>,
    all: Records,
}

/// The segment was compacted twice, and another one follows.
fn both() -> Both {
    let disk = Memory::new();
    let wal = keyed::open(disk.clone());
    fill(&wal, 14);
    compact(&wal);
    fill(&wal, 14);
    let before = disk.fork();
    let last = names(&disk).pop().expect("it is not empty");
    compact(&wal);
    let name = names(&disk).swap_remove(0);
    append(&wal, value(0, 1));
    let all = records(&wal);
    wal.close().expect("memory has room");
    let inner: Vec<String> = names(&before).into_iter().filter(|it| *it != last).collect();
    assert_eq!((inner.len(), names(&disk).len()), (3, 2), "{inner:?}");
    copy_files(&before, &disk, &inner);
    Both { disk, name, inner, all }
}

fn copy_files(from: &Memory, to: &Memory, files: &[String]) {
    for name in files {
        to.set_content(name, from.content(name).expect("the file exists"));
    }
}

fn strict() -> Config {
    let mut config = config();
    config.verify_sealed = true;
    config
}

#[test]
fn an_undamaged_compacted_segment_replaces_all_leftovers() {
    let Both { disk, name, inner, all } = both();
    for left in 0..1 << inner.len() {
        let copy = disk.fork();
        for (_, gone) in inner.iter().enumerate().filter(|(at, _)| left >> at & 1 == 0) {
            copy.remove(gone).expect("the file exists");
        }
        let (wal, recovered) = Wal::open_on(copy.clone(), config()).expect("it is undamaged");
        assert_eq!((records(&wal), recovered.damaged.len()), (all.clone(), 0), "{left}");
        assert_eq!(names(&copy).len(), 2, "{left}");
        assert_eq!(names(&copy)[0], name);
    }
}

#[test]
fn a_damaged_compacted_segment_is_removed_only_if_the_replaced_ones_exist() {
    let Both { disk, name, inner, all } = both();
    // Bytes of the header, of a frame, and after the trailer.
    let end = disk.content(&name).expect("the file exists").len();
    for at in [20, 100, end] {
        for left in 0..1 << inner.len() {
            let copy = disk.fork();
            for (_, gone) in inner.iter().enumerate().filter(|(at, _)| left >> at & 1 == 0) {
                copy.remove(gone).expect("the file exists");
            }
            let mut content = copy.content(&name).expect("the file exists");
            content.resize(end.max(at + 1), 0);
            content[at] ^= 1;
            copy.set_content(&name, content);
            let before = copy.fork();
            match Wal::open_on(copy.clone(), strict()) {
                Ok((wal, recovered)) => {
                    assert_eq!(left, (1 << inner.len()) - 1, "{at}");
                    assert_eq!(recovered.damaged.len(), 1, "{recovered:?}");
                    check_kept(&records(&wal), &all, |_| false).expect("all of it is there");
                    assert!(!names(&copy).contains(&name));
                }
                Err(OpenError::Corrupt(damage)) => {
                    assert_ne!(left, (1 << inner.len()) - 1, "{at}: {damage}");
                    assert_eq!(damage.file(), name, "{at} {left}");
                    for it in names(&before) {
                        assert_eq!(copy.content(&it), before.content(&it), "it refused");
                    }
                }
                Err(error) => panic!("{at} {left}: {error:?}"),
            }
        }
    }
}

/// It is undamaged and has the right name, but was made from other segments.
#[test]
fn a_compacted_segment_that_does_not_match_the_replaced_ones_is_removed() {
    let begin = |state: &'static str, key: u8| {
        let disk = Memory::new();
        let mut config = config();
        config.initial_state = state.into();
        let wal = Wal::open_on(disk.clone(), config).expect("the folder is empty").0;
        for key in [key, 2, key] {
            append(&wal, value(key, 1));
        }
        wal.roll().expect("memory has room");
        append(&wal, value(1, 1));
        (disk, wal)
    };
    for (state, key) in [("a", 1), ("b", 1), ("a", 3)] {
        let (disk, wal) = begin("a", 1);
        let all = records(&wal);
        wal.close().expect("memory has room");
        let (of, wal) = begin(state, key);
        let policy = Compaction { segment_bytes: Some(1), ..at_once() };
        assert_eq!(wal.compact(&policy, 1, key_of).expect("memory has room").made, 1);
        wal.abandon();
        let name = names(&of).swap_remove(0);
        copy_files(&of, &disk, std::slice::from_ref(&name));
        let (wal, recovered) = Wal::open_on(disk.clone(), config()).expect("all is there");
        let is_of_this = (state, key) == ("a", 1);
        assert_eq!(recovered.damaged.is_empty(), is_of_this, "{state} {key}: {recovered:?}");
        assert_eq!(names(&disk)[0] == name, is_of_this, "{state} {key}");
        assert_eq!(records(&wal).len(), all.len() - usize::from(is_of_this));
    }
}
