//! foca as a `Protocol`, with a codec of fixed fields: 6 bytes for an identity, 9 for a member.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::io;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use foca::{Codec, Header, Member, Message, NoCustomBroadcast, Notification, State, Timer};
use quorate_core::{
    DecodeError, FetchId, Instant, NodeId, Output, OutputOf, Protocol, Wire, WriteId,
};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use super::Library;

pub struct Foca {
    core: foca::Foca<Id, Fields, SmallRng, NoCustomBroadcast>,
    effects: Effects,
}

/// A member that was declared dead returns with the next `life`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Id {
    node: u32,
    life: u16,
}

#[derive(Default)]
struct Effects {
    now: Instant,
    timers: BTreeMap<(Instant, u64), Timer<Id>>,
    timer_count: u64,
    outputs: VecDeque<OutputOf<Foca>>,
}

pub struct Packet(Bytes);

struct Fields;

impl Library for Foca {
    fn joining(node: u64, count: u64, now: Instant) -> Self {
        let config = foca::Config::new_lan(NonZeroU32::new(count as u32).expect("there are nodes"));
        let mut core = foca::Foca::new(id(node), config, SmallRng::seed_from_u64(node), Fields);
        let mut effects = Effects { now, ..Effects::default() };
        if node != 0 {
            core.announce(id(0), &mut effects).expect("the message fits");
        }
        Self { core, effects }
    }

    fn down(delivery: &u64) -> Option<u64> {
        Some(*delivery)
    }

    fn count(&self) -> usize {
        self.core.num_members() + 1
    }

    fn gossip(nodes: &[u64], incarnation: u8) -> Bytes {
        let mut out = BytesMut::new();
        let header = Header { src: id(1), src_incarnation: 1, dst: id(0), message: Message::Gossip };
        _ = Fields.encode_header(&header, &mut out);
        out.put_u16(nodes.len() as u16);
        for node in nodes {
            let member = Member::new(id(*node), incarnation.into(), State::Alive);
            _ = Fields.encode_member(&member, &mut out);
        }
        out.freeze()
    }
}

impl Protocol for Foca {
    type Message = Packet;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    /// A member that is down.
    type Delivery = u64;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, _: NodeId, packet: Packet) {
        self.effects.now = now;
        // Late messages are errors in foca.
        _ = self.core.handle_data(&packet.0, &mut self.effects);
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, now: Instant) {
        self.effects.now = now;
        while let Some(due) = self.effects.timers.first_entry().filter(|it| it.key().0 <= now) {
            _ = self.core.handle_timer(due.remove(), &mut self.effects);
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.effects.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.effects.timers.keys().next().map(|(at, _)| *at)
    }
}

impl foca::Runtime<Id> for Effects {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        if let Notification::MemberDown(id) = notification {
            self.outputs.push_back(Output::Deliver(id.node.into()));
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        let message = Packet(Bytes::copy_from_slice(data));
        self.outputs.push_back(Output::Send { to: NodeId(to.node.into()), message });
    }

    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.timer_count += 1;
        self.timers.insert((self.now + after, self.timer_count), timer);
    }
}

impl foca::Identity for Id {
    type Addr = u32;

    fn renew(&self) -> Option<Self> {
        Some(Self { life: self.life + 1, ..*self })
    }

    fn addr(&self) -> u32 {
        self.node
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        other.life < self.life
    }
}

impl Wire for Packet {
    fn encode(&self, out: &mut BytesMut) {
        out.put_slice(&self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(std::mem::take(input)))
    }
}

impl Codec<Id> for Fields {
    type Error = io::Error;

    fn encode_header(&mut self, header: &Header<Id>, mut out: impl BufMut) -> io::Result<()> {
        put_id(header.src, &mut out);
        out.put_u16(header.src_incarnation);
        put_id(header.dst, &mut out);
        let (kind, number, other) = match header.message {
            Message::Ping(number) => (0, Some(number), None),
            Message::Ack(number) => (1, Some(number), None),
            Message::PingReq { target, probe_number } => (2, Some(probe_number), Some(target)),
            Message::IndirectPing { origin, probe_number } => (3, Some(probe_number), Some(origin)),
            Message::IndirectAck { target, probe_number } => (4, Some(probe_number), Some(target)),
            Message::ForwardedAck { origin, probe_number } => (5, Some(probe_number), Some(origin)),
            Message::Announce => (6, None, None),
            Message::Feed => (7, None, None),
            Message::Gossip => (8, None, None),
            Message::Broadcast => (9, None, None),
            Message::TurnUndead => (10, None, None),
        };
        out.put_u8(kind);
        out.put_slice(number.as_slice());
        other.into_iter().for_each(|id| put_id(id, &mut out));
        Ok(())
    }

    fn decode_header(&mut self, mut input: impl Buf) -> io::Result<Header<Id>> {
        let src = take_id(&mut input)?;
        let src_incarnation = input.try_get_u16()?;
        let dst = take_id(&mut input)?;
        let kind = input.try_get_u8()?;
        let probe_number = if kind < 6 { input.try_get_u8()? } else { 0 };
        let message = match kind {
            0 => Message::Ping(probe_number),
            1 => Message::Ack(probe_number),
            2 => Message::PingReq { target: take_id(&mut input)?, probe_number },
            3 => Message::IndirectPing { origin: take_id(&mut input)?, probe_number },
            4 => Message::IndirectAck { target: take_id(&mut input)?, probe_number },
            5 => Message::ForwardedAck { origin: take_id(&mut input)?, probe_number },
            6 => Message::Announce,
            7 => Message::Feed,
            8 => Message::Gossip,
            9 => Message::Broadcast,
            _ => Message::TurnUndead,
        };
        Ok(Header { src, src_incarnation, dst, message })
    }

    fn encode_member(&mut self, member: &Member<Id>, mut out: impl BufMut) -> io::Result<()> {
        if out.remaining_mut() < 9 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        put_id(*member.id(), &mut out);
        out.put_u16(member.incarnation());
        out.put_u8(member.state() as u8);
        Ok(())
    }

    fn decode_member(&mut self, mut input: impl Buf) -> io::Result<Member<Id>> {
        let id = take_id(&mut input)?;
        let incarnation = input.try_get_u16()?;
        let state = [State::Alive, State::Suspect, State::Down][usize::from(input.try_get_u8()?)];
        Ok(Member::new(id, incarnation, state))
    }
}

const fn id(node: u64) -> Id {
    Id { node: node as u32, life: 0 }
}

fn put_id(id: Id, out: &mut impl BufMut) {
    out.put_u32(id.node);
    out.put_u16(id.life);
}

fn take_id(input: &mut impl Buf) -> io::Result<Id> {
    Ok(Id { node: input.try_get_u32()?, life: input.try_get_u16()? })
}
