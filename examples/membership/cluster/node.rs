//! One member, which prints each change of its list.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use futures::executor::block_on_stream;
use quorate_examples::address::resolve_first;
use quorate_kv::print_line;
use quorate_membership::{Cluster, Config, NodeId};

#[derive(Args)]
pub(crate) struct Options {
    /// The number of this member
    #[arg(long)]
    id: u64,
    /// The address to listen at. With port 0, the system chooses a port
    #[arg(long, value_parser = resolve_first)]
    address: SocketAddr,
    /// The address or name of any other member, with its port; may be repeated
    #[arg(long)]
    seed: Vec<String>,
    /// The time between two probes, in milliseconds
    #[arg(long, default_value_t = 1000)]
    probe_ms: u64,
    /// Leave the cluster when the standard input ends
    #[arg(long)]
    until_input_ends: bool,
}

pub(crate) fn run(options: &Options) -> crate::Result {
    // book: swim
    let mut config = Config::new(NodeId(options.id), options.address);
    config.trusts_network = true; // in production, set `keyring` instead
    config.probe_interval = Duration::from_millis(options.probe_ms);
    let cluster = Cluster::start("demo", config, &options.seed.join(","))?;
    print_line(format_args!("listening at {}", cluster.address()));
    let changes = block_on_stream(cluster.changes());
    std::thread::Builder::new().spawn(move || {
        for change in changes {
            print_line(change);
        }
    })?;
    // book: end

    if options.until_input_ends {
        io::copy(&mut io::stdin(), &mut io::sink())?;
        cluster.leave();
        return Ok(());
    }
    for event in block_on_stream(cluster.events()) {
        eprintln!("{event}");
    }
    Ok(())
}
