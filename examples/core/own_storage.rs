//! A custom implementation of `Storage`, checked by the conformance kit of `quorate-sim`.
//!
//! The storage, in `file_storage.rs`, is one file on any `Disk`. The kit opens it repeatedly on a
//! disk that loses power. The storage passes, and fails if its syncs do nothing.
//!
//! Run with `cargo example core_own_storage`.

mod file_storage;

use std::error::Error;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, File, Wire};
use quorate_sim::kit::{self, Report};

use crate::file_storage::{FileStorage, Sync};

/// The record type of an imaginary protocol.
#[derive(Debug, PartialEq)]
struct Vote(u64);

impl Wire for Vote {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.try_get_u64()?))
    }
}

/// Runs the kit. At each crash, the disk keeps another random part of the data that is not synced.
fn check(sync: Sync<quorate_sim::Disk>) -> Report {
    let disk = quorate_sim::Disk::new();
    let mut crashes = 0;
    let open = || FileStorage::open(&disk, sync).expect("the disk works");
    kit::storage::check_with_crash(open, Vote, || {
        crashes += 1;
        disk.crash(crashes);
    })
}

fn main() -> Result<(), Box<dyn Error>> {
    let report = check(File::sync_data);
    print!("{report}");
    report.expect_passed();

    println!("\nwith a sync that does nothing:");
    let report = check(|_| Ok(()));
    print!("{report}");
    let is_named = |name| report.failed().any(|failed| failed == name);
    assert!(is_named("what_was_synced_survives_a_crash"), "the kit must detect a missing sync");
    assert!(!is_named("what_was_synced_is_replayed"), "nothing is lost without a crash");
    Ok(())
}
