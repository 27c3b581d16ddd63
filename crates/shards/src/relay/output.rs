//! The deliveries of the relay.

use std::fmt;

use bytes::Bytes;
use quorate::{ClientError, NodeId, StopError};

use crate::state::Work;

/// A task for the code around the relay.
#[derive(Clone, Debug)]
pub struct Delivery(pub(crate) Action);

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Work(Vec<Work>),
    /// A request has ended. Its bytes come from `encode_result`.
    Answer {
        id: u64,
        result: Result<Bytes, ClientError>,
    },
    Identify {
        cluster: u64,
        name: Option<u64>,
    },
    /// The address is empty if the node was removed.
    Dial {
        node: NodeId,
        address: String,
    },
    EndDoubt,
    /// A change of the cluster, for the log. The text has no key.
    Log(String),
    /// Writes the file `SKIP`, because the state hangs and cannot store a consent.
    WriteSkipNote(String),
    /// An orderly stop has handed the ranges over.
    Finish,
    Stop(StopError),
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Action::Work(works) => write!(f, "Work count={}", works.len()),
            Action::Answer { id, result: Ok(_) } => write!(f, "Answer {id:x}"),
            Action::Answer { id, result: Err(error) } => write!(f, "Answer {id:x}: {error}"),
            Action::Identify { cluster, .. } => write!(f, "Identify {cluster:x}"),
            Action::Dial { node, address } => write!(f, "Dial {node} at {address}"),
            Action::EndDoubt => f.write_str("EndDoubt"),
            Action::Log(change) => write!(f, "Log: {change}"),
            Action::WriteSkipNote(_) => f.write_str("WriteSkipNote"),
            Action::Finish => f.write_str("Finish"),
            Action::Stop(error) => write!(f, "Stop: {error}"),
        }
    }
}
