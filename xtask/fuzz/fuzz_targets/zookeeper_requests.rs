//! The frames that mini-zookeeper reads from clients. A request must survive a second round. The
//! writes are applied too, which reads the records, lists and effects that they leave.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the server uses some items of its modules")]

#[path = "../../../examples/systems/zookeeper/src"]
mod mini_zookeeper {
    pub(crate) mod acl;
    pub(crate) mod path;
    pub(crate) mod state;
    pub(crate) mod tree;
    pub(crate) mod wire;
}

use std::time::Duration;

use acl::Identities;
use libfuzzer_sys::fuzz_target;
use mini_zookeeper::*;
use path::Path;
use quorate::StateMachine as _;
use quorate_fuzz::with_memory_limit;
use state::{Claim, Command, ConnectionId, Effect, Holder, Job, State, Task};
use tree::Tree;
use wire::{Connect, Request, next_frame};

fuzz_target!(|input: &[u8]| {
    _ = Connect::decode(input);
    let mut state = State::default();
    let password = vec![0; 16].into();
    let timeout = Duration::from_secs(4);
    let claim = Claim { is_new: true, password, timeout, last_zxid: 0, replaces: None };
    apply(&mut state, Task::Connect(claim));

    let mut identities = Identities::new([127, 0, 0, 1].into());
    let mut rest = input;
    while let Ok(Some(frame)) = next_frame(rest) {
        rest = &rest[4 + frame.len()..];
        with_memory_limit(frame.len(), 32, || drop(Request::decode(frame)));
        let Ok((xid, request)) = Request::decode(frame) else { continue };
        let mut frames = Vec::new();
        request.put(xid, &mut frames);
        assert_eq!(Request::decode(&frames[4..]), Ok((xid, request.clone())));
        if let Request::Auth { scheme, secret } = request {
            _ = identities.authenticate(scheme, secret);
        }
        apply(&mut state, Task::Write { identities: identities.clone(), frames: frames.into() });
    }
    state.apply(Command::DeleteEmptyContainers);
    assert_eq!(count_nodes(&state.tree, Path::ROOT), state.tree.count_nodes());
});

fn apply(state: &mut State, task: Task) {
    let holder = Holder { session: 1, connection: ConnectionId(1) };
    let effects = state.apply(Command::Work { time: 1, jobs: vec![Job { holder, task }] });
    for effect in effects.iter() {
        if let Effect::Changed { path, .. } = effect {
            assert!(Path::new(path).is_ok());
        }
    }
}

/// Returns the size of a subtree, and checks the counters of its nodes.
fn count_nodes(tree: &Tree, path: Path<'_>) -> usize {
    let node = tree.get(path).unwrap();
    let mut names = Vec::new();
    tree.visit_children(path, |name| names.push(name.to_vec()));
    assert_eq!(names.len(), usize::try_from(node.children).unwrap());
    let count = |name| {
        let child = [path.grandchildren_prefix(), name].concat();
        count_nodes(tree, Path::new(&child).unwrap())
    };
    let descendants = names.into_iter().map(count).sum();
    assert_eq!(tree.count_descendants(path), descendants);
    1 + descendants
}
