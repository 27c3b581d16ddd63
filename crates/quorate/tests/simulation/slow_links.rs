//! Links that are slow and lose nothing. A node sends each byte about once.

use std::error::Error;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use quorate::NodeId;
use quorate::quorate_consensus::raft::{self, Body};
use quorate::quorate_core::{SplitMix64, Storage as _, Wire as _, varint};
use quorate::simulated::{self, Limits, Message, NodeConfig, Options, Relay};
use quorate_consensus::raft::StoredLog;
use quorate_sim::{Bandwidth, Boot, ByteLimit, FaultKind, Faults, Records, Refused, Suite, World};

use super::SEEDS;
use super::cluster::{Cluster, Machines, SameStates, encode};
use super::list::Command;

/// A follower writes long commands, and is then emptied and filled again, with one stall.
#[test]
fn slow_links_carry_each_byte_about_once() {
    let name = "slow_links_carry_each_byte_about_once";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, 0..SEEDS / 2, |seed| {
        let mut random = SplitMix64::new(seed);
        let suite = Suite::new(name, Cluster(Patient))
            .faults(Faults::none())
            .adjust(|plan| plan.max_down = 2)
            .law(SameStates::default())
            .law(ByteLimit::new(120, parts));
        let mut world = suite.world(suite.plan(seed));
        world.run_for(Duration::from_secs(5))?;
        let status = world.node(NodeId(1)).ok_or("the node is down")?.core.status();
        let leader = status.raft.leader.ok_or("there is no leader")?;
        let follower = NodeId(1 + leader.0 % 3);
        let rate = 20_000 + random.below(60_000);
        world.throttle(leader, follower, Bandwidth::new(rate));
        world.throttle(follower, leader, Bandwidth::new(rate));

        for number in 0..WORDS {
            let command = Command::Word(format!("{number:x>WORD_BYTES$}"));
            world.with(follower, |node| {
                let now = node.now();
                drop(node.application.node.write(&mut node.core, now, &command));
            })?;
        }
        wait_for_all_words(&mut world, follower)?;

        let short = Duration::from_millis(100);
        world.after(Duration::ZERO, short, FaultKind::Wipe { node: follower });
        let stall = FaultKind::Clog { from: leader, to: follower };
        world.after(Duration::from_millis(1000 + random.below(2000)), 10 * short, stall);
        world.run_for(2 * short)?;
        wait_for_all_words(&mut world, follower)?;
        let has_snapshot = world.seen().contains(&"snapshot") && world.seen().contains(&"log lost");
        if !has_snapshot {
            return Err(format!("the follower has received no snapshot: {:?}", world.seen()).into());
        }
        Ok::<_, Box<dyn Error>>(world.stats().events)
    });
}

fn wait_for_all_words(
    world: &mut World<Cluster<Patient>>,
    node: NodeId,
) -> Result<(), Box<dyn Error>> {
    for _ in 0..120 {
        world.run_for(Duration::from_secs(1))?;
        if world.node(node).is_some_and(|node| node.application.node.state().1.count == WORDS) {
            return Ok(());
        }
    }
    Err(format!("{node} has not received all words in two minutes").into())
}

/// Nodes with small snapshots and windows, whose requests wait for long.
struct Patient;

impl Machines for Patient {
    type Storage = Records<Relay>;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, Records<Relay>), Refused> {
        let storage = boot.records(|records, query| StoredLog::answer_from(records, &query));
        let mut config =
            NodeConfig::new(boot.id(), "", boot.ids().iter().map(|node| (*node, node)));
        config.request_timeout = Duration::from_secs(120);
        let limits = Limits {
            min_log_bytes: 50_000,
            kept_bytes: 10_000,
            piece_bytes: 8000,
            message_bytes: 1,
            sent_bytes: 100_000,
            ..Limits::default()
        };
        let options = Options { limits, ..Options::default() };
        let records = storage.replay().collect::<Vec<_>>().into_iter();
        let relay = simulated::start(&config, options, boot.seed(), records, boot.now());
        Ok((relay.map_err(Refused::new)?, storage))
    }
}

/// The content that a receiver needs once.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Part {
    Entry(u64),
    /// A piece of any snapshot: a newer one makes the former pieces needless.
    Piece(u64),
    /// The sender and the number of a request.
    Request(Bytes),
}

/// Reads the parts of a message, by the format in `relay/message.rs`.
fn parts(message: &Message) -> Vec<(Part, u64)> {
    let mut body = encode(message).split_off(8);
    match body.get_u8() {
        1 => match raft::Message::decode(&mut body).expect("it was just encoded").body {
            Body::Append { entries, .. } => {
                entries.iter().map(|it| (Part::Entry(it.index.0), it.cost_bytes() as u64)).collect()
            }
            Body::Install { offset, data, .. } => vec![(Part::Piece(offset), data.len() as u64)],
            _ => Vec::new(),
        },
        128 => {
            let count = varint::take("requests", &mut body).expect("it was just encoded");
            let entries =
                (0..count).map(|_| Bytes::decode(&mut body).expect("it was just encoded"));
            entries.map(|entry| (Part::Request(entry.slice(1..25)), entry.len() as u64)).collect()
        }
        _ => Vec::new(),
    }
}

const WORDS: u64 = 40;
const WORD_BYTES: usize = 8000;
