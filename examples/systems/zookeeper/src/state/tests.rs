//! The stored forms, and the rules that no client can reach.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use quorate::{StateMachine as _, assert_deterministic};

use super::{Claim, Command, ConnectionId, Effects, Holder, Job, State, Task};
use crate::acl::Identities;
use crate::client::{create, delete, set};
use crate::path::Path;
use crate::wire::Request;

/// Commands of each kind, which leave each kind of node.
fn story() -> Vec<Command> {
    let holder = Holder { session: 7, connection: ConnectionId(9) };
    let password = Bytes::from_static(&[1; 16]);
    let claim = Claim {
        is_new: true,
        password,
        timeout: Duration::from_secs(4),
        last_zxid: 0,
        replaces: None,
    };
    let long = "x".repeat(600);
    let writes = [
        create("/long", &long, 0),
        create("/ephemeral-", "e", 3),
        create("/container", "", 4),
        create("/container/child", "", 0),
        delete("/container/child"),
        set("/container", "changed"),
    ];
    let mut frames = Vec::new();
    for write in writes {
        Request::Write(write).put(1, &mut frames);
    }
    let mut identities = Identities::new([127, 0, 0, 1].into());
    identities.authenticate(b"digest", b"user:password").unwrap();
    let tasks = [Task::Connect(claim), Task::Write { identities, frames: frames.into() }];
    vec![
        Command::DeleteEmptyContainers,
        Command::Work {
            time: 1_800_000_000_000,
            jobs: tasks.map(|task| Job { holder, task }).into(),
        },
        Command::Renew { sent_at: 5, holders: vec![holder] },
        Command::Expire(Vec::new()),
    ]
}

fn state_after(commands: Vec<Command>) -> State {
    let mut state = State::default();
    for command in commands {
        state.apply(command);
    }
    state
}

#[test]
fn version_1_of_the_commands_and_of_the_state_is_read() {
    let commands: Vec<Command> = rmp_serde::from_slice(COMMANDS).unwrap();
    assert_eq!(commands, story());
    assert_eq!(rmp_serde::from_slice::<State>(STATE).unwrap(), state_after(commands));
}

#[test]
fn version_1_of_the_commands_and_of_the_state_is_written() {
    assert_eq!(rmp_serde::to_vec_named(&story()).unwrap(), COMMANDS);
    assert_eq!(rmp_serde::to_vec_named(&state_after(story())).unwrap(), STATE);
}

/// Snapshots have the last answers.
#[test]
fn an_answer_keeps_its_names() {
    let stored = b"\x83\xa4zxid\x07\xa6packed\xc4\x01p\xa4acls\x91\xc4\x01a";
    let effects: Effects = rmp_serde::from_slice(stored).unwrap();
    assert_eq!(rmp_serde::to_vec_named(&effects).unwrap(), stored);
}

#[test]
fn the_state_is_deterministic() {
    assert_deterministic::<State>(story());
}

#[test]
fn a_recovery_ends_all_sessions_and_skips_the_lost_zxids() {
    let mut state = state_after(story());
    state.after_restore(UNIX_EPOCH + Duration::from_secs(1_800_000_000));
    assert_eq!((state.sessions.len(), state.tree.count_ephemerals()), (0, 0));
    assert!(state.tree.zxid() > 1_800_000_000_000_000);
    assert!(state.tree.get(Path::stored(b"/long")).is_ok());
}

const COMMANDS: &[u8] = include_bytes!("../../tests/vectors/commands-1.msgpack");
const STATE: &[u8] = include_bytes!("../../tests/vectors/state-1.msgpack");
