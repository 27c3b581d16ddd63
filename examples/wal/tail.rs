//! Write-Ahead Log: two readers follow a log while it grows. One gets only durable records, the
//! other one also records that a crash may still remove.
//!
//! Then a new leader replaces records, and both readers continue at the truncation. At the end, a
//! thread and an async task wait for new records, without polling in a loop.
//!
//! Run with `cargo example wal_tail`.

use std::error::Error;
use std::time::Duration;

use futures::StreamExt as _;
use futures::executor::block_on;
use quorate_wal::{Batch, Config, Index, Preallocate, TailError, Visible, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let mut config = Config::default();
    config.segment_bytes = 1_024;
    config.preallocate = Preallocate::None;
    let (wal, _) = Wal::open(folder.path(), config)?;

    // Only the second reader gets records that are written and not yet durable.
    let mut durable = wal.tail(Index(1), Visible::Durable);
    let mut written = wal.tail(Index(1), Visible::Written);
    let at_once = Duration::ZERO;
    for record in ["a", "b", "c"] {
        drop(wal.append(record)?);
    }
    for expect in ["a", "b", "c"] {
        let (index, record) =
            written.next_timeout(at_once)?.ok_or("the written record is missing")?;
        println!("written  {index}: {}", String::from_utf8_lossy(&record));
        assert_eq!(record, expect);
    }
    assert_eq!(durable.next_timeout(at_once)?, None);
    wal.sync()?;
    let (index, record) = durable.next_timeout(at_once)?.ok_or("the synced record is missing")?;
    println!("durable  {index}: {}", String::from_utf8_lossy(&record));

    // A new leader replaces the records 2 and 3, in one batch.
    let batch = Batch::new().truncate_suffix(Index(2)).append("b of the new leader");
    wal.write(batch)?.wait()?;
    let Err(TailError::Truncated { end }) = written.next_timeout(at_once) else {
        return Err("the reader must learn of the truncation".into());
    };
    println!("records from {end} on were truncated");
    assert_eq!(end, Index(2));
    for tail in [&mut written, &mut durable] {
        let (index, record) = tail.next_timeout(at_once)?.ok_or("the durable record is missing")?;
        assert_eq!((index, &record[..]), (Index(2), &b"b of the new leader"[..]));
    }

    // A thread and a task wait for new records until the log is closed.
    let task = wal.tail(Index(3), Visible::Durable);
    let (by_thread, by_task) = std::thread::scope(|scope| {
        let thread = scope.spawn(move || {
            let mut bytes = 0;
            loop {
                match durable.next_timeout(Duration::from_secs(60)) {
                    Ok(Some((_, record))) => bytes += record.len(),
                    Ok(None) => panic!("a minute without a record"),
                    Err(TailError::Closed) => break bytes,
                    Err(error) => panic!("{error}"),
                }
            }
        });
        let task = scope.spawn(|| {
            let lengths = task.map(|item| item.map(|(_, record)| record.len()));
            block_on(lengths.fold(0, |sum, len| async move { sum + len.expect("no damage") }))
        });
        for number in 1..=200 {
            let ack = wal.append(vec![7; number]).expect("the record is not too long");
            ack.wait().expect("there is room");
        }
        let rolls = wal.stats().rolls;
        wal.close().expect("there is room");
        println!("200 records over {} segments", rolls + 1);
        (thread.join().expect("no thread panicked"), task.join().expect("no thread panicked"))
    });
    println!("the thread read {by_thread} bytes, the task {by_task}");
    assert_eq!((by_thread, by_task), (20_100, 20_100));
    Ok(())
}
