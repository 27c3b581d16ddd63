//! The code that our other crates share with `Node`. No part of the API.

mod sharded;
mod start;
mod table;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_consensus::raft;
use quorate_core::NodeId;

use crate::protocol::calls::refusal;
use crate::{ClientError, Config, PeerProblem, Reason};

pub use crate::admin::backup::restore_after;
pub use crate::admin::status::blank_status;
pub use crate::client::{decode_answer, encode_request, read_bytes, settle_echoes, write_bytes};
pub use crate::node::part::attach;
pub use crate::node::remote::admit_command;
pub use crate::node::start::fitted_log_config;
pub use crate::protocol::relay::{
    CopyMessage, Fetch, Piece, PieceRequest, has_entries, leader_lacks,
};
pub use crate::server::Server;
pub use crate::server::directory::{check_sharded, has_lost_log, write_sharded};
pub use crate::server::part::{BeforeStop, open_part};
pub use crate::state::disk::{Buffered, Export, horizon_of, take_field};
pub use crate::state::machine::KeyError;
pub use crate::state::program::program;
pub use crate::state::work::message_of;
pub use sharded::{Ranges, Sharded};
pub use start::{Resources, Running};
pub use table::{Table, Ticket};

#[must_use]
pub fn raft_config(config: &Config) -> raft::Config {
    config.raft()
}

#[must_use]
pub fn max_command_bytes(config: &Config) -> usize {
    config.allowed_command_bytes()
}

#[must_use]
pub const fn peer_problem(node: NodeId, reason: Reason) -> PeerProblem {
    PeerProblem { node, reason }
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

/// The name of the query that carries the requests of operators to a sharded node.
pub const ADMIN_QUERY: &str = "quorate-shards-admin";
