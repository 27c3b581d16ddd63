//! The handle of a Paxos register.

mod part;

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use quorate_codec::node::{is_changed_in_echo, try_value};
use quorate_consensus::Majority;
use quorate_consensus::paxos::{self, Failed, Refused, State, Version};
use quorate_core::{Certainty, Instant, Reply, RequestError, RequestId};
use quorate_transport::Application;
use quorate_transport::directory::{StartError, StopError};
use quorate_wal::data_dir::OnRollback;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::running::{Caller, CoreConfig, Environment, Running, Status, Verdict};
use crate::server::config::name_with_ids;
use crate::server::{Config, Host};

/// A linearizable value of type `T` that every node can read and change, without a leader. The
/// handle is cheap to clone.
///
/// The voters are the [peers](Config::peers). Their addresses may change, but their ids may not. A
/// request needs a majority of them. A node with an empty directory must first reach all voters,
/// both in a new register and after the loss of its disk. A node that starts from a replaced or
/// rolled-back directory has forgotten promises, so its peers reject it. A rolled-back node is then
/// rebuilt. Replace a corrupt directory with an empty one, but only while all other nodes have
/// theirs.
///
/// If a majority has lost its directories, run `quorate recover --part NAME` or
/// [`recover`](crate::host::HostBuilder::recover) at these nodes. They copy the newest remaining
/// value.
///
/// During a rolling upgrade, a write is refused if a connected peer with another
/// [version](crate::Tuning::program) could not read it. Peers that are down are not asked.
///
/// # Examples
///
/// Three processes agree on the owner of a job. The program needs the feature `consensus`, and
/// tokio with `macros` and `rt-multi-thread`. The example `consensus_register` in the repository
/// also kills one of the processes.
///
/// ```rust,no_run
/// use quorate::NodeId;
/// use quorate::consensus::Register;
/// use quorate::host::{Config, RequestError};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     // Start this program three times, with the arguments 1, 2 and 3.
///     let me: u64 = std::env::args().nth(1).ok_or("which node?")?.parse()?;
///     let peers = [1, 2, 3].map(|n| (NodeId(n), format!("127.0.0.1:710{n}")));
///     let config = Config::new(NodeId(me), format!("data/{me}"), peers);
///     let job = Register::<String>::start(config).await?;
///     let owner = loop {
///         match job.set_if_empty(format!("node {me}")).await {
///             Ok(owner) => break owner,
///             Err(RequestError::Unknown { reason }) => eprintln!("waiting: {reason}"),
///             Err(error) => return Err(error.into()),
///         }
///     };
///     println!("the job belongs to {owner}");
///     Ok(job.stopped().await?) // the others need the vote of this node
/// }
/// ```
pub struct Register<T> {
    running: Running<paxos::Register, Waiting>,
    max_value_bytes: usize,
    value: PhantomData<fn() -> T>,
}

/// The content of a [`Register`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "a register holds nothing else")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Versioned<T> {
    /// The number of writes so far.
    pub version: Version,
    /// The value of the last write, if there was one.
    pub value: Option<T>,
}

/// Why a compare-and-set has failed.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CompareError {
    /// Another write came first. Nothing has changed.
    #[error("the register has the version {}: read it again", found.0)]
    Differs {
        /// The version of the register.
        found: Version,
    },
    /// The request has failed for another reason.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl<T: Serialize + DeserializeOwned + Send> Register<T> {
    /// Starts a node. Does not wait for its peers: requests do, for 10 s.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. A directory of other voters has another owner.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, |_| {}).await
    }

    /// Like [`start`](Self::start), and lets `tune` change the timeout and the limits.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. Values may have at most 7 MiB.
    pub async fn start_with(
        config: Config,
        tune: impl FnOnce(&mut paxos::Config),
    ) -> Result<Self, StartError> {
        Host::start_private(config, None, |host, name| async move {
            Self::on_with(&host, name, tune).await
        })
        .await
    }

    fn settings(config: &CoreConfig, tune: impl FnOnce(&mut paxos::Config)) -> paxos::Config {
        let mut settings = paxos::Config::new(config.node);
        settings.max_requests = config.max_requests;
        settings.max_outputs = settings.max_outputs.max(config.max_requests.saturating_mul(2));
        tune(&mut settings);
        settings.id = config.node;
        settings
    }

    async fn launch(mut config: CoreConfig, settings: paxos::Config) -> Result<Self, StartError> {
        if settings.max_value_bytes > VALUE_BYTES_MAX {
            let reason = format!("a message has room for {VALUE_BYTES_MAX} bytes");
            return Err(StartError::Invalid { key: "max_value_bytes", reason });
        }

        let max_value_bytes = settings.max_value_bytes;
        config.has_trials = true;
        config.on_rollback = OnRollback::Rebuild;
        config.fork_remedy = Some(FORK_REMEDY);
        let protocol = name_with_ids("register", &config.peers.keys().copied().collect());
        let running = Running::start_anywhere(config, &protocol, move |boot| {
            boot.reject_former_directories()?;
            let voters = Majority::new(boot.config.peers.keys().copied())?;
            let mut core =
                paxos::Register::new(settings, voters, boot.records, boot.seed, boot.now)?;
            if boot.config.accept_lost_records {
                core.accept_lost_quorum();
            }
            let environment = boot.environment;
            if environment.is_accepted_copy() {
                core.repeat_bootstrap();
            }
            Ok((core, Waiting { callers: BTreeMap::new(), is_disk_full: false, environment }))
        });

        let running = running.await?;
        running.answer_trials(|_, value| Verdict::of(try_value::<T>(value)));
        running.each_second(|core, waiting, now| {
            if core.has_lost_quorum() && core.is_voter() {
                // Only messages show that the others have recovered, and a part that is not ready
                // may get no requests. The next second has another try.
                _ = core.read(now);
            }
            let warning = core.has_lost_quorum().then(|| LOST_QUORUM.to_owned());
            waiting.environment.set_warning("quorum", warning);
        });
        Ok(Self { running, max_value_bytes, value: PhantomData })
    }

    /// Returns the present value and its version.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if no majority answers, or the value has another type.
    pub async fn read(&self) -> Result<Versioned<T>, RequestError> {
        let Answer { state, .. } = self.request(0, |core, now| core.read(now)).await?;
        let value = if state.version == Version(0) { None } else { Some(value_of(&state)?) };
        Ok(Versioned { version: state.version, value })
    }

    /// Replaces the value, and returns the new version.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if no majority answers, or the value cannot be stored. After `Unknown`, a
    /// successful read at this node shows whether the write has happened. If the node has restarted
    /// meanwhile, only a write or a compare-and-set settles that.
    pub async fn write(&self, value: T) -> Result<Version, RequestError> {
        let value = self.prepare_write(value).await?;
        Ok(self.request(value.len(), |core, now| core.write(now, value)).await?.state.version)
    }

    /// Replaces the value if the version is `expected`, and returns the new version.
    ///
    /// # Errors
    ///
    /// [`CompareError`] if the version differs, and as for [`write`](Self::write).
    pub async fn compare_and_set(
        &self,
        expected: Version,
        value: T,
    ) -> Result<Version, CompareError> {
        let value = self.prepare_write(value).await?;
        let answer =
            self.request(value.len(), move |core, now| core.compare_and_set(now, expected, value));
        let Answer { state, differs } = answer.await?;
        if differs {
            Err(CompareError::Differs { found: state.version })
        } else {
            Ok(state.version)
        }
    }

    /// Writes `value` if the register was never written. Returns the value that it has afterwards,
    /// which is the same for all callers until another kind of write.
    ///
    /// # Errors
    ///
    /// As for [`write`](Self::write). Repeating the call is always safe.
    #[doc(alias = "propose")]
    pub async fn set_if_empty(&self, value: T) -> Result<T, RequestError> {
        let value = self.prepare_write(value).await?;
        let answer = self
            .request(value.len(), |core, now| core.compare_and_set(now, Version(0), value))
            .await?;
        value_of(&answer.state)
    }

    /// Returns the state of the network and the disk.
    #[must_use]
    pub fn status(&self) -> Status {
        self.running.status()
    }

    /// Stops the node for all clones, and waits until its port and its directory are free. Dropping
    /// the last handle does the same, but blocks.
    pub async fn stop(&self) {
        self.running.stop().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.running.stopped().await
    }

    async fn prepare_write(&self, value: T) -> Result<Bytes, RequestError> {
        // A write to a deleted log never ends. It would block the reads that rescue the value.
        self.running.environment().check_log()?;

        let bytes = quorate_codec::encode(&value).map_err(RequestError::refused)?;
        if bytes.len() > self.max_value_bytes {
            // The core refuses it at once.
            return Ok(bytes);
        }

        let trials = self.running.environment().trials();
        if !trials.can_check_majority() {
            // Otherwise the write would wait for a majority, and reach it unchecked.
            self.request(0, |core, now| core.read(now)).await?;
        }
        trials.check(&bytes, None, is_changed_in_echo::<T>).await?;
        Ok(bytes)
    }

    async fn request(
        &self,
        bytes: usize,
        begin: impl FnOnce(&mut paxos::Register, Instant) -> Begun + Send + 'static,
    ) -> Result<Answer, RequestError> {
        let outcome =
            self.running.request_of(bytes, |core, waiting, now, caller| match begin(core, now) {
                Ok(request) => {
                    waiting.callers.insert(request, caller);
                }
                Err(Refused::Full { .. }) => caller.answer(Err(RequestError::Full)),
                Err(refused) => caller.answer(Err(RequestError::refused(refused))),
            });
        match outcome.await? {
            Ok(state) => Ok(Answer { state, differs: false }),
            Err(Failed::Differs(state)) => Ok(Answer { state, differs: true }),
            Err(Failed::Unknown) => Err(self.explain_timeout().await),
        }
    }

    async fn explain_timeout(&self) -> RequestError {
        let status = self.status();
        if let Some(impairment) = self.running.impairment() {
            return RequestError::unknown(impairment);
        }
        let has_majority = status.connected.len() >= status.unreachable.len();
        let cause = self.running.with(move |core, waiting, _| {
            if waiting.is_disk_full {
                "this node cannot write: free some space"
            } else if core.has_lost_quorum() {
                "too few voters have their records"
            } else if !core.is_voter() {
                "this node has a new directory, or a restored one, so it needs all voters, and \
                 most of them with their records"
            } else if has_majority {
                "a majority is connected, but has not answered in time: check the links and disks, \
                 or raise the timeout"
            } else {
                "too few voters are connected"
            }
        });
        let cause = cause.await.unwrap_or("the node has stopped");
        RequestError::unknown(format_args!("{cause}; {status}"))
    }
}

impl<T> Clone for Register<T> {
    fn clone(&self) -> Self {
        Self { running: self.running.clone(), ..*self }
    }
}

impl<T> fmt::Debug for Register<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Register").field(&self.running).finish()
    }
}

impl Certainty for CompareError {
    fn is_definite(&self) -> bool {
        match self {
            Self::Differs { .. } => true,
            Self::Request(error) => error.is_definite(),
        }
    }

    fn is_permanent(&self) -> bool {
        match self {
            Self::Differs { .. } => true,
            Self::Request(error) => error.is_permanent(),
        }
    }
}

type Begun = Result<RequestId, Refused>;

/// The state of the register after a request.
struct Answer {
    state: State,
    /// Whether a compare-and-set has expected another version.
    differs: bool,
}

struct Waiting {
    environment: Environment,
    callers: BTreeMap<RequestId, Caller<Result<State, Failed>>>,
    is_disk_full: bool,
}

impl Application<paxos::Register> for Waiting {
    fn deliver(&mut self, reply: Reply<Result<State, Failed>>) {
        if let Some(caller) = self.callers.remove(&reply.request) {
            caller.answer(Ok(reply.outcome));
        }
    }

    fn storage_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
    }
}

fn value_of<T: Serialize + DeserializeOwned + Send>(state: &State) -> Result<T, RequestError> {
    quorate_codec::decode(&state.value).map_err(RequestError::unreadable)
}

/// A frame has 8 MiB.
const VALUE_BYTES_MAX: usize = 7 << 20;

const LOST_QUORUM: &str = "a majority of the voters has empty directories: bring one of them back, \
                           or run `quorate recover --part` at these nodes, which may lose \
                           the last writes";

const FORK_REMEDY: &str = "empty all directories but the one whose value is to continue, and run \
                           `quorate recover --part` at all nodes";
