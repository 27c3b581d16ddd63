//! Nodes of two-phase or three-phase commit whose messages, writes and crashes a test controls. All
//! messages and records pass through their binary format.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt::Display;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Output, Protocol, Wire, WriteId};
use quorate_transactions::two_phase::{CommandError, CommitError, Config, Delivery, Status};
use quorate_transactions::{Decision, ThreePhaseCommit, TransactionId, TwoPhaseCommit, Vote};

pub(crate) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// What both protocols have in common.
pub(crate) trait Core:
    Protocol<
        Message: Wire + Display,
        Record: Wire + Display + Clone,
        Query: Display,
        Delivery = Delivery,
        Event: Display,
    > + Sized
{
    fn boot(config: Config, records: Vec<Self::Record>, now: Instant) -> Self;
    fn begin(&mut self, now: Instant, work: Work) -> Result<TransactionId, CommitError>;
    fn answer(&mut self, now: Instant, id: TransactionId, vote: Vote) -> Result<(), CommandError>;
    fn state(&self, id: TransactionId) -> Status;
    fn decide(&mut self, now: Instant, id: TransactionId, decision: Decision) -> Outcome;
}

pub(crate) type Work = Vec<(NodeId, Bytes)>;

/// The nodes `n0`, `n1` and so on. `n0` coordinates.
pub(crate) struct Cluster<P: Core> {
    pub(crate) sites: Vec<Site<P>>,
    pub(crate) messages: VecDeque<(usize, usize, Bytes)>,
    pub(crate) now: Instant,
    /// The last transaction.
    pub(crate) id: TransactionId,
    /// All outputs since the test has last taken them.
    pub(crate) lines: Vec<String>,
    /// Changes the settings of each node that starts.
    pub(crate) adjust: fn(&mut Config),
}

pub(crate) struct Site<P: Core> {
    pub(crate) core: Option<P>,
    pub(crate) durable: Vec<P::Record>,
    pub(crate) pending: Vec<(WriteId, P::Record)>,
    /// The vote for each `Prepare`, if the application gives it at once.
    pub(crate) vote: Option<Vote>,
    /// Whether the node is enlisted, and has not crashed since.
    pub(crate) holds_work: bool,
    /// The first decision of each transaction that the application has got in this run.
    pub(crate) decisions: BTreeMap<TransactionId, Decision>,
}

impl<P: Core> Cluster<P> {
    /// Starts a coordinator and its participants, whose first records are durable.
    pub(crate) fn new(participants: usize, adjust: fn(&mut Config)) -> Self {
        let site = |_| Site {
            core: None,
            durable: Vec::new(),
            pending: Vec::new(),
            vote: None,
            holds_work: false,
            decisions: BTreeMap::new(),
        };
        let sites = (0..=participants).map(site).collect();
        let id = TransactionId { coordinator: NodeId(0), generation: 0, number: 0 };
        let mut cluster = Self {
            sites,
            messages: VecDeque::new(),
            now: Instant::default(),
            id,
            lines: Vec::new(),
            adjust,
        };
        for node in 0..=participants {
            cluster.restart(node);
            cluster.persist(node);
        }
        cluster.lines.clear();
        cluster
    }

    /// Runs the verbs of a script, separated by semicolons.
    pub(crate) fn play(&mut self, verbs: &str) -> &mut Self {
        for line in verbs.split(';').filter(|line| !line.trim().is_empty()) {
            let words: Vec<_> = line.split_whitespace().collect();
            self.step(&words).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
        self
    }

    /// Runs one verb of a script.
    pub(crate) fn step(&mut self, words: &[&str]) -> Outcome {
        let nodes = words.iter().filter_map(|word| word.strip_prefix('n')?.parse().ok());
        let nodes: Vec<usize> = nodes.filter(|node| *node < self.sites.len()).collect();
        let last = words[words.len() - 1];
        match (words[0], &nodes[..]) {
            ("begin", []) => self.sites.iter_mut().for_each(|it| it.holds_work = it.core.is_some()),
            ("commit", []) => self.commit()?,
            ("vote", &[node]) => self.vote(node, last)?,
            (verb @ ("deliver" | "repeat" | "drop"), &[from, to]) => self.carry(verb, from, to),
            ("persist", &[node]) => self.persist(node),
            ("crash", &[node]) => self.crash(node, last)?,
            ("wipe", &[node]) => {
                self.crash(node, "lost")?;
                self.sites[node].durable.clear();
            }
            ("restart", &[node]) => {
                self.restart(node);
                self.persist(node);
            }
            ("at", []) => self.advance(Instant::default() + duration(last)?),
            ("resolve", &[node]) => {
                let decision = if last == "commit" { Decision::Commit } else { Decision::Abort };
                let (now, id) = (self.now, self.id);
                let resolved = self.core(node)?.decide(now, id, decision);
                self.lines.extend(resolved.err().map(|error| format!("refused: {error}")));
                self.drain(node);
            }
            ("settle", []) => self.settle(),
            ("status", []) => self.lines.push(self.status()),
            _ => return Err(format!("unknown command: {}", words.join(" ")).into()),
        }
        Ok(())
    }

    pub(crate) fn core(&mut self, node: usize) -> Outcome<&mut P> {
        Ok(self.sites[node].core.as_mut().ok_or("the node is down")?)
    }

    /// Starts a node, whose first record is not durable yet.
    pub(crate) fn restart(&mut self, node: usize) {
        let mut config = Config::new(NodeId(node as u64));
        (self.adjust)(&mut config);
        let site = &mut self.sites[node];
        site.pending.clear();
        site.core = Some(P::boot(config, site.durable.clone(), self.now));
        self.drain(node);
    }

    pub(crate) fn persist(&mut self, node: usize) {
        let site = &mut self.sites[node];
        let (Some(core), Some(&(last, _))) = (&mut site.core, site.pending.last()) else { return };
        site.durable.extend(site.pending.drain(..).map(|(_, record)| record));
        core.handle_persisted(self.now, last);
        self.drain(node);
    }

    /// Completes all writes and delivers all messages, until nothing is left.
    pub(crate) fn settle(&mut self) {
        while !self.messages.is_empty() || self.sites.iter().any(|it| !it.pending.is_empty()) {
            (0..self.sites.len()).for_each(|node| self.persist(node));
            for (from, to, _) in self.messages.clone() {
                self.carry("deliver", from, to);
            }
        }
    }

    /// Runs for a minute without faults.
    pub(crate) fn heal(&mut self) {
        for _ in 0..60 {
            self.settle();
            self.advance(self.now + Duration::from_secs(1));
        }
        self.settle();
    }

    /// Returns the state of the last transaction at each node. If a core has finished it, the state
    /// is the decision that the application has got.
    pub(crate) fn status(&self) -> String {
        let state = |(node, site): (usize, &Site<P>)| {
            let status = site.core.as_ref().map(|core| core.state(self.id));
            let state = match (status, site.decisions.get(&self.id)) {
                (None, _) => "down".into(),
                (Some(Status::Unknown), Some(Decision::Commit)) => "committed".into(),
                (Some(Status::Unknown), Some(Decision::Abort)) => "aborted".into(),
                (Some(Status::Unknown), None) if !site.holds_work => "forgotten".into(),
                (Some(Status::Unknown), None) => {
                    if node == 0 { "active" } else { "working" }.into()
                }
                (Some(status), _) => format!("{status:?}").to_lowercase(),
            };
            format!("n{node}={state}")
        };
        Vec::from_iter(self.sites.iter().enumerate().map(state)).join(" ")
    }

    /// Carries out the outputs of `node`.
    pub(crate) fn drain(&mut self, node: usize) {
        while let Some(output) = self.sites[node].core.as_mut().and_then(P::poll_output) {
            self.lines.push(format!("n{node}: {output}"));
            let site = &mut self.sites[node];
            match output {
                Output::Send { to, message } => {
                    let to = usize::try_from(to.0).expect("ids are small");
                    self.messages.push_back((node, to, encode(&message)));
                }
                Output::Persist { write, record } => {
                    site.pending.push((write, decode(encode(&record))));
                }
                Output::Deliver(Delivery::Prepare { id, .. }) => {
                    let vote = if site.holds_work { site.vote.clone() } else { Some(Vote::No) };
                    if let Some(vote) = vote {
                        site.answer(self.now, id, vote).expect("the vote is due");
                    }
                }
                Output::Deliver(Delivery::Commit { id, .. }) => site.note(id, Decision::Commit),
                Output::Deliver(Delivery::Abort { id }) => site.note(id, Decision::Abort),
                Output::Deliver(Delivery::Decided { id, decision }) => site.note(id, decision),
                _ => {}
            }
        }
    }

    pub(crate) fn advance(&mut self, to: Instant) {
        self.now = self.now.max(to);
        for node in 0..self.sites.len() {
            self.sites[node].core.iter_mut().for_each(|core| core.handle_timeout(self.now));
            self.drain(node);
        }
    }

    fn commit(&mut self) -> Outcome {
        let work = (1..self.sites.len()).map(|node| (NodeId(node as u64), "work".into())).collect();
        let now = self.now;
        self.id = self.core(0)?.begin(now, work)?;
        self.drain(0);
        Ok(())
    }

    /// Votes now if the work has arrived, and for each later `Prepare`.
    fn vote(&mut self, node: usize, word: &str) -> Outcome {
        let vote = match word {
            "yes" => Vote::Yes("redo".into()),
            "no" => Vote::No,
            "read-only" => Vote::ReadOnly,
            _ => return Err(format!("unknown vote: {word}").into()),
        };
        let site = &mut self.sites[node];
        site.vote = Some(vote.clone());
        _ = site.answer(self.now, self.id, vote);
        self.drain(node);
        Ok(())
    }

    /// Delivers, repeats or drops the oldest message from `from` to `to`.
    fn carry(&mut self, verb: &str, from: usize, to: usize) {
        let Some(at) = self.messages.iter().position(|it| (it.0, it.1) == (from, to)) else {
            self.lines.push(format!("no message from n{from} to n{to} is in flight"));
            return;
        };
        let message = decode(self.messages[at].2.clone());
        if verb != "repeat" {
            self.messages.remove(at);
        }
        if let Some(core) = self.sites[to].core.as_mut().filter(|_| verb != "drop") {
            core.handle_message(self.now, NodeId(from as u64), message);
            self.drain(to);
        }
    }

    /// Of the pending records, `lost` keeps none, `torn` all but the last, and `durable` all.
    fn crash(&mut self, node: usize, how: &str) -> Outcome {
        let site = &mut self.sites[node];
        let kept = match how {
            "lost" => 0,
            "torn" => site.pending.len().saturating_sub(1),
            "durable" => site.pending.len(),
            _ => return Err(format!("unknown crash: {how}").into()),
        };
        site.durable.extend(site.pending.drain(..).take(kept).map(|(_, record)| record));
        site.core = None;
        site.holds_work = false;
        site.decisions.clear();
        Ok(())
    }
}

impl<P: Core> Site<P> {
    fn answer(&mut self, now: Instant, id: TransactionId, vote: Vote) -> Outcome {
        self.core.as_mut().ok_or("the node is down")?.answer(now, id, vote.clone())?;
        match vote {
            Vote::No => self.note(id, Decision::Abort),
            Vote::ReadOnly => self.holds_work = false,
            _ => {}
        }
        Ok(())
    }

    fn note(&mut self, id: TransactionId, decision: Decision) {
        self.decisions.entry(id).or_insert(decision);
    }
}

impl Core for TwoPhaseCommit {
    fn boot(config: Config, records: Vec<Self::Record>, now: Instant) -> Self {
        Self::new(config, records, now).expect("a node accepts its own records")
    }

    fn begin(&mut self, now: Instant, work: Work) -> Result<TransactionId, CommitError> {
        self.commit(now, work)
    }

    fn answer(&mut self, now: Instant, id: TransactionId, vote: Vote) -> Result<(), CommandError> {
        self.vote(now, id, vote)
    }

    fn state(&self, id: TransactionId) -> Status {
        self.status(id)
    }

    fn decide(&mut self, now: Instant, id: TransactionId, decision: Decision) -> Outcome {
        Ok(self.resolve(now, id, decision)?)
    }
}

impl Core for ThreePhaseCommit {
    /// A round trip takes at most 500 ms, so three participants decide within 5 s.
    fn boot(mut config: Config, _: Vec<Self::Record>, _: Instant) -> Self {
        config.vote_timeout = Duration::from_millis(500);
        Self::new(config)
    }

    fn begin(&mut self, now: Instant, work: Work) -> Result<TransactionId, CommitError> {
        self.commit(now, work)
    }

    fn answer(&mut self, now: Instant, id: TransactionId, vote: Vote) -> Result<(), CommandError> {
        self.vote(now, id, vote)
    }

    fn state(&self, id: TransactionId) -> Status {
        self.status(id)
    }

    fn decide(&mut self, _: Instant, _: TransactionId, _: Decision) -> Outcome {
        Err("three-phase commit has no operator".into())
    }
}

pub(crate) fn encode(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

pub(crate) fn decode<T: Wire>(mut bytes: Bytes) -> T {
    let value = T::decode(&mut bytes).expect("the value was encoded");
    assert!(bytes.is_empty(), "{} bytes are left", bytes.len());
    value
}

/// Reads a time such as `100ms`, `5s`, `30m` or `24h`.
pub(crate) fn duration(text: &str) -> Outcome<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)];
    let (_, millis) = units.iter().find(|(name, _)| *name == unit).ok_or("unknown unit")?;
    Ok(Duration::from_millis(number.parse::<u64>()? * millis))
}
