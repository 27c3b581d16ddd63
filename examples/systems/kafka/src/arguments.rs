//! The command line.

use std::time::Duration;

use clap::{ArgGroup, Parser, value_parser};

use crate::catalog::{Endpoint, Log, REPLICAS_PER_BROKER_MAX, check_topic_name};

/// A broker for the clients of Kafka. Without arguments: three brokers with temporary data.
#[derive(Debug, Parser)]
#[command(name = "mini-kafka", version)]
#[command(group = ArgGroup::new("change").args(["join", "remove_broker"]))]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    #[command(flatten)]
    pub(crate) options: Options,
    /// Moves all partitions off the broker with this hexadecimal id, and removes it for good.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    #[arg(requires = "bootstrap", conflicts_with_all = ["id", "recover"])]
    pub(crate) remove_broker: Option<i32>,
    /// Makes this broker a cluster of one after most directories were lost, and exits. Stop all
    /// brokers first. Messages that it lacks are LOST.
    #[arg(long, requires = "id")]
    pub(crate) recover: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// The partitions of a topic that is created without a number.
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = value_parser!(i32).range(1..=i64::from(REPLICAS_PER_BROKER_MAX)))]
    pub(crate) partitions: i32,
    /// Creates no topic merely because a client asks for its metadata.
    #[arg(long)]
    pub(crate) no_auto_create: bool,
    /// The address at which clients reach this broker. Default: from --listen.
    #[arg(long, value_name = "HOST:PORT", requires = "id")]
    pub(crate) advertise: Option<Endpoint>,
    /// The address for clients of any running broker, for --join and --remove-broker.
    #[arg(long, value_name = "HOST:PORT", requires = "change")]
    pub(crate) bootstrap: Option<Endpoint>,
    /// The rack or zone of this broker. The replicas of a partition are spread over racks.
    #[arg(long, value_name = "NAME", requires = "id", value_parser = parse_rack)]
    pub(crate) rack: Option<String>,
    /// The silence after which the leader of a partition is replaced. Raise it at all brokers for
    /// slow links or disks.
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    #[arg(value_parser = value_parser!(u64).range(200..=600_000))]
    failure_timeout_ms: u64,
    /// Lets this broker lead these partitions if they find no leader after this start, or one with
    /// another history. Messages that it lacks are LOST, and only saved in files of the others.
    /// The next start refuses this flag.
    #[arg(long, value_name = "TOPIC[:PARTITION],..", value_delimiter = ',')]
    #[arg(value_parser = parse_selection)]
    pub(crate) take_over: Vec<Selection>,
    /// For tests: the files FULL and FAILING in the directory of a broker break its logs.
    #[arg(long, hide = true)]
    pub(crate) disk_faults: bool,
}

impl Options {
    pub(crate) const fn failure_timeout(&self) -> Duration {
        Duration::from_millis(self.failure_timeout_ms)
    }

    /// Returns a time within which a failover ends, including the change of the in-sync set.
    pub(crate) fn settling_time(&self) -> Duration {
        self.failure_timeout() * 5
    }
}

/// One partition of a topic, or all of them.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) topic: String,
    partition: Option<i32>,
}

impl Selection {
    pub(crate) fn contains(&self, log: &Log) -> bool {
        self.topic == log.topic && self.partition.is_none_or(|number| number == log.partition)
    }
}

fn parse_id(text: &str) -> Result<i32, &'static str> {
    let id = i32::from_str_radix(text, 16).ok().filter(|id| *id > 0);
    id.ok_or("an id is a hexadecimal number from 1 to 7fffffff")
}

fn parse_rack(text: &str) -> Result<String, &'static str> {
    if (1..=255).contains(&text.len()) { Ok(text.to_owned()) } else { Err("pass 1 to 255 bytes") }
}

fn parse_selection(text: &str) -> Result<Selection, &'static str> {
    let advice = "pass a topic or a partition, such as orders or orders:2";
    let (topic, partition) = match text.split_once(':') {
        Some((topic, number)) => (topic, Some(number.parse().map_err(|_| advice)?)),
        None => (text, None),
    };
    check_topic_name(topic).map_err(|_| advice)?;
    Ok(Selection { topic: topic.to_owned(), partition })
}
