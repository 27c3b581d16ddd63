//! Compatibility checks for rolling upgrades. The public names call such a check a *trial*.
//!
//! A new version may write a value that an old one cannot decode. Before making a write, the
//! *writer* therefore sends it as a question to each peer with a different binary. That peer, the
//! *reader*, tries to decode it and answers with a `Verdict`.
//!
//! ```text
//! if the peer                                then the write
//! runs the same binary                       needs no check
//! is still being dialed for the first time   waits, until 1 s after the node's first write
//! is disconnected                            proceeds, so that the cluster stays available
//! runs a different binary                    waits for the verdict
//! gives no verdict within 2 s                proceeds, and later writes do not wait for this peer
//! ```

mod frame;
mod program;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::{mpsc, oneshot};
use futures::future::try_join_all;
use parking_lot::Mutex;
use quorate_core::{
    Bytes, BytesMut, Closed, Instant, NodeId, RequestError, Timer as _, Transport, Wire as _,
};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::tcp::Tcp;
use tokio::sync::Semaphore;

use self::frame::{Body, MARK};
use crate::running::gate::{NOT_ANSWERED, PeerGate};
use crate::running::{CoreConfig, Environment, Running};

pub use self::frame::{TrialFrame, Verdict};
pub(crate) use self::program::own_program;

/// The compatibility checks that one node sends and answers.
#[doc(hidden)]
#[derive(Debug)]
pub struct Trials {
    runtime: AnyRuntime,
    tcp: Tcp,
    gate: Arc<PeerGate>,
    /// When the wait for the first connections began. It is not measured from the node's start,
    /// because replaying the log could use up the whole wait.
    first_write_at: OnceLock<Instant>,
    /// Keeps a burst of writes from overflowing the queues of the readers.
    permits: Semaphore,
    /// The questions that await a verdict, by reader and question number.
    asked: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<Verdict>>>,
    question_sender: Mutex<mpsc::Sender<Question>>,
    /// The questions from peers. `answer_trials` takes this receiver.
    question_receiver: Mutex<Option<mpsc::Receiver<Question>>>,
}

#[derive(Debug)]
struct Question {
    writer: NodeId,
    number: u64,
    write: Bytes,
}

/// The transport that the core sees. It diverts the frames of compatibility checks to `Trials`.
pub(crate) struct CoreFrames<'a> {
    environment: &'a Environment,
    has_trials: bool,
}

#[doc(hidden)]
impl Trials {
    pub(crate) fn new(runtime: AnyRuntime, tcp: Tcp, gate: Arc<PeerGate>) -> Self {
        let (question_sender, question_receiver) = mpsc::channel(RECEIVED_MAX);
        Self {
            first_write_at: OnceLock::new(),
            runtime,
            tcp,
            gate,
            permits: Semaphore::new(ASKED_MAX),
            asked: Mutex::default(),
            question_sender: Mutex::new(question_sender),
            question_receiver: Mutex::new(Some(question_receiver)),
        }
    }

    /// Waits until each peer has answered or refused a dial, up to 1 s after the first write.
    /// The first write of an upgraded node would otherwise find no peer to ask.
    pub async fn wait_for_first_dials(&self) {
        while self.awaits_first_dial() {
            self.runtime.sleep(DIAL_CHECK_INTERVAL).await;
        }
    }

    /// Returns whether a write needs [`check`](Self::check).
    pub fn are_needed(&self) -> bool {
        !self.readers().is_empty()
    }

    /// Returns whether a majority of the members can be checked: each is either connected, or
    /// needed no check when it was last connected.
    pub fn can_check_majority(&self) -> bool {
        let peers = self.gate.peers.lock();
        let is_trusted = |binary: &Option<u64>| binary.is_none() || *binary == peers.own_binary;
        let is_covered = |peer: &&NodeId| {
            peers.binaries.get(peer).is_some_and(is_trusted) || self.tcp.is_connected(**peer)
        };
        // Both numbers include this node.
        let covered = peers.reasons.keys().filter(is_covered).count() + 1;
        let members = peers.reasons.len() + 1;
        2 * covered > members
    }

    /// Fails if a connected peer cannot read `write`. If `only` is set, only that peer is asked.
    ///
    /// A reader that would encode the value differently returns its own encoding, the *echo*.
    /// `differs` compares the write with the echo, and returns whether their values differ.
    pub async fn check(
        &self,
        write: &Bytes,
        only: Option<NodeId>,
        differs: impl Fn(&[u8], &[u8]) -> bool + Copy,
    ) -> Result<(), RequestError> {
        self.wait_for_first_dials().await;

        let mut readers = self.readers();
        readers.retain(|reader| only.is_none_or(|only| only == *reader));
        let checks = readers.into_iter().map(|reader| async move {
            let reason = match self.ask(reader, write.clone()).await {
                Some(Verdict::Refused(reason)) => reason.chars().take(REASON_CHARS_MAX).collect(),
                Some(Verdict::Echo(echo)) if differs(write, &echo) => IGNORED_FIELD.to_owned(),
                Some(Verdict::Accepted | Verdict::Echo(_)) | None => return Ok(()),
            };
            Err(RequestError::refused(format!(
                "{reader} runs a version that cannot read this write, so upgrade it first: {reason}"
            )))
        });
        try_join_all(checks).await.map(drop)
    }

    /// Asks one peer to decode `write`. Returns `None` if it does not answer in time.
    async fn ask(&self, reader: NodeId, write: Bytes) -> Option<Verdict> {
        let _permit = self.permits.acquire().await;
        // The number is random, so that a late answer from before a restart cannot match it.
        let number = self.runtime.random();
        let (sender, verdict) = oneshot::channel();
        self.asked.lock().insert((reader, number), sender);
        let _forget = scopeguard::guard((), |()| drop(self.asked.lock().remove(&(reader, number))));

        // A peer that has timed out before is still asked, but not waited for. Its answer shows
        // that it has recovered.
        self.send(reader, TrialFrame { number, body: Body::Question(write) }).await;
        if self.gate.peers.lock().silent.contains(&reader) {
            return None;
        }

        let verdict = self.runtime.within(VERDICT_WITHIN, verdict).await;
        if verdict.is_none() {
            self.gate.peers.lock().silent.insert(reader);
        }
        verdict?.ok()
    }

    fn handle_frame(&self, from: NodeId, frame: TrialFrame) {
        let TrialFrame { number, body } = frame;
        match body {
            Body::Question(write) => {
                // If the queue is full, drop the question. The writer will time out.
                _ = self.question_sender.lock().try_send(Question { writer: from, number, write });
            }
            Body::Answer(verdict) => {
                self.gate.peers.lock().silent.remove(&from);
                let asker = self.asked.lock().remove(&(from, number));
                if let Some(asker) = asker {
                    _ = asker.send(verdict);
                }
            }
        }
    }

    async fn send(&self, to: NodeId, frame: TrialFrame) {
        let mut bytes = BytesMut::new();
        frame.encode(&mut bytes);
        self.tcp.send(to, bytes.freeze()).await;
    }

    /// Returns the connected peers that run a different binary.
    fn readers(&self) -> Vec<NodeId> {
        let peers = self.gate.peers.lock();
        let mut readers = Vec::new();
        for (peer, binary) in &peers.binaries {
            let is_different = binary.is_some() && *binary != peers.own_binary;
            if is_different && self.tcp.is_connected(*peer) {
                readers.push(*peer);
            }
        }
        readers
    }

    fn awaits_first_dial(&self) -> bool {
        let now = self.runtime.now();
        if now >= *self.first_write_at.get_or_init(|| now) + FIRST_DIAL_WITHIN {
            return false;
        }

        let peers = self.gate.peers.lock();
        peers.reasons.iter().any(|(peer, reason)| match peers.binaries.get(peer) {
            // The hello has named the peer's binary, but the connection may not be usable yet.
            Some(binary) => *binary != peers.own_binary && !self.tcp.is_connected(*peer),
            // No hello so far: wait, unless the dial has already failed.
            None => reason == NOT_ANSWERED,
        })
    }
}

impl<P: 'static, A: 'static> Running<P, A> {
    /// Answers the peers' compatibility checks with `read`, which runs on the thread of the core.
    #[doc(hidden)]
    pub fn answer_trials(&self, read: fn(&P, &Bytes) -> Verdict) {
        let Some(mut questions) = self.environment().trials().question_receiver.lock().take()
        else {
            return;
        };
        self.spawn(|running| async move {
            while let Some(Question { writer, number, write }) = questions.next().await {
                let verdict = running.at_once(move |core, _| {
                    // A decoder that panics on a peer's data must not stop this node.
                    let verdict = catch_unwind(AssertUnwindSafe(|| read(core, &write)));
                    verdict.unwrap_or_else(|_| Verdict::Refused("its decoder panics".to_owned()))
                });
                let Ok(verdict) = verdict.await else { continue };
                let answer = TrialFrame { number, body: Body::Answer(verdict) };
                running.environment().trials().send(writer, answer).await;
            }
        });
    }
}

impl<'a> CoreFrames<'a> {
    pub(crate) const fn new(config: &CoreConfig, environment: &'a Environment) -> Self {
        Self { environment, has_trials: config.has_trials }
    }
}

impl Transport for CoreFrames<'_> {
    fn send(&self, to: NodeId, frame: Bytes) -> impl Future<Output = ()> + Send {
        self.environment.tcp.send(to, frame)
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        loop {
            let (from, mut frame) = self.environment.tcp.recv().await?;
            if !self.has_trials || !frame.starts_with(MARK) {
                return Ok((from, frame));
            }
            match TrialFrame::decode(&mut frame) {
                Ok(frame) => self.environment.trials().handle_frame(from, frame),
                Err(_) => self.environment.directory.health.count_undecodable(),
            }
        }
    }
}

const IGNORED_FIELD: &str =
    "it would ignore a field whose value looks empty, and is not the default";

/// A peer that is down without refusing connections delays the first writes by this time.
const FIRST_DIAL_WITHIN: Duration = Duration::from_secs(1);
const DIAL_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// A peer that hangs delays the writes once by this time.
const VERDICT_WITHIN: Duration = Duration::from_secs(2);

/// The maximum number of open questions of one writer. A reader can queue those of eight writers.
const ASKED_MAX: usize = 8;
const RECEIVED_MAX: usize = 8 * ASKED_MAX;

/// A peer's reason for a refusal is truncated to this length.
const REASON_CHARS_MAX: usize = 1024;
