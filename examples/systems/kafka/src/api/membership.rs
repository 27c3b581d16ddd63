//! `FindCoordinator`, `JoinGroup`, `SyncGroup`, Heartbeat and `LeaveGroup`.
//!
//! Bytes that a group keeps are copied, because a slice would keep its whole frame in memory.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::{NO_BROKER, broker_id, text};
use crate::broker::{Broker, random};
use crate::catalog::{Caller, Member, Protocol};
use crate::clock::millis;
use crate::coordinator::{Join, Joined, NAME_BYTES_MAX, call};
use crate::errors::{Error, Result, code_of};
use crate::wire::Request;

pub(super) async fn find(
    broker: &Broker,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let refuse = |error: Error, message: &'static str| {
        FindCoordinatorResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(message.into()))
            .with_node_id(NO_BROKER)
            .with_port(-1)
    };
    if !matches!(request.key_type, 0 | 1) {
        return refuse(Error::InvalidRequest, "only groups and transactions have a coordinator");
    }
    let topology = broker.topology();
    match broker.node.summary().leader.and_then(|id| topology.brokers.get_key_value(&id)) {
        Some((id, addresses)) => FindCoordinatorResponse::default()
            .with_error_message(None)
            .with_node_id(broker_id(*id))
            .with_host(text(&addresses.clients.host))
            .with_port(addresses.clients.port.into()),
        None => refuse(Error::CoordinatorNotAvailable, "the cluster has no controller"),
    }
}

pub(super) async fn join(
    broker: &Arc<Broker>,
    request: JoinGroupRequest,
    header: &Request,
    client_host: IpAddr,
) -> JoinGroupResponse {
    let client_id: String =
        String::from_utf8_lossy(&header.client_id).chars().take(CLIENT_ID_CHARS_MAX).collect();
    let is_new = request.member_id.is_empty();
    let id = if is_new {
        format!("{client_id}-{:016x}", random())
    } else {
        request.member_id.to_string()
    };
    let joining = async {
        let member = member_of(&request, client_id, client_host)?;
        let bytes = u32::try_from(member.subscription_bytes()).unwrap_or(u32::MAX);
        let room = Arc::clone(&broker.coordinator.joining_bytes).try_acquire_many_owned(bytes);
        let join = Join {
            id: id.clone(),
            is_new,
            can_repeat: header.version >= 4,
            protocol_type: request.protocol_type.to_string(),
            member,
            room: room.map_err(|_| Error::CoordinatorLoadInProgress)?,
        };
        call(broker, &request.group_id, |group, now, reply| group.join(now, join, reply)).await
    };
    let outcome = joining.await;
    let refused = JoinGroupResponse::default().with_error_code(code_of(&outcome));
    match outcome {
        Ok(joined) => response_of(joined).with_member_id(id.into()),
        Err(Error::MemberIdRequired) => refused.with_member_id(id.into()),
        Err(_) => refused.with_member_id(request.member_id),
    }
}

pub(super) async fn sync(broker: &Arc<Broker>, request: SyncGroupRequest) -> SyncGroupResponse {
    let sizes = request.assignments.iter().map(|it| it.member_id.len() + it.assignment.len());
    if sizes.sum::<usize>() > ASSIGNMENT_BYTES_MAX {
        return SyncGroupResponse::default().with_error_code(Error::GroupMaxSizeReached.code());
    }
    let caller = caller(&request.member_id, request.group_instance_id, request.generation_id);
    let mut assignments = BTreeMap::new();
    for given in request.assignments {
        assignments.insert(given.member_id.to_string(), Bytes::copy_from_slice(&given.assignment));
    }
    let syncing = call(broker, &request.group_id, |group, now, reply| {
        group.sync(now, caller, assignments, reply);
    });
    let outcome = syncing.await;
    SyncGroupResponse::default()
        .with_error_code(code_of(&outcome))
        .with_assignment(outcome.unwrap_or_default())
}

pub(super) async fn heartbeat(
    broker: &Arc<Broker>,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let caller = caller(&request.member_id, request.group_instance_id, request.generation_id);
    let calling = call(broker, &request.group_id, move |group, now, reply| {
        let outcome = group.heartbeat(now, &caller);
        group.reply(reply, outcome);
    });
    HeartbeatResponse::default().with_error_code(code_of(&calling.await))
}

pub(super) async fn leave(broker: &Arc<Broker>, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let id = request.member_id.to_string();
    let leaving = call(broker, &request.group_id, move |group, now, reply| {
        let outcome = group.leave(now, &id);
        group.reply(reply, outcome);
    });
    LeaveGroupResponse::default().with_error_code(code_of(&leaving.await))
}

pub(super) fn caller(member: &str, instance: Option<StrBytes>, generation: i32) -> Caller {
    Caller { member: member.to_owned(), instance: instance.map(|it| it.to_string()), generation }
}

fn member_of(request: &JoinGroupRequest, client_id: String, client_host: IpAddr) -> Result<Member> {
    if !SESSION_MILLIS.contains(&request.session_timeout_ms) {
        return Err(Error::InvalidSessionTimeout);
    }
    let mut names = request.protocols.iter().map(|it| &it.name).chain([&request.protocol_type]);
    let has_bad_name = names.any(|name| name.len() > NAME_BYTES_MAX);
    if has_bad_name || request.protocol_type.is_empty() || request.protocols.len() > PROTOCOLS_MAX {
        return Err(Error::InconsistentGroupProtocol);
    }
    let instance = request.group_instance_id.as_deref().filter(|name| !name.is_empty());
    if instance.is_some_and(|name| name.len() > NAME_BYTES_MAX) {
        return Err(Error::InvalidRequest);
    }
    let rebalance_millis = match request.rebalance_timeout_ms {
        // Version 0 has no such field.
        ..=0 => request.session_timeout_ms,
        given => given,
    };
    let protocols = request.protocols.iter().map(|it| Protocol {
        name: it.name.to_string(),
        metadata: Bytes::copy_from_slice(&it.metadata),
    });
    Ok(Member {
        instance: instance.map(str::to_owned),
        client_id,
        client_host: format!("/{client_host}"),
        session_timeout: millis(request.session_timeout_ms),
        rebalance_timeout: millis(rebalance_millis),
        protocols: protocols.collect(),
        assignment: Bytes::new(),
    })
}

fn response_of(joined: Joined) -> JoinGroupResponse {
    let members = joined.members.into_iter().map(|(id, member)| {
        JoinGroupResponseMember::default()
            .with_member_id(id.into())
            .with_metadata(member.metadata(&joined.protocol).cloned().unwrap_or_default())
            .with_group_instance_id(member.instance.map(Into::into))
    });
    JoinGroupResponse::default()
        .with_members(members.collect())
        .with_generation_id(joined.generation)
        .with_protocol_name(Some(joined.protocol.into()))
        .with_leader(joined.leader.into())
}

const SESSION_MILLIS: RangeInclusive<i32> = 100..=30 * 60_000;
const ASSIGNMENT_BYTES_MAX: usize = 1 << 20;
const PROTOCOLS_MAX: usize = 16;
const CLIENT_ID_CHARS_MAX: usize = 100;
