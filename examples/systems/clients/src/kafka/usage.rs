//! Reads the resource usage of a broker from Linux.

use std::path::Path;
use std::time::Duration;

use super::cluster::{BROKERS, Cluster};
use crate::{files, process};

/// Returns the greatest value among all brokers.
pub(super) fn greatest(measure: impl Fn(u64) -> Result<u64, String>) -> Result<u64, String> {
    BROKERS.into_iter().try_fold(0, |greatest, id| Ok(measure(id)?.max(greatest)))
}

/// Returns the peak of the resident memory since the start of the process.
pub(super) fn peak_memory_bytes(cluster: &Cluster<'_>, id: u64) -> Result<u64, String> {
    Ok(number_after(&read(cluster, id, "status")?, "VmHWM:")? * 1024)
}

/// Returns the bytes of all `read` calls, including those that the page cache has served.
pub(super) fn read_bytes(cluster: &Cluster<'_>, id: u64) -> Result<u64, String> {
    number_after(&read(cluster, id, "io")?, "rchar:")
}

/// Returns the processor time of all threads, in user mode and in the kernel.
pub(super) fn processor_time(cluster: &Cluster<'_>, id: u64) -> Result<Duration, String> {
    let stat = read(cluster, id, "stat")?;
    // The name of the program is in parentheses, and may contain spaces.
    let (_, fields) = stat.rsplit_once(')').ok_or("stat names no program")?;
    let ticks = number_at(fields, USER_TIME_FIELD)? + number_at(fields, USER_TIME_FIELD + 1)?;
    Ok(Duration::from_millis(ticks * TICK_MILLISECONDS))
}

/// Returns the size of the data directory. May fail while the broker removes files.
pub(super) fn disk_bytes(cluster: &Cluster<'_>, id: u64) -> Result<u64, String> {
    let mut command = process::isolated("du", cluster.directory);
    Ok(number_at(&process::run("du", command.arg("-sk").arg(cluster.data(id)))?, 0)? * 1024)
}

fn read(cluster: &Cluster<'_>, id: u64, file: &str) -> Result<String, String> {
    files::read(Path::new(&format!(
        "/proc/{}/{file}",
        cluster.processes.process(id).map(quorate_harness::Process::id)?
    )))
}

fn number_after(text: &str, label: &str) -> Result<u64, String> {
    let (_, rest) = text.split_once(label).ok_or_else(|| format!("no {label} in {text:?}"))?;
    number_at(rest, 0)
}

fn number_at(text: &str, index: usize) -> Result<u64, String> {
    let number = text.split_whitespace().nth(index).and_then(|word| word.parse().ok());
    number.ok_or_else(|| format!("word {index} of {text:?} is no number"))
}

/// The position of `utime` after the name of the program. `stime` follows it.
const USER_TIME_FIELD: usize = 11;

/// Linux reports times in hundredths of a second.
const TICK_MILLISECONDS: u64 = 10;
