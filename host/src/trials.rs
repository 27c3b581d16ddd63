//! The compatibility check of a rolling upgrade: a peer with another program reads a write before
//! it is made. That reading is a *trial*.
//!
//! ```text
//! the peer                                   the write
//! has this program, or release 0.1.1         needs no trial
//! has not answered its first dial yet        waits, up to 1 s after the first write
//! has no connection                          passes, because it must stay available
//! has another program                        waits for the verdict
//! gives no verdict within 2 s                passes, and later ones do not wait for this peer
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
use quorate_core::{Bytes, BytesMut, Closed, Instant, NodeId, Timer as _, Transport, Wire as _};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::tcp::Tcp;
use tokio::sync::Semaphore;

use self::frame::{Body, MARK};
use crate::gate::{NOT_ANSWERED, PeerGate};
use crate::{Config, Environment, RequestError, Running};

pub use self::frame::{TrialFrame, Verdict};
pub use self::program::own_program;

/// The trials of one node, in both directions.
#[doc(hidden)]
#[derive(Debug)]
pub struct Trials {
    runtime: AnyRuntime,
    tcp: Tcp,
    gate: Arc<PeerGate>,
    /// The start of the node would not do: the replay of its log may take longer than the dials.
    first_write_at: OnceLock<Instant>,
    /// Keeps a burst of writes from overflowing the queues of the readers.
    turns: Semaphore,
    /// The open questions of this node, by their readers and numbers.
    asked: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<Verdict>>>,
    question_sender: Mutex<mpsc::Sender<Question>>,
    /// `None` once a task answers the questions.
    question_receiver: Mutex<Option<mpsc::Receiver<Question>>>,
}

#[derive(Debug)]
struct Question {
    writer: NodeId,
    number: u64,
    write: Bytes,
}

/// The transport of a core, without the frames of trials.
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
            turns: Semaphore::new(ASKED_MAX),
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

    /// Returns whether a majority is connected, or needed no trials at its last connection.
    pub fn can_check_majority(&self) -> bool {
        let peers = self.gate.peers.lock();
        let is_trusted = |program: &Option<u64>| program.is_none() || *program == peers.own_program;
        let is_covered = |peer: &&NodeId| {
            peers.programs.get(peer).is_some_and(is_trusted) || self.tcp.is_connected(**peer)
        };
        // Both numbers include this node.
        let covered = peers.reasons.keys().filter(is_covered).count() + 1;
        let members = peers.reasons.len() + 1;
        2 * covered > members
    }

    /// Returns whether a peer has run release 0.1.1 at its last connection.
    pub fn has_old_peer(&self) -> bool {
        let peers = self.gate.peers.lock();
        peers.reasons.keys().any(|peer| peers.programs.get(peer) == Some(&None))
    }

    /// Fails if a connected peer cannot read `write`. With `only`, no other peer is asked.
    /// `differs` gets the write and an echo, and returns whether they are different values.
    pub async fn check(
        &self,
        write: &Bytes,
        only: Option<NodeId>,
        differs: fn(&[u8], &[u8]) -> bool,
    ) -> Result<(), RequestError> {
        self.wait_for_first_dials().await;

        let mut readers = self.readers();
        readers.retain(|reader| only.is_none_or(|only| only == *reader));
        let trials = readers.into_iter().map(|reader| async move {
            let reason = match self.ask(reader, write.clone()).await {
                Some(Verdict::Refused(reason)) => reason.chars().take(REASON_CHARS_MAX).collect(),
                Some(Verdict::Echo(echo)) if differs(write, &echo) => IGNORED_FIELD.to_owned(),
                Some(Verdict::Accepted | Verdict::Echo(_)) | None => return Ok(()),
            };
            Err(RequestError::refused(format!(
                "{reader} runs a program that cannot read this write, so upgrade it first: {reason}"
            )))
        });
        try_join_all(trials).await.map(drop)
    }

    async fn ask(&self, reader: NodeId, write: Bytes) -> Option<Verdict> {
        let _turn = self.turns.acquire().await;
        // With a counter, a late answer to a former run could pass for this one.
        let number = self.runtime.random();
        let (sender, verdict) = oneshot::channel();
        self.asked.lock().insert((reader, number), sender);
        let _forget = scopeguard::guard((), |()| drop(self.asked.lock().remove(&(reader, number))));

        // A silent peer is asked too, because its answer ends that state.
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
                // If the queue is full, the writer takes this node for a silent one.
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

    /// Returns the connected peers with another program.
    fn readers(&self) -> Vec<NodeId> {
        let peers = self.gate.peers.lock();
        let others =
            peers.programs.iter().filter(|(_, it)| it.is_some() && **it != peers.own_program);
        others.map(|(peer, _)| *peer).filter(|peer| self.tcp.is_connected(*peer)).collect()
    }

    fn awaits_first_dial(&self) -> bool {
        let now = self.runtime.now();
        if now >= *self.first_write_at.get_or_init(|| now) + FIRST_DIAL_WITHIN {
            return false;
        }
        // The hello of a peer arrives before its connection is usable.
        let peers = self.gate.peers.lock();
        peers.reasons.iter().any(|(peer, reason)| match peers.programs.get(peer) {
            Some(program) => *program != peers.own_program && !self.tcp.is_connected(*peer),
            None => reason == NOT_ANSWERED,
        })
    }
}

impl<P: 'static, A: 'static> Running<P, A> {
    /// Answers the trials of peers with `read`, on the thread of the core.
    #[doc(hidden)]
    pub fn answer_trials(&self, read: fn(&P, &Bytes) -> Verdict) {
        let Some(mut questions) = self.environment().trials().question_receiver.lock().take()
        else {
            return;
        };
        self.spawn(|running| async move {
            while let Some(Question { writer, number, write }) = questions.next().await {
                let verdict = running.at_once(move |core, _| {
                    // The data of a peer must not stop the node.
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
    pub(crate) const fn new(config: &Config, environment: &'a Environment) -> Self {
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
                Err(_) => self.environment.count_undecodable(),
            }
        }
    }
}

const IGNORED_FIELD: &str = "it would ignore a field whose value looks empty, such as `Some(0)`";

/// A peer that is down without refusing connections delays the first writes by this time.
const FIRST_DIAL_WITHIN: Duration = Duration::from_secs(1);
const DIAL_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// A peer that hangs delays the writes once by this time.
const VERDICT_WITHIN: Duration = Duration::from_secs(2);

/// The open questions of one node. A reader has room for those of eight nodes.
const ASKED_MAX: usize = 8;
const RECEIVED_MAX: usize = 8 * ASKED_MAX;

/// The length at which the text of a peer is cut.
const REASON_CHARS_MAX: usize = 1024;
