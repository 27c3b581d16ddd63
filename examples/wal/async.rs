//! Write-Ahead Log with async code: each acknowledgement is a future, and any executor can poll it.
//!
//! A task that polls an acknowledgement may write and sync the records of all tasks, which blocks
//! its thread. With `Wal::spawn_io_thread`, a thread of the log does that instead.
//!
//! ```text
//! cargo example wal_async
//! ```

use std::error::Error;

use futures::executor::block_on;
use futures::future::try_join_all;
use quorate_wal::{Config, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let (wal, _) = Wal::open(folder.path(), Config::default())?;

    // A hundred concurrent appends share a few syncs.
    let before = wal.stats().syncs;
    let acks: Vec<_> =
        (0..100).map(|number| wal.append(format!("record {number}"))).collect::<Result<_, _>>()?;
    block_on(try_join_all(acks))?;
    let syncs = wal.stats().syncs - before;
    println!("100 records are durable after {syncs} syncs");
    assert!(syncs < 5, "{syncs}");

    // With an I/O thread, a poll writes nothing. The thread wakes the task.
    let thread = wal.spawn_io_thread()?;
    block_on(async {
        wal.append("through the thread")?.await?;
        // Dropping an acknowledgement does not cancel the append. The next wait covers the record.
        drop(wal.append("without a wait")?);
        wal.ack()?.await
    })?;
    assert_eq!(wal.durable_end(), wal.next_index());
    println!("records up to {} are durable", wal.durable_end());
    drop(thread);
    wal.close()?;
    Ok(())
}
