//! Measures the resources of the processes and directories that last for the whole run.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, SURVIVOR, VETERAN};
use crate::flatness::{Resource, Series};
use crate::site::segments_in;
use crate::{Outcome, heap};

/// Takes one sample of each series in a second.
pub(crate) struct Meter {
    gauges: Vec<Gauge>,
    /// Has all samples, for the search after a failure.
    file: File,
}

struct Gauge {
    series: Series,
    /// A directory of `/proc`, that of a node, or the file with the count of a heap.
    source: PathBuf,
}

/// Counts how often a node has deleted the oldest file of its log.
pub(crate) struct Truncations {
    directory: PathBuf,
    oldest: Option<PathBuf>,
    count: u64,
}

impl Meter {
    pub(crate) fn new(cluster: &Cluster) -> Outcome<Self> {
        let mut gauges = Vec::new();
        let mut add = |owner: &str, resource, source| {
            gauges.push(Gauge { series: Series::new(owner, resource), source });
        };
        let heap_file = |owner: &str| cluster.site.root.join(format!("{owner}.heap"));
        heap::publish(heap_file("clients"))?;
        let survivor = (SURVIVOR.to_string(), cluster.process_id(SURVIVOR));
        for (owner, id) in [survivor, ("clients".to_owned(), std::process::id())] {
            add(&owner, Resource::Heap, heap_file(&owner));
            for resource in [Resource::Memory, Resource::OpenFiles, Resource::Threads] {
                add(&owner, resource, PathBuf::from(format!("/proc/{id}")));
            }
        }
        for node in [SURVIVOR, VETERAN] {
            add(&node.to_string(), Resource::Disk, cluster.site.data(node));
        }
        let mut file = File::create(cluster.site.root.join("usage.csv"))?;
        let names = Vec::from_iter(gauges.iter().map(|gauge| gauge.series.name()));
        writeln!(file, "second,{}", names.join(","))?;
        Ok(Self { gauges, file })
    }

    /// Samples until the future is dropped, or a sample fails.
    pub(crate) async fn run(&mut self) -> Outcome<()> {
        let began = Instant::now();
        let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
        loop {
            ticks.tick().await;
            let mut line = began.elapsed().as_secs().to_string();
            for Gauge { series, source } in &mut self.gauges {
                let sample = measure(series.resource, source)
                    .map_err(|error| format!("cannot measure {}: {error}", series.name()))?;
                series.samples.push(sample);
                line += &format!(",{sample}");
            }
            writeln!(self.file, "{line}")?;
        }
    }

    pub(crate) fn into_series(self) -> Vec<Series> {
        self.gauges.into_iter().map(|gauge| gauge.series).collect()
    }
}

impl Truncations {
    pub(crate) const fn new(directory: PathBuf) -> Self {
        Self { directory, oldest: None, count: 0 }
    }

    /// Returns the count. Several truncations between two calls count as one.
    pub(crate) fn update(&mut self) -> io::Result<u64> {
        let oldest = segments_in(&self.directory)?.into_iter().min();
        if self.oldest.is_some() && oldest != self.oldest {
            self.count += 1;
        }
        self.oldest = oldest;
        Ok(self.count)
    }

    pub(crate) const fn count(&self) -> u64 {
        self.count
    }
}

fn measure(resource: Resource, source: &Path) -> io::Result<u64> {
    match resource {
        Resource::Heap => heap::read(source),
        Resource::Memory => Ok(status_field(source, "VmRSS:")? << 10),
        Resource::Threads => status_field(source, "Threads:"),
        Resource::OpenFiles => Ok(fs::read_dir(source.join("fd"))?.count() as u64),
        Resource::Disk => size_of_files(source),
    }
}

fn status_field(process: &Path, name: &str) -> io::Result<u64> {
    let status = fs::read_to_string(process.join("status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.ok_or_else(|| io::Error::other(format!("no `{name}`, so the process has ended")))
}

fn size_of_files(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes += size_of_files(&entry.path())?,
            Ok(metadata) => bytes += metadata.len(),
            // The node has just deleted the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn open_files_and_memory_are_measured() {
        let own = |resource| measure(resource, Path::new("/proc/self")).expect("this is Linux");
        let files_before = own(Resource::OpenFiles);
        let memory_before = own(Resource::Memory);
        let files = Vec::from_iter((0..40).map(|_| File::open("/proc/self/status")));
        let memory = std::hint::black_box(vec![1_u8; 32 << 20]);
        assert!(own(Resource::OpenFiles) >= files_before + 30);
        assert!(own(Resource::Memory) >= memory_before + (24 << 20));
        drop((files, memory));
    }
}
