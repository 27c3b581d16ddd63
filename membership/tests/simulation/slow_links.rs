//! The same run on fast links, and on links from 128 kbit/s to 10 Mbit/s in both directions.

use std::error::Error;
use std::time::Duration;

use quorate_membership::quorate_core::{SplitMix64, Wire};
use quorate_membership::{Change, Gossip, Message, NodeId, Swim};
use quorate_sim::{
    Bandwidth, Boot, Done, Invoked, Law, MessageOf, Node, OpId, Plan, Records, Refused, System,
    World,
};

use super::swim::{Group, agree};
use crate::solo::{SECOND, encode};

type Outcome<T> = Result<T, Box<dyn Error>>;

#[test]
fn keys_take_about_the_same_bytes_on_slow_links() {
    // `Cluster` has this interval by default.
    let run = |seed, bytes_per_second| spread_keys(SECOND / 2, seed, bytes_per_second);
    compare("keys_take_about_the_same_bytes_on_slow_links", run);
}

/// At 128 kbit/s, a packet takes most of this interval.
#[test]
fn frequent_rounds_do_not_repeat_a_transfer() {
    let [fast, slow] = [None, Some(16_000)].map(|rate| spread_keys(SECOND / 10, 0, rate).unwrap());
    println!("{fast} bytes on fast links, and {slow} on slow ones");
    assert!(slow * 10 <= fast * 12, "{slow} bytes instead of {fast}");
}

#[test]
fn members_stay_up_and_take_about_the_same_bytes_on_slow_links() {
    compare("members_stay_up_and_take_about_the_same_bytes_on_slow_links", change_metadata);
}

/// `run` gets the seed and the speed of the links, and returns the bytes that it has sent.
fn compare(name: &str, run: fn(u64, Option<u64>) -> Outcome<u64>) {
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, 0..7, |seed| {
        let bytes_per_second = 16_000 << (seed % 7);
        let (fast, slow) = (run(seed, None)?, run(seed, Some(bytes_per_second))?);
        if slow * 10 > fast * 12 {
            return Err(format!("{slow} bytes at {bytes_per_second} a second, not {fast}").into());
        }
        Ok::<_, Box<dyn Error>>(slow)
    });
}

/// Lets some members set 200 kB of keys each.
fn spread_keys(interval: Duration, seed: u64, bytes_per_second: Option<u64>) -> Outcome<u64> {
    const KEYS: usize = 400;
    let mut random = SplitMix64::new(seed);
    let nodes = 2 + random.below(3);
    let writers = 1 + random.below(nodes);
    let mut world = world(Keys { interval }, nodes, seed, bytes_per_second);
    world.run_for(SECOND)?;
    for writer in 1..=writers {
        world.with(NodeId(writer), |node| {
            let now = node.now();
            (0..KEYS).try_for_each(|key| node.core.set(now, &key.to_string(), [7; 500][..].into()))
        })??;
    }
    for _ in 0..200 {
        world.run_for(SECOND)?;
        let has_all = |node: &Node<Keys>| {
            (1..=writers).all(|writer| node.core.keys(NodeId(writer)).count() == KEYS)
        };
        if world.nodes().iter().all(has_all) {
            return Ok(world.law::<Traffic>().ok_or("there is no law")?.bytes);
        }
    }
    Err("the keys have not arrived".into())
}

/// Lets every member change its 512 bytes of metadata, five times.
fn change_metadata(seed: u64, bytes_per_second: Option<u64>) -> Outcome<u64> {
    let group = Group { interval: SECOND, suspicion_mult: 4 };
    let mut world = world(group, 8, seed, bytes_per_second);
    for round in 0..5 {
        world.run_for(5 * SECOND)?;
        for id in 1..=8 {
            world.with(NodeId(id), |node: &mut Node<Group>| {
                let now = node.now();
                Swim::set_metadata(&mut node.core, now, vec![round; 512].into())
            })??;
        }
    }
    world.run_for(20 * SECOND)?;
    agree(&world)?;
    if let Some(node) = world.nodes().iter().find(|node| node.core.stats().failed_probes > 0) {
        return Err(format!("a probe of {} has failed", node.id).into());
    }
    Ok(world.law::<Traffic>().ok_or("there is no law")?.bytes)
}

fn world<S: System>(system: S, nodes: u64, seed: u64, bytes_per_second: Option<u64>) -> World<S>
where
    MessageOf<S::Core>: Wire,
{
    let mut plan = Plan::calm(usize::try_from(nodes).expect("they are few"));
    plan.seed = seed;
    let mut world = World::new(system, plan).with_law(Traffic::default()).without_story();
    for from in 1..=nodes {
        for to in (1..=nodes).filter(|to| *to != from) {
            if let Some(rate) = bytes_per_second {
                world.throttle(NodeId(from), NodeId(to), Bandwidth::new(rate));
            }
        }
    }
    world
}

#[derive(Default)]
struct Traffic {
    bytes: u64,
}

impl<S: System> Law<S> for Traffic
where
    MessageOf<S::Core>: Wire,
{
    fn name(&self) -> &'static str {
        "traffic"
    }

    fn sent(&mut self, _: &Node<S>, _: NodeId, message: &MessageOf<S::Core>) -> Result<(), String> {
        let mut bytes = bytes::BytesMut::new();
        message.encode(&mut bytes);
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}

/// `Gossip` among fixed members.
struct Keys {
    interval: Duration,
}

impl System for Keys {
    type Core = Gossip;
    type Storage = Records<Gossip>;
    type Application = ();
    type Operation = u64;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Gossip>) -> Result<(Gossip, Records<Gossip>), Refused> {
        let gossip = Gossip::new(boot.id(), 1, self.interval, boot.seed(), boot.now());
        let mut gossip = gossip.map_err(Refused::new)?;
        for member in boot.ids() {
            gossip.insert_member(*member, 1);
        }
        Ok((gossip, boot.records_without_fetch()))
    }

    fn invoke(&self, _: &mut Node<Self>, _: OpId, _: &u64, _: &mut Done<u64>) -> Invoked {
        Invoked::redirect(None)
    }

    fn deliver(&self, _: &mut Node<Self>, _: Change, _: &mut Done<u64>) {}

    fn bytes(&self, message: &Message) -> u64 {
        encode(message).len() as u64
    }
}
