//! Group Commit: 64 threads append records and wait until they are durable. One sync serves all
//! threads that wait at the same time.
//!
//! The first waiting thread writes the records of all, syncs once, and wakes the others. The log
//! needs no thread of its own.
//!
//! ```text
//! cargo example wal_group_commit
//! ```

use std::error::Error;
use std::thread;

use quorate_wal::{Config, Wal, WriteError};

const THREADS: u64 = 64;
const EACH: u64 = 200;

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    // book: group-commit
    let (wal, _) = Wal::open(folder.path(), Config::default())?;
    let appends = |thread: u64| {
        let wal = &wal;
        move || {
            for number in 0..EACH {
                wal.append(format!("{thread}.{number}"))?.wait()?;
            }
            Ok::<_, WriteError>(())
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|it| scope.spawn(appends(it))).collect();
        threads.into_iter().try_for_each(|it| it.join().expect("no thread panics"))
    })?;

    let stats = wal.stats();
    let per_sync = stats.records / stats.syncs;
    println!("{} records, {} syncs: {per_sync} commits per sync", stats.records, stats.syncs);
    // book: end
    assert_eq!(stats.records, THREADS * EACH);
    // Most threads append during a sync, and then share the next one.
    assert!(THREADS / 8 < per_sync, "{per_sync} commits per sync");

    // The log has all records of each thread, in the order in which the thread appended them.
    let mut next = vec![0; 64];
    for record in wal.records(..) {
        let text = String::from_utf8(record?.1.to_vec())?;
        let (thread, number) = text.split_once('.').ok_or("an unknown record")?;
        let thread: usize = thread.parse()?;
        let number: u64 = number.parse()?;
        assert_eq!(number, next[thread]);
        next[thread] += 1;
    }
    assert!(next.iter().all(|count| *count == EACH));
    wal.close()?;
    Ok(())
}
