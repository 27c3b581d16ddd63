//! The code that our other crates share with `Node`. No part of the API.

mod sharded;
mod start;
mod table;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_consensus::raft;
use quorate_core::NodeId;

use crate::engine::protocol::calls::refusal;
use crate::engine::server::directory;
use crate::engine::state::machine::erased;
use crate::engine::state::work;
use crate::{ClientError, Machine, PeerProblem, Reason, StartError};

pub use crate::engine::values::{decode_snapshot, decode_value, encode_snapshot, encode_value};
pub use sharded::{BackupContent, Ranges, Sharded};
pub use start::{Resources, Running};
pub use table::{Table, Ticket};

pub use crate::engine::admin::backup::{StagedBackup, restore_node};
pub use crate::engine::admin::offline::{recover_node, skip_entry_of};
pub use crate::engine::admin::status::blank_status;
pub use crate::engine::client::{
    decode_answer, encode_command, encode_request, read_bytes, settle_echoes, write_bytes,
};
pub use crate::engine::config::NodeConfig;
pub use crate::engine::node::part::attach;
pub use crate::engine::node::remote::admit_command;
pub use crate::engine::node::start::fitted_log_config;
pub use crate::engine::protocol::calls::ADMIN_QUERY;
pub use crate::engine::protocol::relay::{
    CopyMessage, Fetch, Piece, PieceRequest, TrialResult, has_entries,
};
pub use crate::engine::server::Server;
pub use crate::engine::server::directory::{
    check_sharded, end_recovery, has_lost_log, is_recovering, is_sharded, write_sharded,
};
pub use crate::engine::server::part::{Restore, open_part, start_private};
pub use crate::engine::state::disk::{Buffered, Commits, Export, horizon_of, take_field};
pub use crate::engine::state::machine::KeyError;
pub use crate::engine::state::program::program;
pub use crate::engine::state::work::message_of;
pub use crate::running::{Family, SendProtocol, TrialFrame, Trials, Verdict, listen};
#[cfg(fuzzing)]
pub use crate::server::fuzzing::decode_all;
pub use crate::server::{
    Access, AdminClient, BackupName, Capture, Kind, Members, Opening, Operations, Part, Reader,
    Recovery, Right, Risk, Role, Roster, Security, Selection, ToValue, Value, check_address,
    client_runtime, gauge, is_backup, places_for,
};
pub use quorate_wal::data_dir::Place;

#[must_use]
pub fn raft_config(config: &NodeConfig) -> raft::Config {
    config.raft()
}

#[must_use]
pub const fn peer_problem(node: NodeId, reason: Reason) -> PeerProblem {
    PeerProblem { node, reason }
}

/// Reads the command of another binary, without applying it.
#[must_use]
pub fn run_trial<S: Machine>(command: &[u8]) -> TrialResult {
    work::run_trial(erased::machine::<S>(), command)
}

/// Checks whether another binary, which has answered with `echo`, has read all of `command`.
#[must_use]
pub fn compare_with_echo<S: Machine>(command: &[u8], echo: &[u8]) -> TrialResult {
    work::compare_with_echo(erased::machine::<S>(), command, echo)
}

/// Returns the text of the file `SKIP`. Blocks.
pub fn read_skip_note(config: &NodeConfig) -> Result<Option<String>, StartError> {
    directory::read(config, directory::SKIP)
}

/// Replaces the file `SKIP`.
pub async fn write_skip_note(config: &NodeConfig, note: String) -> Result<(), StartError> {
    let own_config = config.clone();
    let write = move || directory::write(&own_config, directory::SKIP, note);
    crate::engine::server::blocking(config.runtime(), write).await
}

/// Returns `u8 0 | value`, or `u8 1 | refusal`.
#[must_use]
pub fn encode_result(result: &Result<Bytes, ClientError>) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + result.as_ref().map_or(0, Bytes::len));
    out.put_u8(result.is_err().into());
    match result {
        Ok(value) => out.extend_from_slice(value),
        Err(error) => refusal::encode(error, &mut out),
    }
    out.freeze()
}

pub fn decode_result(mut bytes: Bytes) -> Result<Bytes, ClientError> {
    match bytes.try_get_u8() {
        Ok(0) => Ok(bytes),
        Ok(1) => Err(refusal::decode(&mut bytes).unwrap_or(ClientError::Unknown)),
        _ => Err(ClientError::Unknown),
    }
}
