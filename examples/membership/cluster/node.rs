//! One member, which prints each change of its list.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

use clap::Args;
use quorate_examples::address::{resolve, resolve_first};
use quorate_kv::print_line;
use quorate_membership::{Cluster, Config, NodeId, Stats};

#[derive(Args)]
pub(crate) struct Options {
    /// The number of this member
    #[arg(long)]
    id: u64,
    /// The address to listen at. With port 0, the system chooses a port
    #[arg(long, value_parser = resolve_first)]
    address: SocketAddr,
    /// The address or name of any other member, with its port; may be repeated
    #[arg(long, value_parser = resolve)]
    seed: Vec<Addresses>,
    /// The time between two probes, in milliseconds
    #[arg(long, default_value_t = 1000)]
    probe_ms: u64,
    /// Leave the cluster when the standard input ends
    #[arg(long)]
    until_input_ends: bool,
}

/// All addresses of one name.
type Addresses = Vec<SocketAddr>;

pub(crate) fn run(options: &Options) -> crate::Result {
    let socket = UdpSocket::bind(options.address)
        .map_err(|error| format!("cannot listen at {}: {error}", options.address))?;
    let mut config = Config::new(NodeId(options.id), socket.local_addr()?);
    config.probe_interval = Duration::from_millis(options.probe_ms);
    let (sender, changes) = mpsc::channel();
    let seeds = options.seed.concat();
    let cluster = Cluster::join(config, socket, &seeds, move |it| _ = sender.send(it))?;
    print_line(format_args!("listening at {}", cluster.address()));
    // A terminal may block, and the thread of the member must not.
    std::thread::Builder::new().spawn(move || changes.iter().for_each(print_line))?;

    if options.until_input_ends {
        io::copy(&mut io::stdin(), &mut io::sink())?;
        cluster.leave();
        return Ok(());
    }
    let mut before = Stats::default();
    loop {
        std::thread::park_timeout(Duration::from_secs(1));
        let stats = cluster.stats();
        if before.unanswered_joins < stats.unanswered_joins {
            eprintln!("no seed has answered yet: check --seed");
        }
        if before.conflicts < stats.conflicts {
            eprintln!("another process uses --id {}: stop one of the two", options.id);
        }
        before = stats;
    }
}
