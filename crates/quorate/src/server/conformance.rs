//! Golden tests that keep the private wire and file formats of a host from changing.

use quorate_core::witness::Claim;
use quorate_core::{Bytes, BytesMut, NodeId, Wire};

use super::admin::{Invitation, Request, Statuses};
use super::backup::{CaptureReply, Form};
use super::bootstrap::Survey;
use super::catalog::Catalog;
use super::changes::{Inquiry, Statement};
use super::part_file::PartFile;
use super::preamble::{Answer, Channel, Origin, Preamble, Route};
use super::record::{Record, Version};
use super::{MemberChange, Members, Risk, Role, Selection};

/// Decodes the concatenated `fields`, and checks that the value round-trips.
#[track_caller]
fn read<T: Wire>(fields: &[&[u8]]) -> T {
    let stored = Bytes::from(fields.concat());
    let value = T::decode(&mut stored.clone()).unwrap();
    let mut out = BytesMut::new();
    value.encode(&mut out);
    assert_eq!(out, stored);
    value
}

/// Concatenates `fields`, with a length prefix.
fn item(fields: &[&[u8]]) -> Vec<u8> {
    let mut out = BytesMut::new();
    fields.concat().encode(&mut out);
    out.into()
}

#[test]
fn a_preamble_keeps_its_hash() {
    let route = Route { channel: Channel::Peers, part: "poll".into() };
    let preamble = Preamble { route, origin: Origin { identity: 2, node: 3, incarnation: 2 } };
    assert_eq!(preamble.encode(), [b"QRTH\x02\x01\x04poll", TWO, THREE, TWO].concat());
    assert_eq!(preamble.hash(), 0x5ad9_18d6_e0b9_a7a7);
}

#[test]
fn a_held_part_keeps_its_line_and_its_answer() {
    let line = "1 poll node 1,2 held";
    let file = PartFile::parse(line).unwrap();
    assert!(file.is_held);
    assert_eq!(file.to_string(), line);
    assert_eq!(Answer::NotReady.encode(), *b"QRTH\x02");
}

#[test]
fn a_restored_part_keeps_its_line() {
    let text = "quorate-catalog 1\nrestored poll 7\nend\n";
    let catalog = Catalog::parse(text).unwrap();
    assert_eq!(catalog.restored["poll"], 7);
    assert_eq!(catalog.to_string(), text);
}

#[test]
fn only_optional_lines_of_a_later_version_are_dropped() {
    let with_line = |line| Catalog::parse(&format!("quorate-catalog 2\n{line}\nend\n"));
    assert_eq!(with_line("optional zone 4 west"), Some(Catalog::default()));
    assert_eq!(with_line("zone 4 west"), None);
}

#[test]
fn requests_keep_their_bytes() {
    let selection = Selection { is_forced: true, ..Selection::of(&["p"]) };
    let add = MemberChange::Add { node: NodeId(2), address: "a:1".into() };
    let remove = MemberChange::Remove { node: NodeId(2), is_forced: true };
    let invitation = Some(Invitation { identity: 3, from: NodeId(2), to: NodeId(3) });
    let record = Record::parse("record 0 2").unwrap();
    let version = Version { recoveries: 3, number: 2 };
    let inquiry =
        Inquiry { node: NodeId(2), version, parts: [].into(), drained: ["p".into()].into() };
    let all = Selection::default;
    let step = super::restore::RestoreStep::Write { copy: 2, offset: 3, data: "x".into() };
    let cases: [(&[&[u8]], Request); 20] = [
        (&[b"\x01\x01", &[0; 8]], Request::Survey { has_news: true, invitation: None }),
        (&[b"\x01\0", THREE, TWO, THREE], Request::Survey { has_news: false, invitation }),
        (&[b"\x0f\x01"], Request::Init { is_forced: true }),
        (&[b"\x12\x01"], Request::Restore { is_staged: true }),
        (&[b"\x13\0", TWO, THREE, b"\x01x"], Request::RestoreStep { step }),
        (&[b"\x10"], Request::Found),
        (&[b"\x02"], Request::Status),
        (&[b"\x03"], Request::Statuses),
        (
            &[b"\x04\0", TWO, b"\x03a:1\x01\0\0\0"],
            Request::Change { change: add, role: Role::Reader, selection: all() },
        ),
        (
            &[b"\x04\x01", TWO, b"\x01\0\0\0\0"],
            Request::Change { change: remove, role: Role::Voter, selection: all() },
        ),
        (&[b"\x05\x01p"], Request::Retire { part: "p".into() }),
        (&[b"\x06\x01\x02\x01p\x01\0"], Request::Backup { selection }),
        (&[b"\x07\x01p"], Request::Capture { part: "p".into() }),
        (&[b"\x08", TWO], Request::Resume { session: 2 }),
        (&[b"\x09", TWO, THREE], Request::Chunk { session: 2, number: 3 }),
        (&[b"\x0a", TWO], Request::Close { session: 2 }),
        (&[b"\x0c\x0brecord 0 2\n"], Request::Propose { record }),
        (&[b"\x0d", TWO, THREE, TWO, b"\0\x01\x02\x01p"], Request::Inquire { inquiry }),
        (&[b"\x11", TWO, &[0; 8]], Request::Exchange { from: NodeId(2), invitation: None }),
        (
            &[b"\x0e", TWO, b"\x03a:1"],
            Request::Introduce { node: NodeId(2), address: "a:1".into() },
        ),
    ];
    for (fields, request) in cases {
        assert_eq!(read::<Request>(fields), request);
    }
}

#[test]
fn a_claim_keeps_its_line_and_its_request() {
    let recalled = Claim { directory: 1, timeline: 2, run: 3, run_id: 4, positions: [5, 6] };
    let text = "quorate-catalog 1\nclaim p@3 1 2 3 4 5 6\nend\n";
    let catalog = Catalog::parse(text).unwrap();
    assert_eq!(catalog.claims["p@3"], recalled);
    assert_eq!(catalog.to_string(), text);

    let numbers = [1, 2, 3, 4, 5, 6].map(u64::to_le_bytes);
    let request = read::<Request>(&[b"\x0b\x01p", TWO, numbers.as_flattened()]);
    assert_eq!(request, Request::Claim { part: "p".into(), witness: NodeId(2), recalled });
}

#[test]
fn answers_keep_their_bytes() {
    let file = item(&[b"1 poll node 1,2 active"]);
    let catalog = item(&[CATALOG.as_bytes()]);
    let plans = b"\x01\x04\x01p\x013";
    let files = [&b"\x01"[..], &item(&[&file])].concat();
    let lists = [&files[..], plans, b"\x01\x02\x01*", &files, THREE, b"\x01\x02\x01r"].concat();
    let old_data = item(&[THREE, b"\0\x01"]);
    let survey: Survey = read(&[TWO, b"\x04shop\x031,2\x01\x01", &old_data, &catalog, &lists]);
    assert!(survey.survivors.contains("*") && survey.empty == survey.active);
    assert_eq!(survey.replicas, Some(3));
    assert!(survey.recovering.contains("r"));
    assert_eq!(survey.planned["p"], [NodeId(3)].into());
    let old_data = survey.old_data.unwrap();
    assert_eq!((old_data.identity, old_data.is_anonymous), (Some(3), true));
    assert_eq!(survey.founding, super::Founding::OnLoopback);
    assert!(survey.catalog.record().has_removed(NodeId(3)));
    assert_eq!(survey.catalog.identity, Some(0xab));
    assert_eq!(survey.active[0].kind, "node");
    assert_eq!(read::<CaptureReply>(&[TWO, b"\x01", &file]).form, Form::State);

    let silent = [&b"\x01"[..], &item(&[THREE, b"\x04down"])].concat();
    let head = b"\x01p\x01k\x01\0\x04busy\x04lead\x01\x08";
    let part = item(&[head, TWO, &silent, b"\x01\x02\x01w\x01\x08", THREE, b"\x01\x01o\0\x01"]);
    let tail = b"\x01\x02\x01u\x01r\x01\0\x01\x02\x01l";
    let host = item(&[TWO, THREE, b"\0\0", &silent, b"\0", TWO, b"\x01", &part, tail]);
    let Statuses(statuses) = read(&[b"\x01", &host, &silent]);
    let status = statuses[&NodeId(2)].as_ref().unwrap();
    assert!(status.to_string().ends_with("; n3: down\np: busy; lead; n3: down; w"), "{status}");
    assert!(status.parts[0].is_live && status.identity == Some(3) && status.refused == 2);
    assert!(status.parts[0].awaits_upgrade && status.is_removed && status.losses == ["l"]);

    let risk = Risk::Loss("x".into());
    let statement = Statement { part: "p".into(), rule: Members::Local, risk };
    assert_eq!(read::<Statement>(&[b"\x01p\x03\x02\x01x"]), statement);
}

#[test]
fn a_record_keeps_its_lines() {
    let text = "quorate-catalog 2\nlimited poll\nrecord 1 7\nreplicas 3\n\
                host 1 0 added a:1 all-parts draining\nhost 2 1 joining b:1 reader\n\
                host 3 1 leaving - forced\nhost 4 2 removed d:1 incarnation=1\n\
                lost 4 carts its last writes\nplace poll 1 gone 2\nplace poll 2 reader 0\n\
                retired old\npromised 4 9\nproposal 3 8\nnext record 1 8\nnext host 1 0 added a:1\n\
                abstains\nincarnation poll 1\nend\n";
    let catalog = Catalog::parse(text).unwrap();
    assert_eq!(catalog.to_string(), text);
    assert_eq!(catalog.record().voters(), [NodeId(1)].into());
    assert_eq!(catalog.record().changing(), [1, 2, 3].map(NodeId).into());
    assert!(catalog.is_outdated("poll", NodeId(1)) && !catalog.is_outdated("poll", NodeId(4)));
}

#[test]
fn a_catalog_is_read_as_editors_save_it_but_not_if_it_is_cut() {
    let directory = tempfile::tempdir().unwrap();
    let read = |bytes: &[u8]| {
        std::fs::write(directory.path().join("host.catalog"), bytes).unwrap();
        Catalog::read(&quorate_wal::data_dir::DataDir::create(directory.path()).unwrap())
    };
    let edited = format!("\u{feff}{}", CATALOG.replace('\n', " \r\n"));
    assert_eq!(read(edited.as_bytes()).unwrap().to_string(), CATALOG);
    let utf16: Vec<u8> = edited.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(read(&utf16).unwrap_err().to_string().contains("save it as UTF-8"));

    for end in 0..CATALOG.len() - 1 {
        assert_eq!(Catalog::parse(&CATALOG[..end]), None);
    }
}

const TWO: &[u8] = &2_u64.to_le_bytes();
const THREE: &[u8] = &3_u64.to_le_bytes();

const CATALOG: &str = "quorate-catalog 1\nidentity 00000000000000ab\npart poll 1,2\n\
                       part sagas@2 2\nhost 3 1 removed -\nhost 4 2 added a:1\nend\n";
