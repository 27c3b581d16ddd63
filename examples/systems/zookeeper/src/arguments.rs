//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, value_parser};

use crate::member::Settings;

/// A server for the clients of ZooKeeper. Without arguments: three nodes with temporary data.
#[derive(Debug, Parser)]
#[command(name = "mini-zookeeper", version)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    /// Starts a new cluster from a file of `quorate backup`. Pass it to every node, once.
    #[arg(long, value_name = "FILE", conflicts_with = "join")]
    pub(crate) restore: Option<PathBuf>,
    /// The tickTime of ZooKeeper. The timeout of a session is between 2 and 20 ticks.
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    #[arg(value_parser = value_parser!(u32).range(50..=3_600_000))]
    tick_ms: u32,
    /// The time between two deletions of empty containers.
    #[arg(long, value_name = "MS", default_value_t = 60_000)]
    #[arg(value_parser = value_parser!(u32).range(10..))]
    container_check_ms: u32,
}

impl Arguments {
    pub(crate) fn settings(&self) -> Settings {
        Settings {
            tick: Duration::from_millis(self.tick_ms.into()),
            container_check: Duration::from_millis(self.container_check_ms.into()),
        }
    }
}
