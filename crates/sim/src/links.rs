//! Simulated links. There is one for each ordered pair of nodes, with its own random decisions.

use crate::bandwidth::{Bandwidth, Throttle};
use crate::decision::{Delay, Ratio, scale};
use crate::plan::Knobs;
use crate::stream::{Purpose, Stream};

/// All links of a world.
#[derive(Debug)]
pub(crate) struct Links {
    links: Vec<Link>,
    nodes: usize,
    knobs: LinkKnobs,
    /// Whether each node is healed. Links between healed nodes have no faults.
    core: Vec<bool>,
}

/// The [`Knobs`] that concern links.
#[derive(Clone, Copy, Debug)]
struct LinkKnobs {
    delay: Delay,
    loss: Ratio,
    repeat: Ratio,
    reorder: Ratio,
    corrupt: Ratio,
    is_stream: bool,
    queue: Option<u32>,
    rate: Option<u64>,
}

impl LinkKnobs {
    const fn new(knobs: &Knobs) -> Self {
        Self {
            delay: knobs.delay,
            loss: knobs.loss,
            repeat: knobs.repeat,
            reorder: knobs.reorder,
            corrupt: knobs.corrupt,
            is_stream: knobs.is_stream,
            queue: knobs.queue,
            rate: knobs.rate,
        }
    }
}

/// The settings of a link without faults.
const CALM: LinkKnobs = LinkKnobs::new(&Knobs::calm());

#[derive(Debug)]
struct Link {
    stream: Stream,
    /// The arrival time of the last message that must not be overtaken.
    last_arrival: u64,
    /// The number of faults that cut the link.
    cuts: u32,
    /// The time until which the link holds back all messages.
    clogged_until: u64,
    /// The time at which the link has transmitted everything that was sent so far.
    free_at: u64,
    /// The number of messages in transit.
    under_way: u32,
    /// Increases each time the connection breaks.
    connection: u32,
    /// The time at which the sender notices that the connection broke.
    broken_until: u64,
    /// The extra delay of this link.
    extra: u64,
    /// Set if the link has a bandwidth of its own, instead of the rate of the knobs.
    throttle: Option<Box<Throttle>>,
}

/// The arrival of a piece of a byte stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Carried {
    pub(crate) at: u64,
    pub(crate) damage: Option<u64>,
}

/// The result of sending a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fate {
    Lost { why: &'static str },
    Arrives { at: u64, again: Option<u64>, damage: Option<u64>, connection: u32 },
}

impl Link {
    fn hits(&self, ratio: Ratio, purpose: Purpose) -> bool {
        ratio != Ratio::NEVER && ratio.is_hit(self.stream.number(purpose))
    }

    fn draw(&self, delay: Delay, purpose: Purpose) -> u64 {
        delay.draw(self.stream.number(purpose))
    }

    /// Returns a seed for the damage if the message is damaged.
    fn damage(&self, corrupt: Ratio) -> Option<u64> {
        self.hits(corrupt, Purpose::Corrupt).then(|| self.stream.number(Purpose::Damage))
    }

    /// Transmits `bytes` bytes. Returns the time at which they arrive, if no earlier message delays
    /// them.
    fn reaches(&mut self, knobs: LinkKnobs, now: u64, bytes: u64) -> u64 {
        let mut at = now;
        if let Some(throttle) = &mut self.throttle {
            at = throttle.transmit(now, bytes);
        } else if let Some(rate) = knobs.rate {
            let time = bytes.saturating_mul(1_000_000_000) / rate.max(1);
            self.free_at = self.free_at.max(now).saturating_add(time);
            at = self.free_at;
        }
        at = at.saturating_add(self.draw(knobs.delay, Purpose::Delay)).saturating_add(self.extra);
        at.max(self.clogged_until)
    }
}

impl Links {
    pub(crate) fn new(seed: u64, nodes: usize, knobs: &Knobs) -> Self {
        let extra = crate::decision::nanos(knobs.max_extra);
        let link = |index: usize| {
            let from = (index / nodes) as u64;
            let to = (index % nodes) as u64;
            let stream = Stream::new(seed, Purpose::Link, from, to);
            Link {
                stream,
                last_arrival: 0,
                cuts: 0,
                clogged_until: 0,
                free_at: 0,
                under_way: 0,
                connection: 0,
                broken_until: 0,
                extra: if extra == 0 { 0 } else { scale(stream.number(Purpose::Extra), extra) },
                throttle: None,
            }
        };
        let knobs = LinkKnobs::new(knobs);
        Self {
            links: (0..nodes * nodes).map(link).collect(),
            nodes,
            knobs,
            core: vec![false; nodes],
        }
    }

    /// Decides about the next message of a link. `bytes` returns its length.
    pub(crate) fn send(
        &mut self,
        now: u64,
        from: usize,
        to: usize,
        bytes: impl FnOnce() -> u64,
    ) -> Fate {
        let knobs = self.knobs_of(from, to);
        let link = &mut self.links[from * self.nodes + to];
        link.stream.advance();
        if 0 < link.cuts {
            return Fate::Lost { why: "cut" };
        }
        if now < link.broken_until {
            return Fate::Lost { why: "reset" };
        }
        if knobs.queue.is_some_and(|most| most <= link.under_way) {
            return Fate::Lost { why: "queue" };
        }
        // Encoding a message only to measure it would slow down all other runs.
        let bytes = if link.throttle.is_some() || knobs.rate.is_some() { bytes() } else { 0 };
        if link.throttle.as_mut().is_some_and(|throttle| !throttle.has_room(now, bytes)) {
            return Fate::Lost { why: "queue" };
        }
        if link.hits(knobs.loss, Purpose::Loss) {
            if knobs.is_stream {
                self.reset(now, from, to);
                return Fate::Lost { why: "reset" };
            }
            return Fate::Lost { why: "loss" };
        }
        let mut at = link.reaches(knobs, now, bytes);
        if !knobs.is_stream && link.hits(knobs.reorder, Purpose::Reorder) {
            at = at.saturating_add(link.draw(knobs.delay, Purpose::Overtaken));
        } else {
            at = at.max(link.last_arrival);
            link.last_arrival = at;
        }
        let is_repeated = !knobs.is_stream && link.hits(knobs.repeat, Purpose::Repeat);
        let again = is_repeated.then(|| at.saturating_add(link.draw(knobs.delay, Purpose::Again)));
        let damage = link.damage(knobs.corrupt);
        link.under_way += 1 + u32::from(is_repeated);
        Fate::Arrives { at, again, damage, connection: link.connection }
    }

    /// Decides about the next piece of a byte stream. Returns `None` if the connection breaks.
    pub(crate) fn send_in_stream(
        &mut self,
        now: u64,
        from: usize,
        to: usize,
        bytes: u64,
    ) -> Option<Carried> {
        let knobs = self.knobs_of(from, to);
        let link = &mut self.links[from * self.nodes + to];
        link.stream.advance();
        if 0 < link.cuts || link.hits(knobs.loss, Purpose::Loss) {
            return None;
        }
        let at = link.reaches(knobs, now, bytes).max(link.last_arrival);
        link.last_arrival = at;
        Some(Carried { at, damage: link.damage(knobs.corrupt) })
    }

    /// Returns how long the node `from` takes to notice that its connection to `to` broke.
    pub(crate) fn notice(&self, from: usize, to: usize) -> u64 {
        let link = &self.links[from * self.nodes + to];
        self.knobs_of(from, to).delay.draw(link.stream.number(Purpose::Reset))
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        0 < self.links[from * self.nodes + to].cuts
    }

    fn knobs_of(&self, from: usize, to: usize) -> LinkKnobs {
        if self.core[from] && self.core[to] { CALM } else { self.knobs }
    }

    /// Removes a message from the link. Returns why it is lost, or `None` if it arrives.
    #[inline]
    pub(crate) fn arrive(
        &mut self,
        from: usize,
        to: usize,
        connection: u32,
    ) -> Option<&'static str> {
        let link = &mut self.links[from * self.nodes + to];
        link.under_way = link.under_way.saturating_sub(1);
        if link.connection != connection {
            return Some("reset");
        }
        (0 < link.cuts).then_some("cut")
    }

    /// Breaks the connection between two nodes. Each end notices it after its own delay.
    pub(crate) fn reset(&mut self, now: u64, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let delay = self.knobs.delay;
            let link = &mut self.links[from * self.nodes + to];
            let time = delay.draw(link.stream.number(Purpose::Reset));
            link.connection = link.connection.wrapping_add(1);
            link.broken_until = link.broken_until.max(now.saturating_add(time));
            if let Some(throttle) = &mut link.throttle {
                // The queued messages are lost, so they delay nothing on the next connection.
                **throttle = Throttle::new(throttle.bandwidth);
                link.last_arrival = now;
            }
        }
    }

    pub(crate) fn throttle(&mut self, from: usize, to: usize, bandwidth: Bandwidth) {
        match &mut self.links[from * self.nodes + to].throttle {
            Some(throttle) => throttle.bandwidth = bandwidth,
            none => *none = Some(Box::new(Throttle::new(bandwidth))),
        }
    }

    pub(crate) fn clog(&mut self, now: u64, from: usize, to: usize, until: u64) {
        let link = &mut self.links[from * self.nodes + to];
        if let Some(throttle) = &mut link.throttle {
            throttle.stall(now, until.saturating_sub(link.clogged_until.max(now)));
        }
        link.clogged_until = link.clogged_until.max(until);
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.links[from * self.nodes + to].cuts += 1;
    }

    /// Ends one cut of a link.
    pub(crate) fn mend(&mut self, from: usize, to: usize) {
        let link = &mut self.links[from * self.nodes + to];
        link.cuts = link.cuts.saturating_sub(1);
    }

    /// Ends all cuts, clogs and resets.
    pub(crate) fn heal(&mut self) {
        for link in &mut self.links {
            (link.cuts, link.clogged_until, link.broken_until) = (0, 0, 0);
        }
    }

    /// Removes all faults from links between nodes of `core`. All other links stay as they are.
    pub(crate) fn calm(&mut self, core: &[bool]) {
        self.core = core.to_vec();
        for from in 0..self.nodes {
            for to in 0..self.nodes {
                if core[from] && core[to] {
                    let link = &mut self.links[from * self.nodes + to];
                    (link.cuts, link.clogged_until, link.broken_until) = (0, 0, 0);
                    link.extra = 0;
                }
            }
        }
    }
}
