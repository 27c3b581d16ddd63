//! The form of everything that a node stores. A form never changes: a new version of this crate
//! still reads the records in `tests/vectors`.
//!
//! Each file has a record in each line, as `quorate_consensus::raft::Record` encodes it: the start
//! of a cluster of one node, two commands, a removed member, and the snapshots after them.
//! `records_1` has version 1 of the formats, with a computed identity, and `records_2` version 2.
//! `records_3` has the second command with an idempotency key, and the stamps of the clock.
//! `remote_2` has a batch of a remote client and a read replica, and `backup_1` its backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate::quorate_consensus::raft::{Record, StoredLog};
use quorate::quorate_core::{Instant, Output, Protocol as _, Storage as _, Wire as _, WriteId};
use quorate::simulated::{Application, Limits, Options, Relay, RemoteCall, RemoteClient, start};
use quorate::{Config, Node, NodeId, RequestKey};
use quorate_raft_store::RaftStore;

use crate::site::Words;

/// One node, whose writes take no time.
struct Alone {
    relay: Relay,
    application: Application<Words>,
    now: Instant,
    /// The records from before the start.
    stored: Vec<Record>,
    records: Vec<Record>,
}

impl Alone {
    fn start(records: &[Record]) -> Self {
        let config = quorate::simulated::NodeConfig::new(NodeId(1), "", [(NodeId(1), "host-1")]);
        // Every entry is followed by a snapshot.
        let limits = Limits { min_log_bytes: 0, kept_bytes: 0, ..Limits::default() };
        let now = Instant::default();
        let relay = start(
            &config,
            Options { limits, ..Options::default() },
            5,
            records.iter().cloned().map(Ok),
            now,
        );
        let relay = relay.expect("the configuration is valid");
        let application = Application::default();
        let mut node = Self { relay, application, now, stored: records.to_vec(), records: vec![] };
        node.run();
        node
    }

    /// Runs the node for ten seconds.
    fn run(&mut self) {
        for _ in 0..100 {
            self.now = self.now + Duration::from_millis(100);
            self.relay.handle_timeout(self.now);
            while let Some(output) = self.relay.poll_output() {
                match output {
                    Output::Persist { write, record } => {
                        self.records.push(record);
                        self.relay.handle_persisted(self.now, write);
                    }
                    Output::Fetch { fetch, query } => {
                        let all = [&self.stored[..], &self.records].concat();
                        let answer = StoredLog::answer_from(&all, &query);
                        self.relay.handle_fetched(self.now, fetch, answer);
                    }
                    Output::Deliver(delivery) => {
                        self.application.deliver(&mut self.relay, self.now, delivery);
                    }
                    Output::Event(event) => self.application.event(event),
                    Output::Send { .. } => {}
                }
            }
        }
    }

    fn write_once(&mut self, number: u64, word: &str) -> Option<usize> {
        let key = RequestKey { client: 7, number };
        let mut answer =
            self.application.write_once(&mut self.relay, self.now, key, &word.to_owned());
        self.run();
        answer.try_recv().ok()??.ok()
    }

    /// Answers a call of `client`.
    fn answer(&mut self, client: &mut RemoteClient, call: &RemoteCall) {
        let mut running =
            self.application.begin_call(&mut self.relay, self.now, NodeId(1), call.clone());
        self.run();
        client.handle_reply(Instant::default(), call, running.try_reply());
    }

    /// Returns a client with two open writes, and their call.
    fn begin_batch(&mut self) -> (RemoteClient, RemoteCall) {
        let mut client = RemoteClient::new(9);
        for (caller, word) in (0..).zip(["tea", "milk"]) {
            client.write::<Words>(caller, &word.to_owned(), self.now + Duration::from_secs(3600));
        }
        let stamp = client.next_call(Instant::default()).expect("a stamp is needed");
        self.answer(&mut client, &stamp);
        let batch = client.next_call(Instant::default()).expect("two writes are queued");
        (client, batch)
    }
}

fn vectors() -> PathBuf {
    let place = std::env::var_os("QUORATE_VECTORS").map(PathBuf::from);
    place.unwrap_or_else(|| concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors").into())
}

pub(crate) fn read(name: &str) -> Vec<Record> {
    let text = fs::read_to_string(vectors().join(name)).expect("the file is there");
    let byte = |pair: &[u8]| {
        let pair = std::str::from_utf8(pair).expect("digits");
        u8::from_str_radix(pair, 16).expect("two hexadecimal digits")
    };
    let lines = text.lines().map(|line| line.as_bytes().chunks(2).map(byte).collect::<Vec<_>>());
    lines.map(|bytes| Record::decode(&mut Bytes::from(bytes)).expect("a record")).collect()
}

/// Returns the records of a node that starts from `records`, and gets the requests of the vectors.
fn written_after(records: &[Record]) -> Vec<Record> {
    let mut node = Alone::start(records);
    let mut answer = node.application.write(&mut node.relay, node.now, &"tea".to_owned());
    node.run();
    assert_eq!(answer.try_recv(), Ok(Some(Ok(1))));
    assert_eq!(node.write_once(1, "milk"), Some(2));
    _ = node.application.change(&mut node.relay, node.now, NodeId(2), false);
    node.run();
    node.records
}

fn hex(records: &[Record]) -> String {
    let line = |record: &Record| {
        let mut out = BytesMut::new();
        record.encode(&mut out);
        out.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n"
    };
    records.iter().map(line).collect()
}

#[test]
fn a_node_writes_the_same_records_as_before() {
    let written = hex(&written_after(&[]));
    assert_eq!(written, hex(&read("records_3")));
}

#[test]
fn batches_and_backups_have_the_same_bytes_as_before() {
    let mut node = Alone::start(&[]);
    let (mut client, batch) = node.begin_batch();
    node.answer(&mut client, &batch);
    _ = node.application.add_reader(&mut node.relay, node.now, NodeId(2));
    let mut backup = node.application.backup(&mut node.relay, node.now);
    node.run();
    let backup = backup.try_recv().ok().flatten().and_then(Result::ok).expect("the node leads");
    assert_eq!(hex(&node.records), hex(&read("remote_2")));
    assert_eq!(backup, fs::read(vectors().join("backup_1")).expect("the file is there"));
}

#[test]
fn a_stored_table_recognizes_the_repeat_of_a_batch() {
    let (mut client, batch) = Alone::start(&[]).begin_batch();
    let mut node = Alone::start(&read("remote_2"));
    node.answer(&mut client, &batch);
    assert_eq!(client.take_ended::<Words>(), [(0, Ok(1)), (1, Ok(2))]);
    assert_eq!(node.application.state().1.0, ["tea", "milk"]);
}

#[tokio::test]
async fn a_backup_of_version_1_is_restored() {
    let data = tempfile::tempdir().expect("there is a place");
    let config = Config::new(NodeId(4), data.path(), [(NodeId(4), "127.0.0.1:0")]);
    let backup = fs::File::open(vectors().join("backup_1")).expect("the file is there");
    quorate::restore(&config, backup).expect("the backup is whole");
    let node = Node::<Words>::start(config).await.expect("the records are valid");
    assert_eq!(crate::site::words(&node).await, "tea milk");
    node.stop().await;
}

#[test]
fn the_file_of_directory_numbers_has_the_same_bytes_as_before() {
    let content = b"\x01\x07\0\0\0\0\0\0\0\x01\x03\0\0\0\0\0\0\0\x2a";
    let file = [&content[..], &crc32fast::hash(content).to_le_bytes()].concat();
    let numbers = quorate::simulated::DirectoryNumbers::from_file(&file).expect("it is valid");
    assert_eq!(format!("{numbers:?}"), "DirectoryNumbers { cluster: 7, numbers: {NodeId(3): 42} }");
    assert_eq!(numbers.to_file(), file);
}

#[tokio::test]
async fn records_of_version_1_are_read() {
    are_read(read("records_1")).await;
}

#[tokio::test]
async fn records_of_version_2_are_read() {
    are_read(read("records_2")).await;
}

#[tokio::test]
async fn records_with_idempotency_keys_are_read() {
    are_read(read("records_3")).await;
}

async fn are_read(records: Vec<Record>) {
    let whole = Words(vec!["tea".to_owned(), "milk".to_owned()]);
    // Without its snapshots, a log has all entries. Those of index 0 have no state.
    let entries = records.iter().filter(|it| match it {
        Record::SnapshotChunk { meta, .. } => meta.last.index.0 == 0,
        Record::Compact { .. } => false,
        _ => true,
    });
    for records in [entries.cloned().collect(), records.clone()] {
        let data = tempfile::tempdir().expect("there is a place");
        store(data.path(), records).await;
        let node = Node::start(Config::new(NodeId(1), data.path(), [(NodeId(1), "127.0.0.1:0")]));
        let node: Node<Words> = node.await.expect("the records are valid");
        assert_eq!(node.read(Words::clone).await, Ok(whole.clone()));
        // The client repeats its request.
        let key = RequestKey { client: 7, number: 1 };
        assert_eq!(node.write_once(key, "milk".to_owned()).await, Ok(2));
        assert_eq!(node.read(Words::clone).await, Ok(whole.clone()));
        node.stop().await;
    }
}

pub(crate) async fn store(data: &Path, records: Vec<Record>) {
    let (storage, _) = RaftStore::open(data, quorate_wal::Config::default()).expect("it is new");
    for (write, record) in (1..).map(WriteId).zip(records) {
        storage.append(write, record).expect("there is room");
    }
    storage.sync().await.expect("there is room");
    storage.records().wal().clone().close().expect("nothing has failed");
}
