//! The alarm `NOSPACE`. While it is raised, the cluster refuses puts and new leases.
//!
//! An alarm is the note `nospace/<member>`. Its value is the size of the store at that time, as a
//! big-endian `u64`, or 0 if a client has raised it. A compaction of a smaller store clears it.
//! A member with a full disk cannot store a note, so it reports its alarm while the disk is full.

use bytes::Buf as _;
use quorate::coordination::{Command, Store};

use crate::errors::{NO_SPACE, Result, unsupported};
use crate::member::{Consistency, Member};
use crate::proto::alarm_member::Kind;
use crate::proto::alarm_request::Action;
use crate::proto::{AlarmMember, AlarmRequest, AlarmResponse};
use crate::wire::connection::Caller;

pub(super) struct Alarm {
    pub(super) member: u64,
    store_bytes: u64,
}

pub(crate) async fn alarm(caller: Caller, request: AlarmRequest) -> Result<AlarmResponse> {
    let member = &caller.member;
    let has_full_disk = member.has_full_disk().await;
    // With a full disk, the member falls behind, and a linearizable read would time out.
    let consistency =
        if has_full_disk { Consistency::Serializable } else { Consistency::Linearizable };
    let raised = member.read(consistency, all).await?;
    let mut raised: Vec<u64> = raised.iter().map(|alarm| alarm.member).collect();
    if has_full_disk && !raised.contains(&member.id.0) {
        raised.push(member.id.0);
    }

    let id = request.member_id;
    let concerned = match (request.action(), request.alarm()) {
        (Action::Get, Kind::None | Kind::Nospace) => raised,
        (Action::Activate, Kind::Corrupt) => return Err(unsupported("the alarm CORRUPT")),
        // The names of the members need notes too.
        (Action::Activate, _) if raised.len() >= ALARMS_MAX => {
            return Err(unsupported(&format!("more than {ALARMS_MAX} alarms")));
        }
        (Action::Activate, Kind::Nospace) => {
            member.write(note(id, Some(0))).await?;
            vec![id]
        }
        (Action::Deactivate, Kind::Nospace) if raised.contains(&id) => {
            member.write(note(id, None)).await?;
            vec![id]
        }
        _ => Vec::new(),
    };
    let alarm = |member_id| AlarmMember { member_id, alarm: Kind::Nospace.into() };
    Ok(AlarmResponse {
        header: member.present_header(),
        alarms: concerned.into_iter().map(alarm).collect(),
    })
}

pub(crate) fn is_raised(store: &Store) -> bool {
    store.notes(PREFIX).next().is_some()
}

/// Raises the alarm of `member`. After a failure, the next refused write tries again.
pub(crate) async fn raise(member: &Member) {
    _ = member.node().write(note(member.id.0, Some(member.facts().bytes))).await;
}

/// Refuses a request that needs space.
pub(super) async fn check(member: &Member) -> Result<()> {
    // Another member may just have cleared the alarm, so a refusal needs a fresh read.
    if member.facts().has_alarm
        && Box::pin(member.read(Consistency::Linearizable, is_raised)).await?
    {
        return Err(NO_SPACE.into());
    }
    Ok(())
}

/// Clears the alarms since which the store has shrunk.
pub(super) async fn clear_if_relieved(member: &Member) -> Result<()> {
    if !member.facts().has_alarm {
        return Ok(());
    }
    for alarm in member.read(Consistency::Serializable, all).await? {
        if member.facts().bytes < alarm.store_bytes {
            member.write(note(alarm.member, None)).await?;
        }
    }
    Ok(())
}

pub(super) fn all(store: &Store) -> Vec<Alarm> {
    let alarms = store.notes(PREFIX).filter_map(|(member, value)| {
        Some(Alarm { member: member.parse().ok()?, store_bytes: value.clone().try_get_u64().ok()? })
    });
    alarms.collect()
}

fn note(member: u64, store_bytes: Option<u64>) -> Command {
    let value = store_bytes.map(|bytes| bytes.to_be_bytes().to_vec().into());
    Command::SetNote { name: format!("{PREFIX}{member}"), value }
}

const PREFIX: &str = "nospace/";

const ALARMS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use quorate::StateMachine as _;

    use super::*;

    #[test]
    fn the_notes_in_the_store_keep_their_names_and_bytes() {
        let value = Some(b"\0\0\0\0\0\0\x01\x02"[..].into());
        let stored = Command::SetNote { name: "nospace/7".to_owned(), value };
        assert_eq!(note(7, Some(258)), stored);
        let mut store = Store::default();
        store.apply(stored).unwrap();
        let [Alarm { member: 7, store_bytes: 258 }] = all(&store)[..] else { panic!("no alarm") };

        // The value of this note is a `Member` of etcd's protocol.
        let removal = Command::SetNote { name: "member/7".to_owned(), value: None };
        assert_eq!(crate::services::members::forget(quorate::NodeId(7)), removal);
    }
}
