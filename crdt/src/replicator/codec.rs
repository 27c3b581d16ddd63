//! Encodes and decodes messages. The documentation of [`Message`] has the format.

#[cfg(test)]
mod tests;

use std::num::NonZeroU32;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

use super::message::{Ask, Body, Generation, Have, Message, Part, Report, Sample, Spread, Stamp};
use crate::ReplicaId;
use crate::delta::take_context;

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        out.put_u8(match self.body {
            Body::Ask(_) => ASK,
            Body::Have(_) => HAVE,
            Body::Changes { .. } => CHANGES,
            Body::Next { .. } => NEXT,
            Body::Spread(_) => SPREAD,
        });
        out.put_u32_le(self.sender.number());
        out.put_u32_le(self.receiver.map_or(0, Generation::number));
        put_body(&self.body, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = input.try_get_u8()?;
        if version != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found: version });
        }

        let kind = input.try_get_u8()?;
        let Some(sender) = take_generation(input)? else {
            return Err(DecodeError::OutOfRange { field: "generation", found: 0 });
        };
        let receiver = take_generation(input)?;
        Ok(Self { sender, receiver, body: take_body(kind, input)? })
    }
}

fn take_generation(input: &mut Bytes) -> Result<Option<Generation>, DecodeError> {
    Ok(NonZeroU32::new(input.try_get_u32_le()?).map(Generation))
}

fn put_body(body: &Body, out: &mut BytesMut) {
    match body {
        Body::Ask(Ask { report, question, wants_whole, wants_live }) => {
            put_report(report, out);
            varint::put(*question, out);
            put_flags([*wants_whole, *wants_live], out);
        }
        Body::Have(Have { report, question, live, deferred, has_diverged, sample }) => {
            put_report(report, out);
            varint::put(*question, out);
            put_flags([live.is_some(), deferred.is_some(), *has_diverged, sample.is_some()], out);
            if let Some(live) = live {
                live.encode(out);
            }
            if let Some(transfer) = deferred {
                out.put_u64_le(*transfer);
            }
            if let Some(sample) = sample {
                sample.fresh.encode(out);
                out.put_u64_le(sample.fingerprint);
            }
        }
        Body::Changes { report, part } => {
            put_report(report, out);
            out.put_u64_le(part.transfer);
            varint::put(part.number, out);
            put_flags([part.is_last, part.is_for_repair], out);
            part.bytes.encode(out);
        }
        Body::Next { transfer, part } => {
            out.put_u64_le(*transfer);
            varint::put(*part, out);
        }
        Body::Spread(Spread { dots, except, holders_hash }) => {
            dots.encode(out);
            varint::put(except.len() as u64, out);
            for node in except {
                out.put_u64_le(node.0);
            }
            out.put_u64_le(*holders_hash);
        }
    }
}

fn take_body(kind: u8, input: &mut Bytes) -> Result<Body, DecodeError> {
    Ok(match kind {
        ASK => {
            let report = take_report(input)?;
            let question = varint::take("question", input)?;
            let [wants_whole, wants_live] = take_flags(input)?;
            Body::Ask(Ask { report, question, wants_whole, wants_live })
        }
        HAVE => {
            let report = take_report(input)?;
            let question = varint::take("question", input)?;
            let [has_live, has_deferred, has_diverged, has_sample] = take_flags(input)?;
            let live = if has_live { Some(take_context(input)?) } else { None };
            let deferred = if has_deferred { Some(input.try_get_u64_le()?) } else { None };
            let mut sample = None;
            if has_sample {
                let fresh = take_context(input)?;
                sample = Some(Sample { fresh, fingerprint: input.try_get_u64_le()? });
            }
            Body::Have(Have { report, question, live, deferred, has_diverged, sample })
        }
        CHANGES => {
            let report = take_report(input)?;
            let transfer = input.try_get_u64_le()?;
            let number = varint::take("part", input)?;
            let [is_last, is_for_repair] = take_flags(input)?;
            let bytes = Bytes::decode(input)?;
            Body::Changes { report, part: Part { transfer, number, is_last, is_for_repair, bytes } }
        }
        NEXT => {
            let transfer = input.try_get_u64_le()?;
            Body::Next { transfer, part: varint::take("part", input)? }
        }
        SPREAD => {
            let dots = take_context(input)?;
            let mut except = Vec::new();
            for _ in 0..varint::take_count("nodes", 8, input)? {
                except.push(NodeId(input.try_get_u64_le()?));
            }
            Body::Spread(Spread { dots, except, holders_hash: input.try_get_u64_le()? })
        }
        found => return Err(DecodeError::UnknownKind { field: "kind", found }),
    })
}

fn put_report(report: &Report, out: &mut BytesMut) {
    out.put_u64_le(report.replica.0);
    varint::put(report.stamp.number, out);
    out.put_u64_le(report.stamp.fingerprint);
    put_flags([report.is_whole], out);
    report.dots.encode(out);
}

fn take_report(input: &mut Bytes) -> Result<Report, DecodeError> {
    let replica = ReplicaId(input.try_get_u64_le()?);
    let number = varint::take("report", input)?;
    let stamp = Stamp { number, fingerprint: input.try_get_u64_le()? };
    let is_whole = take_flag(input)?;
    Ok(Report { replica, dots: take_context(input)?, is_whole, stamp })
}

/// Writes one byte with a bit for each flag, from the lowest bit.
fn put_flags<const N: usize>(flags: [bool; N], out: &mut BytesMut) {
    let mut byte = 0;
    for (bit, is_set) in flags.into_iter().enumerate() {
        byte |= u8::from(is_set) << bit;
    }
    out.put_u8(byte);
}

/// Reads a byte of `N` flags, and rejects it if a higher bit is set.
fn take_flags<const N: usize>(input: &mut Bytes) -> Result<[bool; N], DecodeError> {
    let byte = input.try_get_u8()?;
    if byte >> N != 0 {
        return Err(DecodeError::UnknownKind { field: "flag", found: byte });
    }
    Ok(std::array::from_fn(|bit| (byte >> bit) & 1 == 1))
}

pub(super) fn take_flag(input: &mut Bytes) -> Result<bool, DecodeError> {
    let [flag] = take_flags(input)?;
    Ok(flag)
}

const VERSION: u8 = 3;

const ASK: u8 = 1;
const HAVE: u8 = 2;
const CHANGES: u8 = 3;
const NEXT: u8 = 4;
const SPREAD: u8 = 5;
