//! The binary format of bodies, which `Message` documents.

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};

use super::{Body, DIGESTS_MAX, ScanAnswer, ScanQuestion, TOMBSTONES_MAX};
use crate::leaderless::item::{Item, take_flag};
use crate::leaderless::message::{put_list, take_list};
use crate::leaderless::range::{CHILDREN, Range};
use crate::leaderless::scan::{PAGE_KEYS_MAX, Scan};

impl Wire for Body {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Known { epoch } => put_numbered(1, *epoch, out),
            Self::Epoch { epoch, is_complete } => {
                put_numbered(2, *epoch, out);
                out.put_u8(u8::from(*is_complete));
            }
            Self::Get { number, key, digest } => {
                put_numbered(3, *number, out);
                key.encode(out);
                digest.encode(out);
            }
            Self::Got { number, digest, item } => {
                put_numbered(4, *number, out);
                digest.encode(out);
                put_list(item.as_slice(), out);
            }
            Self::Put { number, item } => {
                put_numbered(5, *number, out);
                item.encode(out);
            }
            Self::Stored { number } => put_numbered(6, *number, out),
            Self::Compare { range, sum } => {
                put_ranged(7, *range, out);
                sum.encode(out);
            }
            Self::Sums { range, sums } => {
                put_ranged(8, *range, out);
                put_sums(sums, out);
            }
            Self::Want { range, digests } => {
                put_ranged(9, *range, out);
                put_list(digests, out);
            }
            Self::Item(item) => {
                out.put_u8(10);
                item.encode(out);
            }
            Self::Done { range, lacking } => {
                put_ranged(11, *range, out);
                put_list(lacking, out);
            }
            Self::Check { number, tombstones } => {
                put_numbered(12, *number, out);
                put_list(tombstones, out);
            }
            Self::Checked { number, lacking } => {
                put_numbered(13, *number, out);
                put_list(lacking, out);
            }
            Self::Flush { number } => put_numbered(14, *number, out),
            Self::Flushed { number } => put_numbered(15, *number, out),
            Self::Forget { tombstones } => {
                out.put_u8(16);
                put_list(tombstones, out);
            }
            Self::Copied => out.put_u8(17),
            Self::Scan(question) => put_scan(question, out),
            Self::Scanned(answer) => {
                put_numbered(19, answer.number, out);
                put_list(answer.boundary.as_slice(), out);
                put_list(&answer.lacking, out);
                put_list(&answer.items, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let number = |input: &mut Bytes| varint::take("number", input);
        let digests = |input: &mut Bytes| take_list(DIGESTS_MAX, input);
        let tombstones = |input: &mut Bytes| take_list(TOMBSTONES_MAX, input);

        Ok(match input.try_get_u8()? {
            1 => Self::Known { epoch: number(input)? },
            2 => Self::Epoch { epoch: number(input)?, is_complete: take_flag(input)? },
            3 => Self::Get {
                number: number(input)?,
                key: Bytes::decode(input)?,
                digest: u64::decode(input)?,
            },
            4 => Self::Got {
                number: number(input)?,
                digest: u64::decode(input)?,
                item: take_list(1, input)?.pop(),
            },
            5 => Self::Put { number: number(input)?, item: Item::decode(input)? },
            6 => Self::Stored { number: number(input)? },
            7 => Self::Compare { range: take_parent(input)?, sum: u64::decode(input)? },
            8 => Self::Sums { range: take_parent(input)?, sums: take_sums(input)? },
            9 => Self::Want { range: Range::decode(input)?, digests: digests(input)? },
            10 => Self::Item(Item::decode(input)?),
            11 => Self::Done { range: Range::decode(input)?, lacking: digests(input)? },
            12 => Self::Check { number: number(input)?, tombstones: tombstones(input)? },
            13 => Self::Checked { number: number(input)?, lacking: tombstones(input)? },
            14 => Self::Flush { number: number(input)? },
            15 => Self::Flushed { number: number(input)? },
            16 => Self::Forget { tombstones: tombstones(input)? },
            17 => Self::Copied,
            18 => Self::Scan(Box::new(take_scan(input)?)),
            19 => Self::Scanned(Box::new(ScanAnswer {
                number: number(input)?,
                boundary: take_list(1, input)?.pop(),
                lacking: take_list(PAGE_KEYS_MAX, input)?,
                items: take_list(PAGE_KEYS_MAX, input)?,
            })),
            found => return Err(DecodeError::UnknownKind { field: "body", found }),
        })
    }
}

fn put_numbered(kind: u8, number: u64, out: &mut BytesMut) {
    out.put_u8(kind);
    varint::put(number, out);
}

fn put_ranged(kind: u8, range: Range, out: &mut BytesMut) {
    out.put_u8(kind);
    range.encode(out);
}

fn put_scan(ScanQuestion { number, scan, digests }: &ScanQuestion, out: &mut BytesMut) {
    put_numbered(18, *number, out);
    scan.start.encode(out);
    put_list(scan.end.as_slice(), out);
    out.put_u8(u8::from(scan.is_reversed));
    varint::put(scan.limit as u64, out);
    put_list(digests, out);
}

fn take_scan(input: &mut Bytes) -> Result<ScanQuestion, DecodeError> {
    let number = varint::take("number", input)?;
    let start = Bytes::decode(input)?;
    let end = take_list(1, input)?.pop();
    let is_reversed = take_flag(input)?;
    let found = varint::take("limit", input)?;
    let limit = found.try_into().map_err(|_| DecodeError::OutOfRange { field: "limit", found })?;

    let scan = Scan { start, end, is_reversed, limit };
    Ok(ScanQuestion { number, scan, digests: take_list(PAGE_KEYS_MAX, input)? })
}

/// Writes a bitmap in which bit `i` is set if `sums[i]` is not 0, followed by those sums.
fn put_sums(sums: &[u64; CHILDREN], out: &mut BytesMut) {
    let present = sums.iter().rev().fold(0, |bits, sum| bits << 1 | u64::from(*sum != 0));
    present.encode(out);
    for sum in sums.iter().filter(|sum| **sum != 0) {
        sum.encode(out);
    }
}

fn take_sums(input: &mut Bytes) -> Result<Box<[u64; CHILDREN]>, DecodeError> {
    let present = u64::decode(input)?;
    let mut sums = Box::new([0; CHILDREN]);
    for index in (0..CHILDREN).filter(|index| present >> index & 1 == 1) {
        sums[index] = u64::decode(input)?;
        // The encoder omits zeros, and each body must have exactly one encoding.
        if sums[index] == 0 {
            return Err(DecodeError::OutOfRange { field: "sum", found: 0 });
        }
    }
    Ok(sums)
}

/// Decodes a range, and rejects it if it cannot be subdivided.
fn take_parent(input: &mut Bytes) -> Result<Range, DecodeError> {
    let range = Range::decode(input)?;
    if range.has_children() { Ok(range) } else { Err(DecodeError::Mismatch { field: "range" }) }
}
