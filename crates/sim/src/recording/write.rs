//! Writes recordings.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::Value;

use super::{Lane, Recording};

/// The first line of the file.
#[derive(Serialize)]
struct Header<'a> {
    v: u64,
    name: &'a str,
    seed: u64,
    nodes: &'a [Lane],
    plan: &'a Value,
}

impl Recording {
    /// Writes the recording in the format that [`read`](Self::read) reads: a header, and one line
    /// for each event.
    ///
    /// `out` gets many small writes, so it should be buffered.
    ///
    /// # Errors
    ///
    /// The errors of `out`. Some lines may have been written.
    pub fn write(&self, mut out: impl Write) -> io::Result<()> {
        let Self { name, seed, nodes, plan, events } = self;
        serde_json::to_writer(&mut out, &Header { v: VERSION, name, seed: *seed, nodes, plan })?;
        out.write_all(b"\n")?;
        for event in events {
            serde_json::to_writer(&mut out, event)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    }
}

/// The version of the format that this crate writes and reads.
pub(super) const VERSION: u64 = 1;
