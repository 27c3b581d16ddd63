//! Compares `Swim` with foca in the same network in virtual time, and `Gossip` with chitchat.

mod bounds;
mod foca;
mod joins;
mod keys;
#[expect(dead_code, reason = "only the tests use all of it")]
#[path = "../../../membership/tests/lan.rs"]
mod lan;
mod stale;
mod stalls;

use std::io;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{Instant, Protocol, Wire, varint};
use quorate_membership::{Change, Swim};

use crate::report::{Results, Row};
use lan::Lan;

/// Runs all rows. A quick run has at most 1,000 members. A full one needs 16 GB of memory.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let mut results = stalls::run();
    results.rows.extend(joins::rows(is_quick));
    let stale_rows = stale::rows(is_quick);
    let stale_growth = stale::growth(&stale_rows);
    results.rows.extend(stale_rows);
    results.rows.extend(keys::rows());
    results.add(bounds::run(is_quick, stale_growth));
    Ok(results)
}

/// The core of a membership library.
trait Library: Protocol<Message: Wire> + Sized {
    /// Returns one of `count` nodes, which joins through node 0.
    fn joining(node: u64, count: u64, now: Instant) -> Self;

    /// Returns the member that `delivery` reports as down.
    fn down(delivery: &Self::Delivery) -> Option<u64>;

    /// Returns the number of members, including this one.
    fn count(&self) -> usize;

    /// Returns a message from node 1 to node 0 that reports `nodes` as alive.
    fn gossip(nodes: &[u64], incarnation: u8) -> Bytes;

    /// Returns a network in which the last of `count` nodes has just started.
    fn cluster(count: u64) -> Lan<Self> {
        let mut lan = Lan::new(SEED);
        lan.start_all(count, |node, now| Self::joining(node, count, now));
        lan
    }
}

impl Library for Swim {
    fn joining(node: u64, _: u64, now: Instant) -> Self {
        lan::joining(lan::config(node), now)
    }

    fn down(change: &Change) -> Option<u64> {
        if let Change::Down { member, .. } = change { Some(member.node.0) } else { None }
    }

    fn count(&self) -> usize {
        self.members().count()
    }

    fn gossip(nodes: &[u64], incarnation: u8) -> Bytes {
        // Version 1, `Updates`, the generation and incarnation of the sender, and a digest.
        let mut out = BytesMut::from(&[1, 4][..]);
        varint::put(lan::config(1).generation, &mut out);
        out.put_u8(1);
        out.put_u64(0);
        for config in nodes.iter().copied().map(lan::config) {
            varint::put(config.node.0, &mut out);
            varint::put(config.generation, &mut out);
            out.put_slice(&[incarnation, 0, 127, 0, 0, 1]);
            out.put_u16_le(config.address.port());
        }
        out.freeze()
    }
}

/// Returns a comparison with foca. `values` has ours first.
fn row(name: impl Into<String>, unit: &'static str, target: f64, values: [f64; 2]) -> Row {
    Row {
        family: "membership",
        row: name.into(),
        peer: "foca",
        version: "2.0.0",
        unit,
        ours: values[0],
        peer_value: values[1],
        spread: None,
        target: Some(target),
        note: String::new(),
    }
}

const SEED: u64 = 12_345;
