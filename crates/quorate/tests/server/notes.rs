//! A small core for all tests.

use std::collections::BTreeMap;
use std::convert::Infallible;

use quorate::host::{Application, Boot, BoxError, Caller, Config, RequestError, StartError};
use quorate::{Host, NodeId, Running};
use quorate_core::{FetchId, Instant, OutputOf, Outputs, Protocol, WriteId};

pub(crate) type Node = Running<Notes, Writers>;

/// A core that stores notes, both its own and those that peers send.
pub(crate) struct Notes {
    pub(crate) all: Vec<String>,
    pub(crate) outputs: Outputs<OutputOf<Self>>,
    pub(crate) first_needed: WriteId,
}

impl Notes {
    fn add(&mut self, note: String) -> usize {
        self.all.push(note.clone());
        self.outputs.persist(note);
        self.outputs.deliver_when_durable(self.all.len());
        self.all.len()
    }
}

impl Protocol for Notes {
    type Message = String;
    type Record = String;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = usize;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, _: NodeId, note: String) {
        self.add(note);
    }

    fn handle_persisted(&mut self, _: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.first_needed
    }

    fn handle_timeout(&mut self, _: Instant) {}

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
}

/// The application, which answers each caller once its note is durable.
#[derive(Default)]
pub(crate) struct Writers(pub(crate) BTreeMap<usize, Caller<usize>>);

impl Application<Notes> for Writers {
    fn deliver(&mut self, number: usize) {
        if let Some(caller) = self.0.remove(&number) {
            caller.answer(Ok(number));
        }
    }
}

pub(crate) fn build(boot: Boot<String>) -> Result<(Notes, Writers), BoxError> {
    Ok((
        Notes { all: boot.records, outputs: Outputs::default(), first_needed: WriteId(0) },
        Writers::default(),
    ))
}

pub(crate) async fn start(config: Config) -> Result<Node, StartError> {
    Running::start(config, "notes", build).await
}

pub(crate) async fn add(node: &Node, note: impl Into<String>) -> Result<usize, RequestError> {
    let note = note.into();
    node.request(|notes, writers, _, caller| {
        writers.0.insert(notes.add(note), caller);
    })
    .await
}

pub(crate) fn send(node: &Node, to: u64, note: impl Into<String>) {
    let note = note.into();
    node.post(move |notes, _, _| notes.outputs.send(NodeId(to), note)).unwrap();
}

pub(crate) async fn all(node: &Node) -> Vec<String> {
    node.with(|notes, _, _| notes.all.clone()).await.unwrap()
}

pub(crate) async fn open(host: &Host, name: &str) -> Result<Node, StartError> {
    Running::on(host, name, "notes", build).await
}
