//! Counts the live bytes of the heap. Unlike resident memory, they do not keep the highest peak.

use std::alloc::System;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use cap::Cap;

/// Keeps the count of this process in `file`, where the meter reads it.
pub(crate) fn publish(file: PathBuf) -> io::Result<()> {
    write(&file)?;
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(INTERVAL).await;
            // A stale count would look flat.
            write(&file).expect("the directory of the run is writable");
        }
    });
    Ok(())
}

pub(crate) fn read(file: &Path) -> io::Result<u64> {
    fs::read_to_string(file)?.parse().map_err(io::Error::other)
}

fn write(file: &Path) -> io::Result<()> {
    let draft = file.with_extension("draft");
    fs::write(&draft, ALLOCATOR.allocated().to_string())?;
    fs::rename(draft, file)
}

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_follows_allocations_down_as_well_as_up() {
        let directory = tempfile::tempdir().expect("there is a temporary directory");
        let file = directory.path().join("n1.heap");
        let count = || write(&file).and_then(|()| read(&file)).expect("the file is usable");
        // Larger than what other tests allocate. Its pages are never touched.
        let block = std::hint::black_box(Vec::<u8>::with_capacity(256 << 20));
        assert!(count() >= 256 << 20);
        drop(block);
        assert!(count() < 256 << 20);
    }
}
