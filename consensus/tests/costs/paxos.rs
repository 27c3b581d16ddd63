//! The costs of a register: messages, round trips, writes, records and memory.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_consensus::paxos::{Config, Message, Record, Register, State};
use quorate_consensus::{Flexible, Instant, NodeId, Protocol as _};
use quorate_core::Output;

/// Nodes whose messages arrive in order, and whose writes are durable at once.
struct Cluster {
    nodes: Vec<Register<Flexible>>,
    /// Each message has the number of messages in the chain that led to it, including itself.
    network: VecDeque<(NodeId, NodeId, Message, u64)>,
    /// The records of the first node that a restart needs, and the number of those before them.
    log: VecDeque<Record>,
    dropped: u64,
    cost: Cost,
    last_state: State,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Cost {
    messages: u64,
    writes: u64,
    /// The round trips before the last reply.
    round_trips: u64,
}

impl Cluster {
    fn new(quorum: &Flexible, voters: u64) -> Self {
        let start = |id| Register::new(Config::new(NodeId(id)), quorum.clone(), [], id, NOW);
        let mut cluster = Self {
            nodes: (1..=voters).map(|id| start(id).expect("the settings are valid")).collect(),
            network: VecDeque::new(),
            log: VecDeque::new(),
            dropped: 0,
            cost: Cost::default(),
            last_state: State::default(),
        };
        cluster.settle();
        cluster
    }

    fn majority(voters: u64) -> Self {
        let size = usize::try_from(voters / 2 + 1).expect("the number is small");
        Self::new(&Flexible::new((1..=voters).map(NodeId), size, size).expect("they meet"), voters)
    }

    fn write(&mut self, index: usize) -> Cost {
        self.nodes[index].write(NOW, VALUE).expect("no request waits");
        self.settle()
    }

    fn read(&mut self, index: usize) -> Cost {
        self.nodes[index].read(NOW).expect("no request waits");
        self.settle()
    }

    fn settle(&mut self) -> Cost {
        (0..self.nodes.len()).for_each(|index| self.drain(index, 0));
        while let Some((from, to, message, hops)) = self.network.pop_front() {
            let index = usize::try_from(to.0 - 1).expect("the number is small");
            self.nodes[index].handle_message(NOW, from, message);
            self.drain(index, hops);
        }
        while self.dropped + 1 < self.nodes[0].first_needed().0 {
            self.log.pop_front();
            self.dropped += 1;
        }
        std::mem::take(&mut self.cost)
    }

    fn drain(&mut self, index: usize, hops: u64) {
        while let Some(output) = self.nodes[index].poll_output() {
            match output {
                Output::Send { to, message } => {
                    self.cost.messages += 1;
                    self.network.push_back((NodeId(index as u64 + 1), to, message, hops + 1));
                }
                Output::Persist { write, record } => {
                    self.cost.writes += 1;
                    self.log.extend((index == 0).then_some(record));
                    self.nodes[index].handle_persisted(NOW, write);
                }
                Output::Deliver(reply) => {
                    self.cost.round_trips = hops / 2;
                    self.last_state = reply.outcome.expect("the request succeeds");
                }
            }
        }
    }
}

#[test]
fn a_read_takes_two_messages_per_other_voter_and_no_write() {
    for voters in [3, 5, 15] {
        let mut cluster = Cluster::majority(voters);
        let expected = Cost { messages: 2 * (voters - 1), writes: 0, round_trips: 1 };
        assert_eq!(cluster.read(0), expected, "before the first write");
        cluster.write(0);
        assert_eq!((cluster.read(0), cluster.read(1)), (expected, expected));
    }
}

#[test]
fn a_write_takes_one_round_trip_at_the_last_writer_and_two_elsewhere() {
    // In the last two systems, the round ends before a read quorum has answered, or after it.
    for (voters, read, write) in [(3, 2, 2), (15, 8, 8), (5, 4, 2), (4, 2, 3)] {
        let quorum = Flexible::new((1..=voters).map(NodeId), read, write).expect("they meet");
        let mut cluster = Cluster::new(&quorum, voters);
        let first = Cost { messages: 4 * (voters - 1), writes: 2 * voters, round_trips: 2 };
        let repeated = Cost { messages: 2 * (voters - 1), writes: voters, round_trips: 1 };
        for index in [0, 1, 0] {
            assert_eq!((cluster.write(index), cluster.write(index)), (first, repeated));
            cluster.read(index);
            assert_eq!(cluster.write(index), repeated, "after a read");
        }
    }
}

#[test]
fn requests_that_arrive_during_a_round_share_the_next_one() {
    let mut cluster = Cluster::majority(3);
    cluster.write(0);
    (0..999).for_each(|_| _ = cluster.nodes[0].write(NOW, VALUE).expect("there is room"));
    assert_eq!(cluster.write(0), Cost { messages: 8, writes: 6, round_trips: 2 });
    assert_eq!(cluster.last_state.version.0, 1_001);
}

#[test]
fn an_idle_register_has_no_deadline() {
    let mut cluster = Cluster::majority(3);
    let is_idle = |it: &Cluster| it.nodes.iter().all(|node| node.poll_timeout().is_none());
    assert!(is_idle(&cluster));
    cluster.write(0);
    cluster.read(1);
    assert!(is_idle(&cluster));
}

#[test]
fn fifteen_voters_cost_at_most_seven_times_the_messages_of_three() {
    let [few, many] = [3, 15].map(Cluster::majority).map(|mut cluster| {
        cluster.write(0).messages + cluster.write(0).messages + cluster.read(1).messages
    });
    assert!(many <= 7 * few, "{many} and {few} messages");
}

#[test]
fn after_many_writes_a_restart_needs_one_record_and_memory_has_not_grown() {
    let mut cluster = Cluster::majority(3);
    (0..100).for_each(|_| _ = cluster.write(0));
    let counted = allocation_counter::measure(|| (100..100_000).for_each(|_| _ = cluster.write(0)));
    assert_eq!(counted.bytes_current, 0);
    assert_eq!(cluster.log.len(), 1);

    let quorum = Flexible::new((1..=3).map(NodeId), 2, 2).expect("they meet");
    let restarted = Register::new(Config::new(NodeId(1)), quorum, cluster.log.clone(), 9, NOW);
    cluster.nodes[0] = restarted.expect("the record is the whole state");
    assert_eq!(cluster.read(0).writes, 0);
    assert_eq!(cluster.last_state.version.0, 100_000);
}

const NOW: Instant = Instant::from_nanos(0);
const VALUE: Bytes = Bytes::from_static(&[7; 128]);
