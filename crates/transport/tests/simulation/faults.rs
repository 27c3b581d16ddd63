//! The network, the clocks and the faults of the simulations with virtual runtimes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Runtime, SplitMix64, Timer};
use quorate_sim::{Delay, Knobs, Network, Ratio, VirtualRuntime, VirtualTime};

/// Nodes whose links have the faults of a seed.
pub(super) struct Site {
    pub(super) time: VirtualTime,
    pub(super) network: Network,
    nodes: u64,
    /// Whether bytes are never more than 1.5 ms in transit. Such links are still cut and reset.
    pub(super) is_fast: bool,
    flips_bits: bool,
}

/// The runtime of a node. Its clock is an hour ahead of that of the previous node.
#[derive(Clone)]
pub(super) struct Machine {
    pub(super) inner: VirtualRuntime,
    offset_nanos: u64,
}

impl Site {
    pub(super) fn new(seed: u64, nodes: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let mut knobs = Knobs::calm();
        let is_fast = random.below(3) == 0;
        if !is_fast {
            knobs.delay = Delay::uniform(millis(0)..millis(1 + random.below(40)));
            knobs.rate = (random.below(2) == 0).then(|| 1_000_000 + random.below(9_000_000));
        }
        knobs.loss =
            [Ratio::NEVER, Ratio::per_million(500), Ratio::per_million(5000)][pick(&mut random, 3)];
        let flips_bits = random.below(4) == 0;
        knobs.corrupt = Ratio::per_million(if flips_bits { 2000 } else { 0 });
        let mut site = Self::without_faults(nodes);
        site.network = Network::new(&site.time, NODES_MAX, seed, &knobs);
        site.is_fast = is_fast;
        site.flips_bits = flips_bits;
        site
    }

    pub(super) fn without_faults(nodes: u64) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, NODES_MAX, 0, &Knobs::calm());
        Self { time, network, nodes, is_fast: true, flips_bits: false }
    }

    pub(super) fn machine(&self, node: u64) -> Machine {
        Machine {
            inner: self.network.runtime(NodeId(node)),
            offset_nanos: node * 3_600_000_000_000,
        }
    }

    pub(super) async fn sleep(&self, duration: Duration) {
        self.time.timer().sleep_until(self.time.now() + duration).await;
    }

    /// Cuts, resets, clogs or heals a random link.
    pub(super) fn disturb(&self, random: &mut SplitMix64) {
        let [from, to] = [(); 2].map(|()| NodeId(1 + random.below(self.nodes)));
        match random.below(5) {
            0 => self.network.cut(from, to),
            1 => self.network.reset(from, to),
            2 if !self.is_fast => self.network.clog(from, to, millis(random.below(500))),
            _ => self.network.heal(),
        }
    }

    /// Ends the faults, and waits for the packets that they have delayed.
    pub(super) async fn calm(&self) {
        self.network.calm();
        self.sleep(millis(1100)).await;
        if self.flips_bits {
            // A damaged length is noticed only when so many bytes have arrived.
            let nodes = || (1..=self.nodes).map(NodeId);
            nodes().for_each(|one| nodes().for_each(|other| self.network.reset(one, other)));
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        (1..=self.nodes).for_each(|node| self.machine(node).inner.crash());
    }
}

impl Machine {
    /// Converts a time of this machine to the true time.
    pub(super) const fn true_time(&self, at: Instant) -> Instant {
        Instant::from_nanos(at.as_nanos().saturating_sub(self.offset_nanos))
    }

    pub(super) async fn sleep(&self, duration: Duration) {
        self.sleep_until(self.now() + duration).await;
    }
}

impl Timer for Machine {
    fn now(&self) -> Instant {
        self.inner.now() + Duration::from_nanos(self.offset_nanos)
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.inner.sleep_until(self.true_time(at))
    }
}

impl Runtime for Machine {
    type Stream = <VirtualRuntime as Runtime>::Stream;
    type Listener = <VirtualRuntime as Runtime>::Listener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.spawn(task);
    }

    async fn connect(&self, address: &str) -> io::Result<Self::Stream> {
        self.inner.connect(address).await
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        self.inner.listen(address)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(Self::Stream, SocketAddr)> {
        self.inner.accept(listener).await
    }
}

pub(super) fn address(node: u64) -> SocketAddr {
    ([10, 0, 0, node.to_le_bytes()[0]], 7000).into()
}

pub(super) const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns a number below `end`.
pub(super) fn pick(random: &mut SplitMix64, end: usize) -> usize {
    usize::try_from(random.below(end as u64)).expect("it is below a usize")
}

const NODES_MAX: usize = 5;
