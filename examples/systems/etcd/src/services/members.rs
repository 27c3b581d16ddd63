//! The members of the cluster, and its leader.
//!
//! Roles and peer addresses are those of the `Node`. Once a member has caught up, it writes its
//! name and its client URL into the note `member/<id>`, as the message `Member`.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate::coordination::{Command, Revision, Store};
use quorate::{NodeId, Status, StopError, WriteError};
use tokio::time::{sleep, timeout};

use crate::arguments::{Url, id_for};
use crate::errors::{
    BAD_TRANSFEREE, INVALID_URLS, LEARNER_BEHIND, MEMBER_NOT_FOUND, NO_LEADER, NOT_A_LEARNER,
    NOT_LEADER, PEER_EXISTS, Result, TIMED_OUT, TOO_LARGE, TOO_MANY_LEARNERS, status_of,
    unsupported,
};
use crate::member::{Consistency, Member, REQUEST_TIMEOUT};
use crate::proto::{
    self, Empty, MemberAddRequest, MemberAddResponse, MemberId, MemberListRequest,
    MemberUpdateRequest, MembersResponse, MoveLeaderRequest,
};
use crate::wire::connection::Caller;

pub(crate) async fn list(caller: Caller, request: MemberListRequest) -> Result<MembersResponse> {
    if request.linearizable {
        caller.member.wait_until_registered().await?;
        caller.member.read(Consistency::Linearizable, |_| ()).await?;
    }
    let listed = listed(&caller.member).await?;
    // An empty member knows no cluster yet. Clients would replace their endpoints by none.
    if listed.members.is_empty() { Err(NO_LEADER.into()) } else { Ok(listed) }
}

pub(crate) async fn add(caller: Caller, request: MemberAddRequest) -> Result<MemberAddResponse> {
    let member = &caller.member;
    let status = fresh_status(member).await?;
    let address = &peer_address(member, &request.peer_ur_ls)?;

    // The new member derives the same id from its flags. If a removed member had this address, the
    // node treats the new one like that member after the loss of its disk.
    let mut id = id_for(address);
    if status.membership.contains(id) {
        // The member with this id may have moved. The new one then needs `--id`.
        id = NodeId(RandomState::new().hash_one(()) | 1 << 60);
    }
    check_free(address, id, &status)?;
    if status.membership.learners.len() >= LEARNERS_MAX {
        return Err(TOO_MANY_LEARNERS.into());
    }
    set_role(member, id, address, request.is_learner).await?;
    let MembersResponse { header, members } = listed_after_change(member).await?;
    let added = members.iter().find(|it| it.id == id.0).cloned();
    Ok(MemberAddResponse { header, member: added, members })
}

pub(crate) async fn remove(caller: Caller, request: MemberId) -> Result<MembersResponse> {
    let member = &caller.member;
    let id = NodeId(request.id);
    status_with(member, id).await?;
    // A member that removes itself cannot read the list afterwards.
    let mut response = listed(member).await?;
    response.members.retain(|it| it.id != id.0);
    let removal = async {
        match member.node().remove(id).await {
            Err(WriteError::Unknown) if id == member.id => match member.node().stopped().await {
                Err(StopError::Removed) => Ok(()),
                _ => Err(WriteError::Unknown),
            },
            result => result,
        }
    };
    timeout(REQUEST_TIMEOUT, removal).await.map_err(|_| TIMED_OUT)?.map_err(status_of)?;
    // A note that stays does no harm, so the answer does not wait for an election.
    let node = member.node().clone();
    tokio::spawn(async move { node.write(forget(id)).await });
    Ok(response)
}

pub(crate) async fn update(
    caller: Caller,
    request: MemberUpdateRequest,
) -> Result<MembersResponse> {
    let id = NodeId(request.id);
    let status = status_with(&caller.member, id).await?;
    let address = &peer_address(&caller.member, &request.peer_ur_ls)?;
    check_free(address, id, &status)?;
    set_role(&caller.member, id, address, is_learner(&status, id)).await?;
    listed_after_change(&caller.member).await
}

pub(crate) async fn promote(caller: Caller, request: MemberId) -> Result<MembersResponse> {
    let member = &caller.member;
    let id = NodeId(request.id);
    let status = status_with(member, id).await?;
    if !is_learner(&status, id) {
        return Err(NOT_A_LEARNER.into());
    }
    let has_note = move |store: &Store| store.note(&note_name(id)).is_some();
    let has_caught_up = member.read(Consistency::Serializable, has_note).await?;
    if !has_caught_up || status.peer_problems.iter().any(|problem| problem.node == id) {
        return Err(LEARNER_BEHIND.into());
    }
    let promotion = member.node().add(id, status.addresses.get(&id).ok_or(MEMBER_NOT_FOUND)?);
    timeout(REQUEST_TIMEOUT, promotion).await.map_err(|_| TIMED_OUT)?.map_err(status_of)?;
    listed_after_change(member).await
}

pub(crate) async fn move_leader(caller: Caller, request: MoveLeaderRequest) -> Result<Empty> {
    let member = &caller.member;
    let target = NodeId(request.target_id);
    let status = member.status().await?;
    if status.raft.leader != Some(member.id) {
        return Err(NOT_LEADER.into());
    }
    if !status.membership.is_voter(target) {
        return Err(BAD_TRANSFEREE.into());
    }
    member.admit()?;
    member.node().transfer(Some(target)).await.map_err(status_of)?;
    Ok(Empty {})
}

/// Limits the number of URLs before memory is reserved for them.
pub(crate) fn check_size(request: &Bytes) -> Result<()> {
    if request.len() > 4096 { Err(TOO_LARGE.into()) } else { Ok(()) }
}

/// Returns the name and the value of the note that describes `member`.
pub(crate) fn own_note(member: &Member) -> (String, Bytes) {
    (note_name(member.id), own_description(member).encode_to_vec().into())
}

/// Returns the command that removes the note of a member.
pub(crate) fn forget(id: NodeId) -> Command {
    Command::SetNote { name: note_name(id), value: None }
}

/// A node that will vote once it has caught up is no learner for etcd.
pub(super) fn is_learner(status: &Status, id: NodeId) -> bool {
    status.membership.learners.contains(&id) && !status.membership.promote.contains(&id)
}

async fn listed(member: &Member) -> Result<MembersResponse> {
    let status = member.status().await?;
    let store = member.read(Consistency::Serializable, Store::clone).await?;
    let mut members = Vec::new();
    for id in status.membership.nodes() {
        let note = store.note(&note_name(id)).cloned().unwrap_or_default();
        let described = if id == member.id {
            own_description(member)
        } else {
            proto::Member::decode(note).unwrap_or_default()
        };
        let has_tls = member.settings.has_peer_tls;
        let url = status.addresses.get(&id).cloned().map(|address| Url { has_tls, address });
        let peer_ur_ls = Vec::from_iter(url.map(|url| url.to_string()));
        members.push(proto::Member {
            id: id.0,
            peer_ur_ls,
            is_learner: is_learner(&status, id),
            ..described
        });
    }
    members.sort_by_key(|it| it.id);
    Ok(MembersResponse { header: member.header(Revision(0)), members })
}

/// A definite error would tell the client that its change was not made.
async fn listed_after_change(member: &Member) -> Result<MembersResponse> {
    listed(member).await.map_err(|_| TIMED_OUT.into())
}

/// Adds a member, or changes its address. Does not wait until it votes, because it may not run yet.
async fn set_role(member: &Member, id: NodeId, address: &str, as_learner: bool) -> Result<()> {
    let node = member.node();
    let change = async {
        if as_learner { node.add_reader(id, address).await } else { node.add(id, address).await }
    };
    let awaits_promotion = async {
        loop {
            sleep(Duration::from_millis(20)).await;
            let status = fresh_status(member).await?;
            let has_address = status.addresses.get(&id).is_some_and(|it| it == address);
            if has_address && status.membership.promote.contains(&id) {
                return Ok(());
            }
        }
    };
    tokio::select! {
        result = change => result.map_err(status_of),
        // An error of these reads does not tell the outcome of the change.
        Result::Ok(()) = awaits_promotion => Ok(()),
        () = sleep(REQUEST_TIMEOUT) => Err(TIMED_OUT.into()),
    }
}

/// Returns a status that includes all acknowledged changes of the members. Each change begins here,
/// so this also refuses a client that may make none.
async fn fresh_status(member: &Member) -> Result<Status> {
    if !member.settings.may_clients_change_members {
        tracing::warn!("refused to change the members for a client without a certificate");
        return Err(tonic::Status::permission_denied(NEEDS_CERTIFICATE));
    }

    member.read(Consistency::Linearizable, |_| ()).await?;
    member.status().await
}

/// Returns a fresh status, if `id` is a member.
async fn status_with(member: &Member, id: NodeId) -> Result<Status> {
    let status = fresh_status(member).await?;
    if status.membership.contains(id) { Ok(status) } else { Err(MEMBER_NOT_FOUND.into()) }
}

/// Returns the address in the peer URL of a request.
fn peer_address(member: &Member, urls: &[String]) -> Result<String> {
    let url: Url = match urls {
        [] => return Err(INVALID_URLS.into()),
        [url] => url.parse().map_err(|_| INVALID_URLS)?,
        _ => return Err(unsupported("several peer URLs for one member")),
    };
    if url.has_tls != member.settings.has_peer_tls {
        return Err(unsupported("members with and without TLS in one cluster"));
    }
    Ok(url.address)
}

/// Fails if another member than `id` has `address`.
fn check_free(address: &str, id: NodeId, status: &Status) -> Result<()> {
    let mut others = status.membership.nodes().filter(|other| *other != id);
    if others.any(|other| status.addresses.get(&other).is_some_and(|it| it == address)) {
        return Err(PEER_EXISTS.into());
    }
    Ok(())
}

fn own_description(member: &Member) -> proto::Member {
    let client_ur_ls = member.settings.client_urls.split(',').map(str::to_owned).collect();
    proto::Member { name: member.settings.name.clone(), client_ur_ls, ..proto::Member::default() }
}

fn note_name(id: NodeId) -> String {
    format!("member/{}", id.0)
}

/// The members that do not vote, including those that have not started.
const LEARNERS_MAX: usize = 16;

const NEEDS_CERTIFICATE: &str = "mini-etcd: with --tls-dir, a change of the members needs a \
                                 certificate: use the tool `quorate`, or set --trusted-ca-file \
                                 and serve clients only over https";
