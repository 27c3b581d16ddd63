//! Encodes and decodes messages. The documentation of [`Message`] has the format.

#[cfg(test)]
mod tests;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

use super::message::{
    Ask, Body, Generation, Generations, Have, Message, Part, Report, Sample, Spread, Stamp,
};
use crate::ReplicaId;
use crate::delta::take_context;

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(if self.generations.is_some() { 2 } else { 1 });
        out.put_u8(match self.body {
            Body::Ask(_) => ASK,
            Body::Have(_) => HAVE,
            Body::Changes { .. } => CHANGES,
            Body::Next { .. } => NEXT,
            Body::Spread(_) => SPREAD,
        });
        if let Some(generations) = self.generations {
            out.put_u32_le(generations.sender.random_half());
            out.put_u32_le(generations.receiver.random_half());
            put_body(&self.body, out);
        } else {
            put_body_of_version_1(&self.body, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            1 => {
                let kind = input.try_get_u8()?;
                Ok(Self { generations: None, body: take_body_of_version_1(kind, input)? })
            }
            2 => {
                let kind = input.try_get_u8()?;
                let sender = Generation::of_version_2(input.try_get_u32_le()?);
                let receiver = Generation::of_version_2(input.try_get_u32_le()?);
                Ok(Self {
                    generations: Some(Generations { sender, receiver }),
                    body: take_body(kind, input)?,
                })
            }
            found => Err(DecodeError::UnknownKind { field: "version", found }),
        }
    }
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
            if let Some(report) = report {
                put_report(report, out);
            }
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
            let report = Some(take_report(input)?);
            let transfer = input.try_get_u64_le()?;
            let number = varint::take("part", input)?;
            let [is_last, is_for_repair] = take_flags(input)?;
            let bytes = Bytes::decode(input)?;
            Body::Changes { report, part: Part { transfer, number, is_last, is_for_repair, bytes } }
        }
        NEXT => take_next(input)?,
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

fn put_body_of_version_1(body: &Body, out: &mut BytesMut) {
    match body {
        Body::Ask(Ask { report, question, wants_live, .. }) => {
            out.put_u64_le(report.replica.0);
            out.put_u64_le(*question);
            report.dots.encode(out);
            put_flags([*wants_live], out);
        }
        Body::Have(Have { report, question, live, .. }) => {
            out.put_u64_le(report.replica.0);
            out.put_u64_le(*question);
            report.dots.encode(out);
            put_flags([live.is_some()], out);
            if let Some(live) = live {
                live.encode(out);
            }
        }
        // Without a report and a repair, both versions have the same bytes.
        Body::Changes { .. } | Body::Next { .. } => put_body(body, out),
        Body::Spread(_) => unreachable!("a peer of version 1 gets no `Spread`"),
    }
}

fn take_body_of_version_1(kind: u8, input: &mut Bytes) -> Result<Body, DecodeError> {
    Ok(match kind {
        // Both have the same layout, up to the live dots of a `Have`.
        ASK | HAVE => {
            let replica = ReplicaId(input.try_get_u64_le()?);
            let question = input.try_get_u64_le()?;
            let report =
                Report { replica, dots: take_context(input)?, is_whole: true, stamp: None };
            let with_live = take_flag(input)?;
            if kind == ASK {
                Body::Ask(Ask { report, question, wants_whole: true, wants_live: with_live })
            } else {
                let live = if with_live { Some(take_context(input)?) } else { None };
                Body::Have(Have {
                    report,
                    question,
                    live,
                    deferred: None,
                    has_diverged: false,
                    sample: None,
                })
            }
        }
        CHANGES => {
            let part = Part {
                transfer: input.try_get_u64_le()?,
                number: varint::take("part", input)?,
                is_last: take_flag(input)?,
                is_for_repair: false,
                bytes: Bytes::decode(input)?,
            };
            Body::Changes { report: None, part }
        }
        NEXT => take_next(input)?,
        found => return Err(DecodeError::UnknownKind { field: "kind", found }),
    })
}

fn take_next(input: &mut Bytes) -> Result<Body, DecodeError> {
    Ok(Body::Next { transfer: input.try_get_u64_le()?, part: varint::take("part", input)? })
}

fn put_report(report: &Report, out: &mut BytesMut) {
    let stamp = report.stamp.expect("a report for version 2 has a stamp");
    out.put_u64_le(report.replica.0);
    varint::put(stamp.number, out);
    out.put_u64_le(stamp.fingerprint);
    put_flags([report.is_whole], out);
    report.dots.encode(out);
}

fn take_report(input: &mut Bytes) -> Result<Report, DecodeError> {
    let replica = ReplicaId(input.try_get_u64_le()?);
    let number = varint::take("report", input)?;
    let stamp = Some(Stamp { number, fingerprint: input.try_get_u64_le()? });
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

const ASK: u8 = 1;
const HAVE: u8 = 2;
const CHANGES: u8 = 3;
const NEXT: u8 = 4;
const SPREAD: u8 = 5;
