//! The stored bytes of messages and records, and the owners that records name.

use bytes::{Bytes, BytesMut};
use quorate_consensus::paxos::{Config, ConfigError, Message, Record, Register};
use quorate_consensus::{Instant, Majority, NodeId, Protocol as _};
use quorate_core::{DecodeError, Output, Wire};

/// Returns the bytes of hexadecimal `text`, which may have spaces.
fn bytes(text: &str) -> Bytes {
    let digits = text.replace(' ', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("the text is hexadecimal");
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn check<T: Wire + ToString>(stored: &Bytes, text: &str) {
    let mut input = stored.clone();
    let value = T::decode(&mut input).expect(text);
    assert_eq!((value.to_string().as_str(), input.len()), (text, 0));
    let mut encoded = BytesMut::new();
    value.encode(&mut encoded);
    assert_eq!(encoded, stored, "{text}");
    for length in 0..stored.len() {
        let cut = T::decode(&mut stored.slice(..length)).err();
        assert!(matches!(cut, Some(DecodeError::Truncated { .. })), "{text}, {length}: {cut:?}");
    }
}

#[test]
fn messages_have_their_stored_bytes() {
    let rows = [
        ("01 01 0000", NEW, "Meet Empty promised=0.n0 accepted=0.n0"),
        ("01 01 0100", NEW, "Meet Founding promised=0.n0 accepted=0.n0"),
        ("01 02 0300", WHOLE, "Met Adopted promised=258.n3 accepted=7.n2 v5=\"n2\" batches=[4, 7]"),
        ("01 03 0400", BALLOTS, "Read promised=258.n3 accepted=7.n2"),
        ("01 04 0400", BALLOTS, "Report promised=258.n3 accepted=7.n2"),
        ("01 05 0400", BALLOTS, "Prepare promised=258.n3 accepted=7.n2"),
        ("01 06 0400", BALLOTS, "Promise promised=258.n3 accepted=7.n2"),
        ("01 06 0400", WHOLE, "Promise promised=258.n3 accepted=7.n2 v5=\"n2\" batches=[4, 7]"),
        ("01 07 0400", WHOLE, "Accept promised=258.n3 accepted=7.n2 v5=\"n2\" batches=[4, 7]"),
        ("01 08 0400", BALLOTS, "Accepted promised=258.n3 accepted=7.n2"),
        ("01 09 0400", BALLOTS, "Refused promised=258.n3 accepted=7.n2"),
    ];
    for (header, acceptor, text) in rows {
        let mut stored = bytes(&format!("{header} {acceptor} 0102000000000000"));
        check::<Message>(&stored, text);
        let message = Message::decode(&mut stored).unwrap();
        assert!(format!("{message:?}").contains("number: 513,"), "{message:?}");
    }
}

#[test]
fn records_have_their_stored_bytes() {
    let rows = [
        ("01 00 0100", NEW, "Founding promised=0.n0 accepted=0.n0"),
        ("01 00 0200", NEW, "Founded promised=0.n0 accepted=0.n0"),
        ("01 00 0300", WHOLE, "Adopted promised=258.n3 accepted=7.n2 v5=\"n2\" batches=[4, 7]"),
        ("01 00 0400", BALLOTS, "promised=258.n3 accepted=7.n2"),
        ("01 00 0400", WHOLE, "promised=258.n3 accepted=7.n2 v5=\"n2\" batches=[4, 7]"),
    ];
    for (header, acceptor, text) in rows {
        check::<Record>(&bytes(&format!("{header} {acceptor}")), text);
    }
}

#[test]
fn records_are_claimed_by_their_first_start_and_refused_to_others() {
    let start = |id, voters: [u64; 2], record: &Record| {
        let voters = Majority::new(voters.map(NodeId)).expect("there are voters");
        Register::new(Config::new(NodeId(id)), voters, [record.clone()], 7, Instant::default())
    };
    let released = Record::decode(&mut bytes(&format!("01 00 0400 {WHOLE}"))).unwrap();
    let Some(Output::Persist { record, .. }) = start(2, [2, 3], &released).unwrap().poll_output()
    else {
        panic!("the node writes its record again");
    };
    let mut stored = bytes(&format!("02 00 0400 {WHOLE} 0200000000000000 a68199f255db54b5"));
    check::<Record>(&stored, &released.to_string());
    assert_eq!(Record::decode(&mut stored).as_ref(), Ok(&record));

    assert!(start(2, [2, 3], &record).unwrap().poll_output().is_none());
    let other_node = ConfigError::OtherNode { id: NodeId(3), owner: NodeId(2) };
    assert_eq!(start(3, [2, 3], &record).err(), Some(other_node));
    assert_eq!(start(2, [2, 4], &record).err(), Some(ConfigError::OtherVoters));
}

/// Otherwise it would take a late answer to its former run for the present state of a voter.
#[test]
fn a_node_without_records_asks_another_question_although_its_seed_is_the_same() {
    let first_question = |nanos| {
        let voters = Majority::new([1, 2].map(NodeId)).expect("there are voters");
        let now = Instant::from_nanos(nanos);
        let mut register = Register::new(Config::new(NodeId(1)), voters, [], 7, now).unwrap();
        match register.poll_output() {
            Some(Output::Send { message, .. }) => message,
            other => panic!("the node asks the other voter, found {other:?}"),
        }
    };
    assert_eq!(first_question(300), first_question(300));
    assert_ne!(first_question(300), first_question(301));
}

#[test]
fn unknown_versions_kinds_flags_and_counts_are_rejected() {
    let unknown = |field, found| DecodeError::UnknownKind { field, found };
    let out_of_range = |field, found| DecodeError::OutOfRange { field, found };
    let ballots = BALLOTS.strip_suffix("00").unwrap();
    let huge = format!("{ballots} 01 0000000000000000 0000000000000000 ffffffff0f");
    let rows = [
        ("02 03 0400", BALLOTS, unknown("version", 2)),
        ("01 00 0400", BALLOTS, unknown("kind", 0)),
        ("01 0a 0400", BALLOTS, unknown("kind", 10)),
        ("01 03 0500", BALLOTS, out_of_range("flags", 5)),
        ("01 03 0401", BALLOTS, out_of_range("flags", 260)),
        ("01 07 0400", &format!("{ballots} 11"), out_of_range("voters", 17)),
        ("01 07 0400", &huge, DecodeError::Truncated { needed: 0xffff_ffff, found: 8 }),
    ];
    for (header, acceptor, error) in rows {
        let mut input = bytes(&format!("{header} {acceptor} 0000000000000000"));
        assert_eq!(Message::decode(&mut input), Err(error));
    }
    let mut message = bytes(&format!("01 07 0400 {WHOLE} 0000000000000000"));
    assert_eq!(Record::decode(&mut message), Err(unknown("kind", 7)));
}

const NEW: &str = "0000000000000000 0000000000000000 0000000000000000 0000000000000000 00";
const BALLOTS: &str = "0201000000000000 0300000000000000 0700000000000000 0200000000000000 00";
const WHOLE: &str = "0201000000000000 0300000000000000 0700000000000000 0200000000000000 02 \
                     0400000000000000 0700000000000000 0500000000000000 02 6e32";
