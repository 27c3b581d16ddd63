//! Every path that carries a user's value keeps that value, also across a restart.

mod document;

use std::collections::BTreeSet;
use std::path::Path;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use quorate::consensus::Register;
use quorate::coordination::WorkQueue;
use quorate::crdt::Replicated;
use quorate::transactions::{Participant, Resource};
use quorate::{ClientConfig, Host, HostConfig, Node, NodeId, Query, RequestKey, StateMachine};
use quorate_crdt::OrSet;
use quorate_harness::Ports;
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};
use quorate_transactions::workflow::{Failed, Functions, Saga, Step, StepError, Workflows};
use serde::{Deserialize, Serialize};

use self::document::{Document, documents};

proptest! {
    #[test]
    fn the_codec_and_snapshots_keep_every_value(document in documents()) {
        let bytes = quorate_codec::encode(&document)?;
        assert_eq!(quorate_codec::decode::<Document>(&bytes)?, document);

        let state = Archive(vec![document]);
        let snapshot = quorate::internal::encode_snapshot(state.clone()).unwrap();
        assert_eq!(quorate::internal::decode_snapshot(snapshot), Ok(state));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_handle_keeps_every_value() {
    // The handles start once for all cases, so a failed case is not shrunk.
    let mut runner = TestRunner::deterministic();
    let draw = |_| documents().new_tree(&mut runner).unwrap().current();
    let all = Vec::from_iter((0..CASES).map(draw));

    let directory = tempfile::tempdir().unwrap();
    let ports = Ports::for_test(1);
    let service = Service::start(directory.path(), &ports).await;
    for (number, document) in (1..).zip(&all) {
        service.write_locally(number, document).await;
        service.write_remotely(number, document).await;
    }
    service.assert_stored(&all).await;
    service.host.stop().await;

    let service = Service::start(directory.path(), &ports).await;
    service.assert_stored(&all).await;
    for document in &all {
        let received = service.jobs.receive().await.unwrap();
        assert_eq!(&received.job, document);
        service.jobs.ack(received.receipt).await.unwrap();
    }
    service.host.stop().await;
}

/// A host with one part of each kind that has typed values.
struct Service {
    host: Host,
    node: Node<Archive>,
    node_client: quorate::Client<Archive>,
    shards: Shards<Archive>,
    shards_client: quorate_shards::Client<Archive>,
    jobs: WorkQueue<Document>,
    crdts: Replicated,
    register: Register<Document>,
    participant: Participant<Archive>,
    workflows: Workflows,
}

impl Service {
    async fn start(directory: &Path, ports: &Ports) -> Self {
        let address = ports.addresses()[0];
        let config = HostConfig::new(NodeId(1), directory, [(NodeId(1), address)]);
        let host = Host::start(config).await.unwrap();
        let client_of = |part: &str| {
            let mut config = ClientConfig::new([address]);
            config.part = Some(part.to_owned());
            config
        };

        let layout = Layout::ordered().with_replicas(1);
        let functions = Functions::new().with("relay", relay);
        let service = Self {
            node: Node::on(&host, "node").await.unwrap(),
            node_client: quorate::Client::new(client_of("node")).unwrap(),
            shards: Shards::on(&host, "shards", layout, Redb::new()).await.unwrap(),
            shards_client: quorate_shards::Client::new(client_of("shards")).unwrap(),
            jobs: WorkQueue::on(&host, "jobs").await.unwrap(),
            crdts: Replicated::on(&host, "crdts").await.unwrap(),
            register: Register::on(&host, "register").await.unwrap(),
            participant: Participant::on(&host, "participant").await.unwrap(),
            workflows: Workflows::on(&host, "workflows", functions).await.unwrap(),
            host,
        };
        service.node.serve::<WithLast>();
        service.shards.serve::<WithLast>();
        service
    }

    async fn write_locally(&self, number: u64, document: &Document) {
        let copy = || document.clone();

        // The repeat gets its answer from the deduplication table.
        let key = RequestKey { client: 1, number };
        for _ in 0..2 {
            assert_eq!(self.node.write_once(key, copy()).await, Ok(copy()));
        }

        let key = number.to_be_bytes();
        assert_eq!(self.shards.write(key, copy()).await, Ok(copy()));
        assert_eq!(self.shards.read(key, WithLast(copy())).await, Ok((copy(), Some(copy()))));

        self.jobs.send(copy()).await.unwrap();
        self.register.write(copy()).await.unwrap();
        assert_eq!(self.register.read().await.unwrap().value, Some(copy()));
        self.participant.transact([(NodeId(1), copy())]).await.unwrap();

        let element = copy();
        self.crdts.value::<OrSet<_>>("set").write(|set| set.add(element)).await.unwrap();

        let saga = self.workflows.submit("relay", &number.to_string(), copy()).await.unwrap();
        saga.signal("next", copy()).await.unwrap();
        assert_eq!(saga.result::<Pair>().await.unwrap(), (copy(), copy()));
    }

    async fn write_remotely(&self, number: u64, document: &Document) {
        let copy = || document.clone();
        let both = Ok((copy(), Some(copy())));

        assert_eq!(self.node_client.write(copy()).await, Ok(copy()));
        assert_eq!(self.node_client.read(WithLast(copy())).await, both);

        let key = number.to_be_bytes();
        assert_eq!(self.shards_client.write(key, copy()).await, Ok(copy()));
        assert_eq!(self.shards_client.read(key, WithLast(copy())).await, both);
    }

    async fn assert_stored(&self, all: &[Document]) {
        let twice = Vec::from_iter(all.iter().flat_map(|it| [it.clone(), it.clone()]));
        assert_eq!(self.node.read(Archive::clone).await, Ok(Archive(twice)));
        assert_eq!(self.participant.read(Archive::clone).await, Ok(Archive(all.to_vec())));
        assert_eq!(self.register.read().await.unwrap().value.as_ref(), all.last());

        let set = self.crdts.value::<OrSet<Document>>("set");
        let elements = set.read(|set| BTreeSet::from_iter(set.iter().cloned())).await;
        assert_eq!(elements, Ok(BTreeSet::from_iter(all.iter().cloned())));

        for (number, document) in (1_u64..).zip(all) {
            let read = self.shards.read(number.to_be_bytes(), WithLast(document.clone())).await;
            assert_eq!(read.unwrap().1.as_ref(), Some(document));

            let result = self.workflows.saga("relay", &number.to_string()).result::<Pair>().await;
            assert_eq!(result.unwrap(), (document.clone(), document.clone()));
        }
    }
}

/// All documents so far.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
struct Archive(Vec<Document>);

impl StateMachine for Archive {
    type Command = Document;
    type Answer = Document;

    fn apply(&mut self, document: Document) -> Document {
        self.0.push(document.clone());
        document
    }
}

impl Resource for Archive {
    type Work = Document;

    fn prepare(&self, _: &Document, _: &[Document]) -> bool {
        true
    }

    fn commit(&mut self, document: Document) {
        self.0.push(document);
    }
}

/// Returns its own document, and the last one of the archive.
#[derive(Deserialize, Serialize)]
struct WithLast(Document);

impl Query<Archive> for WithLast {
    const NAME: &str = "with-last";
    type Answer = (Document, Option<Document>);

    fn run(self, archive: &Archive) -> Self::Answer {
        (self.0, archive.0.last().cloned())
    }
}

type Pair = (Document, Document);

/// Returns the input after a step has passed it on, and the value of a signal.
async fn relay(saga: Saga, input: Document) -> Result<Pair, Failed> {
    async fn pass_on(_: Step, document: Document) -> Result<Document, StepError> {
        Ok(document)
    }
    let output = saga.step("pass", pass_on, &input).await?;
    Ok((output, saga.signal("next").await?))
}

const CASES: usize = 40;
