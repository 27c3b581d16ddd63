//! The status and the hashes of a member.

use std::sync::Arc;

use prost::Message as _;
use quorate::coordination::{Keys, Store};

use super::{alarms, members};
use crate::errors::{AUTH_NOT_ENABLED, Result, status_of};
use crate::member::{Consistency, ETCD_VERSION};
use crate::proto::health_response::Health;
use crate::proto::{
    self, Acknowledgement, Empty, HashRequest, HashResponse, HealthResponse, KeyValue,
    StatusResponse, signed,
};
use crate::wire::connection::Caller;

pub(crate) async fn status(caller: Caller, _: Empty) -> Result<StatusResponse> {
    let member = &caller.member;
    let status = member.status().await?;
    let mut errors = Vec::new();
    if status.raft.leader.is_none() {
        errors.push("etcdserver: no leader".to_owned());
    }
    if status.is_disk_full {
        errors.push("mini-etcd: the disk is full".to_owned());
    }
    if member.facts().has_alarm {
        for alarm in member.read(Consistency::Serializable, alarms::all).await? {
            errors.push(format!("memberID:{} alarm:NOSPACE ", alarm.member));
        }
    }
    // The size is the one that the quota limits. Clients expect it to be above 0.
    let db_size = signed(member.facts().bytes.max(1).next_multiple_of(4096));
    Ok(StatusResponse {
        header: member.present_header(),
        version: ETCD_VERSION.to_owned(),
        db_size,
        leader: status.raft.leader.map_or(0, |leader| leader.0),
        raft_index: status.raft.commit_index.0,
        raft_term: status.raft.term.0,
        raft_applied_index: status.applied.0,
        errors,
        db_size_in_use: db_size,
        is_learner: members::is_learner(&status, member.id),
    })
}

/// Has nothing to do: the store is in memory, and each snapshot replaces the old files.
pub(crate) async fn defragment(_: Caller, _: Empty) -> Result<Empty> {
    Ok(Empty {})
}

pub(crate) async fn hash(caller: Caller, _: Empty) -> Result<HashResponse> {
    let response = hash_at(caller, HashRequest { revision: 0 }).await?;
    Ok(HashResponse { compact_revision: 0, ..response })
}

/// Hashes all entries of one revision in the copy of this member.
pub(crate) async fn hash_at(caller: Caller, request: HashRequest) -> Result<HashResponse> {
    let member = Arc::clone(&caller.member);
    let hash = move |store: &Store| {
        let at = proto::revision(request.revision).unwrap_or_else(|| store.revision());
        let mut hasher = crc32fast::Hasher::new();
        for entry in store.entries(&Keys::all(), at).map_err(status_of)? {
            hasher.update(&KeyValue::from(entry).encode_length_delimited_to_vec());
        }
        Ok(HashResponse {
            header: member.header(store.revision()),
            hash: hasher.finalize().max(1),
            compact_revision: store.trimmed().map_or(-1, |revision| signed(revision.0)),
        })
    };
    caller.member.scan(Consistency::Serializable, hash).await
}

/// An answer without further fields says that authentication is off.
pub(crate) async fn auth_status(caller: Caller, _: Empty) -> Result<Acknowledgement> {
    Ok(Acknowledgement { header: caller.member.present_header() })
}

pub(crate) async fn authenticate(_: Caller, _: Empty) -> Result<Empty> {
    Err(AUTH_NOT_ENABLED.into())
}

/// The standard health check of gRPC.
pub(crate) async fn health(caller: Caller, _: Empty) -> Result<HealthResponse> {
    caller.member.status().await?;
    Ok(HealthResponse { status: Health::Serving.into() })
}
