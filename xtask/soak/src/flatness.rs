//! The rule by which the use of a resource is flat.

use std::fmt;

/// The samples of one resource, one for each second.
pub(crate) struct Series {
    owner: String,
    pub(crate) resource: Resource,
    pub(crate) samples: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Resource {
    /// The allocations that are not freed, in bytes.
    Heap,
    /// Resident memory, in bytes.
    Memory,
    OpenFiles,
    Threads,
    /// The size of the files in a directory, in bytes.
    Disk,
}

/// A series is flat if the median of its last third exceeds that of its first third by at most the
/// [tolerance](Resource::tolerance). Medians ignore the peaks during faults and snapshots.
pub(crate) struct Trend {
    pub(crate) name: String,
    resource: Resource,
    early: u64,
    late: u64,
    limit: u64,
    peak: u64,
}

impl Series {
    pub(crate) fn new(owner: &str, resource: Resource) -> Self {
        Self { owner: owner.to_owned(), resource, samples: Vec::new() }
    }

    pub(crate) fn name(&self) -> String {
        format!("{} of {}", self.resource, self.owner)
    }

    /// Fails if there are too few samples for a verdict.
    pub(crate) fn trend(&self) -> Result<Trend, String> {
        let count = self.samples.len();
        if count < SAMPLES_MIN {
            return Err(format!("{} has only {count} of {SAMPLES_MIN} samples", self.name()));
        }
        let early = median(&self.samples[..count / 3]);
        Ok(Trend {
            name: self.name(),
            resource: self.resource,
            early,
            late: median(&self.samples[count - count / 3..]),
            limit: early + self.resource.tolerance(early, count),
            peak: self.samples.iter().copied().max().unwrap_or(0),
        })
    }
}

impl Resource {
    /// Returns the growth that is no leak, in a run of `seconds`.
    const fn tolerance(self, early: u64, seconds: usize) -> u64 {
        // A third of a short run has only some of the faults, and a part of the cycle in which a
        // log fills and empties.
        let is_short = seconds < LONG_RUN_SECONDS;
        match self {
            // The first faults raise the peaks of the buffers.
            Self::Heap | Self::Memory if is_short => early / 10 + 48 * MIB,
            Self::Heap => early / 10 + 2 * MIB,
            // The allocator keeps some of the freed pages, so each new peak is a step upwards.
            Self::Memory => early / 10 + 12 * MIB,
            // The log of `Shards` has two to five files of 64 MiB.
            Self::Disk if is_short => 192 * MIB,
            Self::Disk => 64 * MIB,
            // Connections come and go with clients and faults.
            Self::OpenFiles => 8,
            // The pool for blocking work grows and shrinks.
            Self::Threads => 3,
        }
    }

    fn show(self, amount: u64) -> String {
        match self {
            Self::Heap | Self::Memory | Self::Disk => {
                format!("{:.1} MiB", amount as f64 / MIB as f64)
            }
            Self::OpenFiles | Self::Threads => amount.to_string(),
        }
    }
}

impl Trend {
    pub(crate) fn heading() -> String {
        row("", ["early", "late", "limit", "peak"].map(str::to_owned))
    }

    pub(crate) const fn is_flat(&self) -> bool {
        self.late <= self.limit
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Heap => "heap",
            Self::Memory => "memory",
            Self::OpenFiles => "open files",
            Self::Threads => "threads",
            Self::Disk => "disk",
        })
    }
}

impl fmt::Display for Trend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let amounts = [self.early, self.late, self.limit, self.peak];
        let verdict = if self.is_flat() { "flat" } else { "GROWS" };
        write!(f, "{}  {verdict}", row(&self.name, amounts.map(|it| self.resource.show(it))))
    }
}

fn median(samples: &[u64]) -> u64 {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() / 2]
}

fn row(name: &str, cells: [String; 4]) -> String {
    format!("{name:<22}{}", cells.map(|cell| format!("{cell:>12}")).concat())
}

const MIB: u64 = 1 << 20;

const SAMPLES_MIN: usize = 30;

/// Each third of so long a run has about two cycles of the longest log.
const LONG_RUN_SECONDS: usize = 1200;

#[cfg(test)]
mod tests {
    use super::Resource::{Disk, Heap, Memory, OpenFiles, Threads};
    use super::*;

    /// The sample of each second.
    type Course = fn(u64) -> u64;

    fn trend(resource: Resource, seconds: u64, course: Course) -> Result<Trend, String> {
        Series { samples: (0..seconds).map(course).collect(), ..Series::new("n1", resource) }
            .trend()
    }

    fn is_flat(resource: Resource, course: Course) -> bool {
        trend(resource, 1800, course).expect("there are enough samples").is_flat()
    }

    #[test]
    fn cycles_and_peaks_are_flat() {
        assert!(is_flat(Disk, |second| (64 + second % 130) * MIB));
        assert!(is_flat(Memory, |second| if second > 1700 { 900 * MIB } else { 60 * MIB }));
        assert!(is_flat(OpenFiles, |second| 30 + second % 20));
        assert!(is_flat(Threads, |second| 1800 - second));
    }

    #[test]
    fn leaks_are_found_below_cycles() {
        assert!(!is_flat(Disk, |second| (64 + second % 130) * MIB + second * (100 << 10)));
        assert!(!is_flat(Memory, |second| (40 + second % 36) * MIB + second * (24 << 10)));
        assert!(!is_flat(OpenFiles, |second| 30 + second % 20 + second / 100));
        assert!(!is_flat(Threads, |second| 8 + second / 240));
    }

    #[test]
    fn a_leak_of_20_mib_an_hour_is_found() {
        assert!(!is_flat(Heap, |second| 36 * MIB + second * 20 * MIB / 3600));
    }

    #[test]
    fn the_limit_itself_is_flat() {
        assert!(is_flat(OpenFiles, |second| if second < 900 { 30 } else { 38 }));
        assert!(!is_flat(OpenFiles, |second| if second < 900 { 30 } else { 39 }));
    }

    #[test]
    fn a_short_run_tolerates_one_cycle() {
        let is_flat = |course| trend(Disk, 60, course).expect("there are enough samples").is_flat();
        assert!(is_flat(|second| (130 + 3 * second) * MIB));
        assert!(!is_flat(|second| (130 + 6 * second) * MIB));
    }

    #[test]
    fn too_few_samples_are_no_pass() {
        assert!(trend(Threads, 29, |_| 8).is_err());
    }
}
