//! Compares the keys of a store and the stream of a copy with stored bytes.

use std::path::Path;

use quorate::internal::{CopyMessage, NodeConfig, Piece, PieceRequest};
use quorate::{NodeId, StateMachine};
use quorate_consensus::{LogId, Term};
use quorate_redb::Redb;
use serde::{Deserialize, Serialize};

use super::*;
use crate::descriptor::Descriptor;
use crate::layout::Layout;

#[test]
fn keys_keep_their_format() {
    let cases: [(Vec<u8>, &[u8]); 6] = [
        (keys::meta(258), &[1, 0, 0, 1, 2]),
        (keys::table(258), &[2, 0, 0, 1, 2]),
        (keys::in_space(258, b"row"), b"\x03\0\0\x01\x02row"),
        (keys::scope(258, b"a\0b"), b"\x03\0\0\x01\x02a\0\xffb\0\x01"),
        (keys::after(258, b"a").to_vec(), b"\x03\0\0\x01\x02a\0\x02"),
        (keys::garbage(b"first"), b"\x04first"),
    ];
    for (key, stored) in cases {
        assert_eq!(key, stored);
    }
    assert_eq!(keys::owner(b"\x03\0\0\x01\x02a\0\xffb\0\x01data"), "a\0b");
}

#[test]
fn the_keys_of_extensions_and_recoveries_keep_their_format() {
    assert_eq!(keys::extension(258), [6, 0, 0, 1, 2]);
    assert_eq!(keys::RECOVERY, [30]);
}

#[test]
fn a_pin_keeps_its_key_and_its_value() {
    let directory = tempfile::tempdir().unwrap();
    let mut state = open(directory.path(), &[(&[0], IDENTITY)]).unwrap();
    let meta = ReplicaMeta { space: 258, time: 100, ..ReplicaMeta::default() };
    pins::set(&mut state.store, &meta, 5, 6, 7);

    let key = b"\x03\0\0\x01\x02\0\x01\xfe\0\0\0\0\0\0\0\x05";
    assert_eq!(state.store.data.get(key).unwrap(), [6, 107][..]);
    assert!(pins::check(&mut state.store, &meta, 6).is_ok());
    assert!(pins::check(&mut state.store, &meta, 7).is_err());
}

#[test]
fn the_identity_and_the_last_space_keep_their_keys_and_values() {
    let directory = tempfile::tempdir().unwrap();
    let mut state = open(directory.path(), &[(&[0], IDENTITY), (&[5], &[7])]).unwrap();
    assert_eq!(state.new_space(), 8);
    assert_eq!(state.store.data.get([5]).unwrap(), [8][..]);

    let identity = state.identity.clone().unwrap();
    state.store.data.delete([0]);
    state.adopt(identity);
    assert_eq!(state.store.data.get([0]).unwrap(), [&[2], &IDENTITY[1..]].concat());
}

#[test]
fn a_store_of_another_version_or_with_an_unreadable_last_space_is_refused() {
    let refusal = |pairs| match open(tempfile::tempdir().unwrap().path(), pairs).err() {
        Some(StopError::Store(error)) => error,
        other => panic!("{other:?}"),
    };
    let error = refusal(&[(&[0], &[3])]);
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    assert_eq!(error.to_string(), "the store has version 3");
    assert_eq!(refusal(&[(&[0], IDENTITY), (&[5], &[7, 0])]).kind(), io::ErrorKind::InvalidData);
}

#[test]
fn a_replica_is_exported_as_the_stored_copy() {
    let directory = tempfile::tempdir().unwrap();
    let mut state = open(directory.path(), &[(b"\x03\0\0\0\x06k\0\x01d", b"v")]).unwrap();
    state.create(copied_meta());
    let request = PieceRequest { copy: 7, offset: 0, max_bytes: 1024 };
    let reports = state.perform(vec![Work::Export { number: 8, to: state.id_of(9), request }]);
    let Report::Exported { message, .. } = &reports.unwrap()[0] else { panic!("no export") };
    assert_eq!(*message, CopyMessage::Piece(piece(2)));
}

#[test]
fn the_stored_copy_is_imported_and_one_of_another_version_stops_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let mut state = open(directory.path(), &[]).unwrap();
    state.create(ReplicaMeta {
        number: 8,
        descriptor: copied_meta().descriptor,
        ..ReplicaMeta::default()
    });
    state.perform(vec![Work::Import { number: 8, piece: piece(2) }]).unwrap();
    let copied_until = copied_meta().next_write();
    assert_eq!(state.metas[&8], ReplicaMeta { space: 1, copied_until, ..copied_meta() });
    assert_eq!(state.store.data.get(b"\x03\0\0\0\x01k\0\x01d").unwrap(), "v");

    let error = state.perform(vec![Work::Import { number: 8, piece: piece(3) }]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot read entry 20: in range 2: a snapshot has version 3; upgrade this binary"
    );
}

#[test]
fn a_copy_does_not_pass_on_that_its_source_has_not_answered_a_write() {
    use crate::halt::{Cause, Consent, Halt};

    let directory = tempfile::tempdir().unwrap();
    let mut state = open(directory.path(), &[]).unwrap();
    let plain = Halt::new(copied_meta().next_write(), b"k", Cause::UnreadableState, "");
    let halt = Halt { is_unanswered: true, consent: Some(Consent::Automatic), ..plain.clone() };
    state.create(ReplicaMeta { halt: Some(halt), ..copied_meta() });
    state.create(ReplicaMeta { number: 9, ..ReplicaMeta::default() });

    let request = PieceRequest { copy: 7, offset: 0, max_bytes: 1024 };
    let reports = state.perform(vec![Work::Export { number: 8, to: state.id_of(9), request }]);
    let Report::Exported { message: CopyMessage::Piece(piece), .. } = reports.unwrap().remove(0)
    else {
        panic!("no export")
    };
    state.perform(vec![Work::Import { number: 9, piece }]).unwrap();
    assert_eq!(state.metas[&9].halt, Some(plain));
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Blank;

impl StateMachine for Blank {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): ()) {}
}

fn open(directory: &Path, pairs: &[(&[u8], &[u8])]) -> Result<State<Blank>, StopError> {
    let config = NodeConfig::new(NodeId(1), directory, [(NodeId(1), "host-1")]);
    let mut store =
        Buffered::open(Redb::new(), directory, quorate::internal::Commits::Deferred).unwrap();
    for (key, value) in pairs {
        store.data.put(key, value);
    }
    State::open(Setup::new(config, Layout::ordered(), 0).unwrap(), store)
}

fn copied_meta() -> ReplicaMeta {
    ReplicaMeta {
        number: 8,
        descriptor: Descriptor { id: 2, epoch: 5, ..Descriptor::default() },
        applied: LogId { index: Index(20), term: Term(3) },
        space: 6,
        ..ReplicaMeta::default()
    }
}

/// Returns the whole copy of [`copied_meta`], with an empty table and one pair.
fn piece(version: u8) -> Piece {
    let meta = [8, 2, 0, 0, 5, 0, 0, 20, 3, 0, 0, 0, 6, 0, 0];
    let data = [&[25, version][..], &meta, &[0], &[0; 8], b"\x04k\0\x01d\x01v"].concat().into();
    Piece { copy: 7, offset: 0, last: Index(20), is_last: true, data }
}

/// The version, and the identity of a node that has joined the cluster 90.
const IDENTITY: &[u8] = &[1, 90, 0, 0, 3, 0, 6, 1, 0];
