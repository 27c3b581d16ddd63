//! A local network in virtual time, for stories and for clusters that are too large for a `World`.
//! Every message is encoded, and takes 500 to 1,499 us. The comparison with foca uses it too.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Output, OutputOf, Protocol, SplitMix64, Wire};
use quorate_membership::{Config, Swim};

/// Processes with small ids, and the messages between them.
pub(crate) struct Lan<P> {
    pub(crate) now: Instant,
    /// These nodes are cut off from all others.
    pub(crate) side: BTreeSet<u64>,
    /// A process, and the node whose id it uses. Both receive the messages for that id.
    pub(crate) twin: Option<(u64, u64)>,
    pub(crate) loss_percent: u64,
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) events: u64,
    sites: Vec<Site<P>>,
    queue: BinaryHeap<Reverse<(Instant, u64, Event)>>,
    random: SplitMix64,
}

struct Site<P> {
    core: Option<P>,
    wake_at: Option<Instant>,
    /// Until then, messages from and to this node wait. Its timers run.
    stalls_until: Instant,
    /// Until then, its timers wait too.
    sleeps_until: Instant,
}

#[derive(Eq, Ord, PartialEq, PartialOrd)]
enum Event {
    Command(u64),
    Wake(u64),
    Message { from: u64, to: u64, bytes: Bytes },
}

impl<P: Protocol<Message: Wire>> Lan<P> {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Instant::default(),
            side: BTreeSet::new(),
            twin: None,
            loss_percent: 0,
            messages: 0,
            bytes: 0,
            events: 0,
            sites: Vec::new(),
            queue: BinaryHeap::new(),
            random: SplitMix64::new(seed),
        }
    }

    /// Starts the nodes from 0 on, one in each millisecond.
    pub(crate) fn start_all(&mut self, count: u64, make: impl Fn(u64, Instant) -> P) {
        for node in 0..count {
            self.start(node, make(node, self.now));
            self.run(Duration::from_millis(1));
        }
    }

    pub(crate) fn start(&mut self, node: u64, core: P) {
        self.site(node).core = Some(core);
        self.command(node);
    }

    pub(crate) fn kill(&mut self, node: u64) {
        self.site(node).core = None;
    }

    /// Returns a core for a command. Its outputs are carried out when time runs again.
    pub(crate) fn command(&mut self, node: u64) -> &mut P {
        self.push(self.now, Event::Command(node));
        self.site(node).core.as_mut().expect("the node runs")
    }

    pub(crate) fn stall(&mut self, node: u64, time: Duration) {
        self.site(node).stalls_until = self.now + time;
    }

    /// Suspends a process. Its timer is the first event afterwards, which is the worse order.
    pub(crate) fn suspend(&mut self, node: u64, time: Duration) {
        self.site(node).sleeps_until = self.now + time;
        self.stall(node, time + Duration::from_micros(1));
    }

    pub(crate) fn run(&mut self, time: Duration) {
        self.watch(time, |_, _, _| {});
    }

    /// Runs for `time`, and shows each output with its time and its node.
    pub(crate) fn watch(
        &mut self,
        time: Duration,
        mut see: impl FnMut(Instant, u64, &OutputOf<P>),
    ) {
        let end = self.now + time;
        while self.queue.peek().is_some_and(|next| next.0.0 <= end) {
            let Reverse((at, _, event)) = self.queue.pop().expect("it was just seen");
            self.now = at;
            if let Some(node) = self.handle(event) {
                self.drain(node, &mut see);
            }
        }
        self.now = end;
    }

    pub(crate) fn cores(&self) -> impl Iterator<Item = (u64, &P)> {
        (0..).zip(&self.sites).filter_map(|(node, site)| Some((node, site.core.as_ref()?)))
    }

    /// Returns the node that has handled the event.
    fn handle(&mut self, event: Event) -> Option<u64> {
        let now = self.now;
        let ready_at = match event {
            Event::Command(node) | Event::Wake(node) => self.site(node).sleeps_until,
            Event::Message { from, to, .. } => {
                self.site(from).stalls_until.max(self.site(to).stalls_until)
            }
        };
        if now < ready_at {
            self.push(ready_at, event);
            return None;
        }
        match event {
            Event::Command(node) => Some(node),
            Event::Wake(node) => {
                self.site(node).wake_at.take_if(|at| *at <= now)?;
                self.site(node).core.as_mut()?.handle_timeout(now);
                Some(node)
            }
            Event::Message { from, to, mut bytes } => {
                let message = P::Message::decode(&mut bytes).expect("it was encoded");
                self.site(to).core.as_mut()?.handle_message(now, NodeId(from), message);
                Some(to)
            }
        }
    }

    fn drain(&mut self, node: u64, see: &mut impl FnMut(Instant, u64, &OutputOf<P>)) {
        while let Some(output) = self.site(node).core.as_mut().and_then(P::poll_output) {
            see(self.now, node, &output);
            let Output::Send { to: NodeId(to), message } = output else { continue };
            let mut bytes = BytesMut::with_capacity(64);
            message.encode(&mut bytes);
            self.messages += 1;
            self.bytes += bytes.len() as u64;
            let is_cut = self.side.contains(&node) != self.side.contains(&to);
            let is_lost = 0 < self.loss_percent && self.random.below(100) < self.loss_percent;
            if !is_cut && !is_lost {
                let at = self.now + Duration::from_micros(500 + self.random.below(1000));
                let from = self.twin.filter(|(twin, _)| *twin == node).map_or(node, |(_, id)| id);
                let bytes = bytes.freeze();
                if let Some((twin, _)) = self.twin.filter(|(_, id)| *id == to) {
                    self.push(at, Event::Message { from, to: twin, bytes: bytes.clone() });
                }
                self.push(at, Event::Message { from, to, bytes });
            }
        }
        let site = self.site(node);
        let deadline = site.core.as_ref().and_then(P::poll_timeout);
        if let Some(at) = deadline.filter(|at| site.wake_at.is_none_or(|planned| *at < planned)) {
            site.wake_at = Some(at);
            self.push(at.max(self.now), Event::Wake(node));
        }
    }

    fn push(&mut self, at: Instant, event: Event) {
        self.events += 1;
        self.queue.push(Reverse((at, self.events, event)));
    }

    fn site(&mut self, node: u64) -> &mut Site<P> {
        let index = usize::try_from(node).expect("ids are small");
        while self.sites.len() <= index {
            let now = self.now;
            self.sites.push(Site {
                core: None,
                wake_at: None,
                stalls_until: now,
                sleeps_until: now,
            });
        }
        &mut self.sites[index]
    }
}

impl Lan<Swim> {
    /// Runs until each list has exactly the running nodes. Returns the time, up to `max`.
    pub(crate) fn settle(&mut self, max: Duration) -> Option<Duration> {
        let step = Duration::from_millis(100);
        let mut time = Duration::ZERO;
        while time <= max {
            let (_, first) = self.cores().next()?;
            let own_records = self.cores().filter_map(|(node, core)| core.get(NodeId(node)));
            let is_right = own_records.eq(first.members());
            if is_right && self.cores().all(|(_, core)| core.digest() == first.digest()) {
                return Some(time);
            }
            self.run(step);
            time += step;
        }
        None
    }
}

/// Returns the default settings, with a generation as long as those of `Cluster`.
pub(crate) fn config(node: u64) -> Config {
    let port = 7000 + u16::try_from(node).expect("ids are small");
    let mut config = Config::new(NodeId(node), SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    config.generation = 1_800_000_000_000 + node;
    config
}

/// Returns a core that joins through node 0.
pub(crate) fn joining(config: Config, now: Instant) -> Swim {
    let seed = config.node.0 ^ now.as_nanos() << 16;
    let mut swim = Swim::new(config, seed, now).expect("the settings are valid");
    swim.join(now, &[NodeId(0)]);
    swim
}
