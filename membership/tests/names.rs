//! Members with names, and two names with one id.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::{Output, Protocol as _};
use quorate_membership::cluster::NotJoined;
use quorate_membership::{
    Bytes, Change, Cluster, Config, ConfigError, Event, Instant, Member, Message, NodeId, Swim,
};

use crate::solo::{Solo, encode};

#[test]
fn a_name_arrives_with_the_first_up_and_leaves_the_metadata_alone() {
    let mut network = Network::default();
    network.start(Config::new(NodeId(1), address(1)), None);
    let mut config = named("cache-a", 2, 5);
    config.metadata = "old".into();
    network.start(config, Some(1));
    network.start(named("cache-b", 3, 5), Some(1));
    assert_eq!(network.story(3, "cache-a"), ["cache-a is up"]);

    for metadata in ["old", "new", ""] {
        let core = network.cores.get_mut(&2).expect("it runs");
        core.set_metadata(network.now, metadata.into()).expect("it fits");
        network.run(10);
        for core in network.cores.values() {
            let member = core.get(NodeId::from_name("cache-a")).expect("it has joined");
            assert_eq!(member.name(), Some("cache-a"));
            assert_eq!(member.metadata, metadata);
            assert_eq!(core.digest(), network.cores[&1].digest());
        }
    }
}

#[test]
fn a_member_restarts_under_its_name_even_with_a_slow_clock() {
    for generation in [1, 9] {
        let mut network = Network::default();
        network.start(named("seed", 1, 5), None);
        network.start(named("a", 2, 5), Some(1));
        network.cores.remove(&2);
        network.start(named("a", 3, generation), Some(1));
        network.run(60);

        assert_eq!(network.story(1, "a"), ["a is up", "a is down: restarted", "a is up"]);
        assert_eq!(network.collision_events, 0);
    }
}

#[test]
fn a_newcomer_never_takes_the_id_of_another_name() {
    for (holder, newcomer, generation) in orders() {
        for seed in [1, 2] {
            let mut network = Network::default();
            network.start(named("seed", 1, 5), None);
            network.start(named(holder, 2, 5), Some(1));
            network.start(named(newcomer, 3, generation), Some(seed));
            network.run(60);

            network.assert_outcome(holder, 3);
            assert_eq!(network.story(1, holder), [format!("{holder} is up")]);
        }
    }
}

#[test]
fn the_first_name_stays_when_two_clusters_merge() {
    for (one, other, generation) in orders() {
        let mut network = Network::default();
        network.start(named("west", 1, 5), None);
        network.start(named(one, 2, 5), Some(1));
        network.start(named("east", 3, 5), None);
        network.start(named(other, 4, generation), Some(3));
        network.run(20);
        network.join(3, 1);
        network.run(120);

        network.assert_outcome(FIRST, if one == SECOND { 2 } else { 4 });
    }
}

#[test]
fn the_first_name_stays_when_a_dead_member_returns() {
    for (one, other, generation) in orders() {
        let mut network = Network::default();
        network.start(named("west", 1, 5), None);
        network.start(named(one, 2, 5), Some(1));
        network.start(named("east", 3, 5), Some(1));
        let suspended = network.cores.remove(&2).expect("it runs");
        network.run(60);

        network.start(named(other, 4, generation), Some(3));
        network.run(20);
        assert_eq!(network.story(1, other).last(), Some(&format!("{other} is up")));

        network.cores.insert(2, suspended);
        network.run(120);
        network.assert_outcome(FIRST, if one == SECOND { 2 } else { 4 });
    }
}

#[test]
fn a_cluster_reports_both_names_of_a_collision() {
    let holder = Cluster::start("test", Config::named(SECOND, address(0)), "").expect("it starts");
    let seed = holder.address().to_string();
    let newcomer =
        Cluster::start("test", Config::named(FIRST, address(0)), &seed).expect("it starts");

    let patience = Duration::from_secs(60);
    let error = newcomer.joined_blocking(patience).expect_err("the id is taken");
    assert!(matches!(&error, NotJoined::NameCollision(it) if it.first == FIRST), "{error}");
    assert_eq!(futures::executor::block_on(newcomer.joined(patience)), Err(error));
    assert_eq!(newcomer.members(), []);
    assert_eq!(holder.members()[0].name(), Some(SECOND));
    assert_eq!(holder.keys(NodeId::from_name(SECOND)), []);
}

#[test]
fn invalid_names_are_refused() {
    let error = |config| Swim::new(config, 1, Instant::default()).err();
    for name in ["", "a\n", &"a".repeat(256)] {
        assert_eq!(error(named(name, 1, 5)), Some(ConfigError::Name));
    }

    let mut config = named(&"a".repeat(255), 1, 5);
    config.metadata = vec![0; 254].into();
    assert_eq!(error(config.clone()), None);
    config.metadata = vec![0; 255].into();
    assert!(matches!(error(config.clone()), Some(ConfigError::Metadata(_))));
    config.node = NodeId(1);
    assert_eq!(error(config), Some(ConfigError::NameMismatch));
}

#[test]
fn a_named_record_has_the_stored_bytes() {
    let id = b"\xa4\xcd\xb6\xcd\xc6\xf4\xaf\x0c";
    let rest = b"\x05\x00\x10\x7f\x00\x00\x01\x02\x00\x0c\x00hicache-a\x07\xff\x01";
    let stored = [&id[..], rest].concat();

    let mut config = named("cache-a", 2, 5);
    config.metadata = "hi".into();
    let node = config.node;
    let mut swim = Swim::new(config, 1, Instant::default()).expect("it is valid");
    swim.join(Instant::default(), &[NodeId(0)]);
    let last = std::iter::from_fn(|| swim.poll_output()).last();
    assert!(
        matches!(last, Some(Output::Send { message, .. }) if encode(&message).ends_with(&stored))
    );

    let mut solo = Solo::new(1);
    solo.gossip(stored.into());
    assert_eq!(solo.swim.get(node), swim.get(node));

    // Under another id, the same bytes are metadata.
    solo.gossip([&[7][..], rest].concat().into());
    let unnamed = solo.swim.get(NodeId(7)).expect("it has joined");
    assert_eq!(unnamed.name(), None);
    assert_eq!(unnamed.metadata, Bytes::from_static(b"hicache-a\x07\xff\x01"));
}

/// Cores by their ports. Unlike `Lan`, it can hold two processes with one id.
#[derive(Default)]
struct Network {
    now: Instant,
    cores: BTreeMap<u16, Swim>,
    ids: BTreeMap<u16, NodeId>,
    seeds: BTreeMap<u16, u16>,
    changes: BTreeMap<u16, Vec<Change>>,
    collision_events: usize,
    in_flight: VecDeque<Datagram>,
}

struct Datagram {
    from: u16,
    to: u16,
    message: Message,
}

impl Network {
    fn start(&mut self, config: Config, seed: Option<u16>) {
        let port = config.address.port();
        self.ids.insert(port, config.node);
        self.cores.insert(port, Swim::new(config, port.into(), self.now).expect("it is valid"));
        if let Some(seed) = seed {
            self.join(port, seed);
        }
        self.run(2);
    }

    fn join(&mut self, port: u16, seed: u16) {
        self.seeds.insert(port, seed);
        self.cores.get_mut(&port).expect("it runs").join(self.now, &[SEED]);
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 20 {
            self.now = self.now + Duration::from_millis(50);
            for port in self.cores.keys().copied().collect::<Vec<_>>() {
                self.cores.get_mut(&port).expect("it runs").handle_timeout(self.now);
                self.drain(port, None);
            }

            while let Some(Datagram { from, to, message }) = self.in_flight.pop_front() {
                let Some(core) = self.cores.get_mut(&to) else { continue };
                core.handle_message(self.now, self.ids[&from], message);
                self.drain(to, Some(from));
            }
        }
    }

    /// Takes the outputs of a core. As in `Cluster`, answers go to the port of the `sender`.
    fn drain(&mut self, from: u16, sender: Option<u16>) {
        let core = self.cores.get_mut(&from).expect("it runs");
        while let Some(output) = core.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let port = match sender {
                        Some(sender) if self.ids[&sender] == to => Some(sender),
                        _ if to == SEED => Some(self.seeds[&from]),
                        _ => core.get(to).map(|member| member.address.port()),
                    };
                    self.in_flight.extend(port.map(|to| Datagram { from, to, message }));
                }
                Output::Deliver(change) => self.changes.entry(from).or_default().push(change),
                Output::Event(Event::NameCollision { .. }) => self.collision_events += 1,
                Output::Event(_) => {}
            }
        }
    }

    /// Returns the changes that the core at `port` has delivered about `name`.
    fn story(&self, port: u16, name: &str) -> Vec<String> {
        let lines = self.changes[&port].iter().map(Change::to_string);
        lines.filter(|line| line.starts_with(name)).collect()
    }

    #[track_caller]
    fn assert_outcome(&self, winner: &str, stopped_port: u16) {
        assert!(self.collision_events > 0);
        for (&port, core) in &self.cores {
            assert_eq!(core.name_collision().is_some(), port == stopped_port, "at {port}");
            assert_eq!(core.has_left(), port == stopped_port, "at {port}");
            if port != stopped_port {
                let names: Vec<_> = core.members().filter_map(Member::name).collect();
                assert!(names.contains(&winner), "{names:?} at {port}");
                assert_eq!(names.len(), self.cores.len() - 1, "{names:?} at {port}");
            }
        }
    }
}

/// Returns both orders of the names, with a lower, an equal and a greater generation than 5.
fn orders() -> impl Iterator<Item = (&'static str, &'static str, u64)> {
    [1, 5, 9].into_iter().flat_map(|it| [(FIRST, SECOND, it), (SECOND, FIRST, it)])
}

fn named(name: &str, port: u16, generation: u64) -> Config {
    let mut config = Config::named(name, address(port));
    config.generation = generation;
    config
}

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// Two names with one id.
const FIRST: &str = "node-47b7801aaba95";
const SECOND: &str = "node-f5123b48b6c4d";

/// Stands for a seed, of which only the address is known.
const SEED: NodeId = NodeId(u64::MAX);
