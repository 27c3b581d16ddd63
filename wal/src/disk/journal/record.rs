//! The records of a journal. Version 1; numbers have 8 bytes, in little-endian order.
//!
//! ```text
//! record   "QJ" | version | number | 1 in a checkpoint, else 0 | kind | fields
//! name     length, 1 byte | UTF-8
//!
//! 0 create   name           3 set length   name | length                    5 begin a checkpoint
//! 1 remove   name           4 write        name | offset | zeros | bytes    6 end it
//! 2 rename   name | name
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};

pub(super) struct Record<'a> {
    /// Counts from 1, through all runs.
    pub(super) number: u64,
    pub(super) is_checkpoint: bool,
    pub(super) change: Change<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Change<'a> {
    Create(&'a str),
    Remove(&'a str),
    Rename { from: &'a str, to: &'a str },
    Edit { name: &'a str, edit: Edit<'a> },
    Begin,
    End,
}

#[derive(Clone, Copy)]
pub(super) enum Edit<'a> {
    SetLen(u64),
    /// Writes `bytes`, and `zeros` zeros after them.
    Write {
        offset: u64,
        bytes: &'a [u8],
        zeros: u64,
    },
}

impl<'a> Record<'a> {
    pub(super) fn decode(record: &'a [u8]) -> Option<Self> {
        let input = &mut record.strip_prefix(PREFIX)?;
        let number = input.try_get_u64_le().ok().filter(|number| *number < u64::MAX / 2)?;
        let is_checkpoint = input.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
        let change = match input.try_get_u8().ok()? {
            0 => Change::Create(take_name(input)?),
            1 => Change::Remove(take_name(input)?),
            2 => Change::Rename { from: take_name(input)?, to: take_name(input)? },
            3 => Change::Edit {
                name: take_name(input)?,
                edit: Edit::SetLen(input.try_get_u64_le().ok()?),
            },
            4 => {
                let name = take_name(input)?;
                let offset = input.try_get_u64_le().ok()?;
                let zeros = input.try_get_u64_le().ok()?;
                let bytes = std::mem::take(input);
                offset.checked_add(zeros)?.checked_add(bytes.len() as u64)?;
                Change::Edit { name, edit: Edit::Write { offset, bytes, zeros } }
            }
            5 => Change::Begin,
            6 => Change::End,
            _ => return None,
        };
        input.is_empty().then_some(Self { number, is_checkpoint, change })
    }

    /// Returns `None` if a name is too long.
    pub(super) fn encode(&self) -> Option<Bytes> {
        let mut out = PREFIX.to_vec();
        out.put_u64_le(self.number);
        out.put_u8(self.is_checkpoint.into());
        match self.change {
            Change::Create(name) => put_kind(&mut out, 0, &[name])?,
            Change::Remove(name) => put_kind(&mut out, 1, &[name])?,
            Change::Rename { from, to } => put_kind(&mut out, 2, &[from, to])?,
            Change::Edit { name, edit: Edit::SetLen(len) } => {
                put_kind(&mut out, 3, &[name])?;
                out.put_u64_le(len);
            }
            Change::Edit { name, edit: Edit::Write { offset, bytes, zeros } } => {
                put_kind(&mut out, 4, &[name])?;
                out.put_u64_le(offset);
                out.put_u64_le(zeros);
                out.put_slice(bytes);
            }
            Change::Begin => out.put_u8(5),
            Change::End => out.put_u8(6),
        }
        Some(out.into())
    }
}

fn take_name<'a>(input: &mut &'a [u8]) -> Option<&'a str> {
    let len = usize::from(input.try_get_u8().ok()?);
    str::from_utf8(input.split_off(..len)?).ok()
}

fn put_kind(out: &mut Vec<u8>, kind: u8, names: &[&str]) -> Option<()> {
    out.put_u8(kind);
    for name in names {
        out.put_u8(name.len().try_into().ok()?);
        out.put_slice(name.as_bytes());
    }
    Some(())
}

const PREFIX: &[u8] = b"QJ\x01";

/// With the other fields, a record stays below 1 MiB.
pub(super) const WRITE_BYTES_MAX: usize = (1 << 20) - 512;
