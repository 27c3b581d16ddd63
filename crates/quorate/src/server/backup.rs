//! Backs up a cluster. The host that gets the request collects all parts into one stream.
//!
//! A *capture* is the data of one part at one host, which the collector downloads in chunks from a
//! session (`backup/sessions.rs`). It has one of two forms:
//!
//! - `Form::State`: a replicated state machine has its whole state at every member, so one capture
//!   is enough.
//! - `Form::Logs`: other cores need the logs of all members, taken at the same moment. The members
//!   pause their writes for this (see `barrier.rs`).

mod archive;
mod format;
mod main_state;
mod schedule;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::{Either, join_all, ready, select};
use futures::stream::{self, BoxStream};
use futures::{AsyncWrite, AsyncWriteExt as _, FutureExt as _, SinkExt as _, StreamExt as _};
use quorate_core::{Bytes, NodeId, Runtime as _};

use super::admin::{AdminError, Request, Selection, Statuses};
use super::part_file::PartFile;
use super::record::Agreement;
use super::{Host, Operable, Shared};

pub(super) use self::archive::Archive;
pub use self::archive::BackupName;
#[cfg(feature = "toml")]
pub(super) use self::archive::is_url;
pub use self::format::{BackupInfo, is_backup, verify_backup};
pub(super) use self::format::{Block, BlockReader, BlockWriter, Form, Outline, Section};
pub(crate) use self::main_state::backup_of_handle;
pub use self::schedule::BackupSchedule;
pub(super) use self::sessions::{Sessions, fetch_chunk};

/// The data of a part at one host.
#[doc(hidden)]
#[expect(clippy::exhaustive_structs, reason = "made by the families")]
pub struct Capture {
    /// The data, as a stream of chunks.
    pub pieces: BoxStream<'static, Result<Bytes, String>>,
    /// `None` if the chunks hold the state of the whole part. Otherwise they hold this member's
    /// logs, and the member acknowledges no write until this guard is dropped.
    pub pause: Option<Box<dyn Send>>,
}

/// The answer to `Request::Capture`.
#[derive(Debug)]
pub(super) struct CaptureReply {
    pub(super) session: u64,
    pub(super) form: Form,
    pub(super) file: PartFile,
}

/// An open capture at the host `node`. Dropping it closes the session there.
struct Source {
    host: Arc<Shared>,
    node: NodeId,
    capture: CaptureReply,
}

/// The task that writes one backup.
struct Collector {
    host: Arc<Shared>,
    /// Whether to skip unavailable members instead of failing.
    is_forced: bool,
    skips_silent_hosts: bool,
    statuses: Statuses,
    writer: BlockWriter,
    out: mpsc::Sender<Result<Bytes, String>>,
    /// The parts and members that were skipped, each with the reason.
    omissions: Vec<String>,
}

impl Host {
    /// Writes a backup of all parts, with everything that any host has acknowledged before the
    /// call. [`HostBuilder::restore`](crate::host::HostBuilder::restore) reads it.
    ///
    /// The backup is consistent for each part, but not across parts. A `Node` needs a majority.
    /// Other parts need all their members, and delay their writes for three round trips. No
    /// transaction of `Participant`s is half applied after a restore.
    ///
    /// # Errors
    ///
    /// [`AdminError`]. Discard the output in that case, because it is incomplete.
    pub async fn backup(&self, mut out: impl AsyncWrite + Unpin) -> Result<(), AdminError> {
        let mut chunks = self.shared.backup(Selection::default());
        while let Some(chunk) = chunks.next().await {
            out.write_all(&chunk.map_err(AdminError::failed)?).await?;
        }
        Ok(out.flush().await?)
    }
}

impl Shared {
    /// Starts a backup, and returns the bytes of its file as a stream.
    pub(super) fn backup(
        self: &Arc<Self>,
        selection: Selection,
    ) -> BoxStream<'static, Result<Bytes, String>> {
        let (out, chunks) = mpsc::channel(0);
        let host = Arc::clone(self);
        let collect = async move {
            let mut collector = Collector {
                statuses: host.statuses().await,
                host,
                is_forced: selection.is_forced,
                skips_silent_hosts: selection.skips_silent_hosts,
                writer: BlockWriter::default(),
                out,
                omissions: Vec::new(),
            };
            if let Err(reason) = collector.collect(&selection).await {
                _ = collector.out.send(Err(reason)).await;
            }
        };

        // Collect in a separate task, so that a slow reader cannot keep the parts paused.
        let (task, cancel_on_drop) = collect.remote_handle();
        self.context.runtime.spawn(task);

        // The tail yields nothing. It only makes the stream own the handle, so that dropping the
        // stream cancels the task.
        let tail = stream::once(cancel_on_drop).filter_map(|()| ready(None));
        chunks.chain(tail).boxed()
    }

    /// Captures the part `name` at this host, and opens a session for the collector.
    pub(super) async fn begin_capture(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<CaptureReply, String> {
        let attached = self.running_part(name)?;
        let capture = attached.operations.capture().await?;
        let form = if capture.pause.is_some() { Form::Logs } else { Form::State };
        let file = attached.part.active_file();

        // A capture keeps the part's directory locked, so its session must close when the part
        // stops.
        let ended = async move { drop(attached.operations.stopped().await) };
        Ok(CaptureReply { session: self.open_session(capture, ended), form, file })
    }
}

impl Collector {
    async fn collect(&mut self, selection: &Selection) -> Result<(), String> {
        if let Some(reason) = self.host.view().why_not_established() {
            return Err(reason);
        }

        let mut catalog = self.host.context.catalog.lock().clone();
        // A cluster that is restored elsewhere must not dial the addresses of this one.
        catalog.agreement = Agreement::default();
        catalog.incarnations.clear();

        // A local part, which has no peers, is listed as `name@host` for each host. Merge these.
        let mut parts: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
        for (key, members) in &catalog.parts {
            parts.entry(key.split('@').next().unwrap_or(key)).or_default().extend(members);
        }

        // A running part can be missing from the catalog if saving the catalog has failed.
        let view = self.host.view();
        for part in view.answers.values().chain([&view.own]).flat_map(|host| &host.active) {
            parts.entry(&part.name).or_default();
        }

        self.check_custom_parts(selection)?;
        selection.check(parts.keys().copied())?;
        parts.retain(|name, _| selection.includes(name));

        let wall_millis = self.host.context.runtime.wall_millis();
        self.write(Block::Head { wall_millis, catalog: catalog.clone() }).await?;
        for (name, initial_members) in parts {
            let is_local = !catalog.parts.contains_key(name);
            let members = self.members_of(name, &initial_members, is_local);
            let collected = self.collect_part(name, members).await;
            collected.map_err(|reason| format!("cannot back up `{name}`: {reason}"))?;
        }
        self.write(Block::End { omissions: self.omissions.clone() }).await
    }

    /// Fails if the backup would silently lack the data of a custom part.
    fn check_custom_parts(&mut self, selection: &Selection) -> Result<(), String> {
        for attached in self.host.attached() {
            let name = attached.part.name();
            let has_data = attached.operations.custom().is_some_and(Operable::has_data);
            if !has_data || !selection.includes(name) {
                continue;
            }

            let omission = format!("`{name}`: this part does not support backups");
            if !self.is_forced {
                return Err(format!("cannot back up {omission}"));
            }
            self.omissions.push(omission);
        }
        Ok(())
    }

    /// Returns the nodes that may have acknowledged data of a part.
    fn members_of(
        &self,
        name: &str,
        initial_members: &BTreeSet<NodeId>,
        is_local: bool,
    ) -> BTreeSet<NodeId> {
        let mut members: BTreeSet<NodeId> =
            self.statuses.of_part(name).flat_map(|(_, part)| part.members.clone()).collect();

        // The statuses do not name all members of a local part, or of a part that runs nowhere.
        if is_local || members.is_empty() {
            // Assume that an unreachable host still has the part.
            let is_silent = |node: &&NodeId| matches!(self.statuses.0.get(node), Some(Err(_)));
            members.extend(initial_members.iter().filter(is_silent));

            let hosts = self.statuses.0.values().flatten();
            members.extend(hosts.filter(|host| host.unopened.contains(name)).map(|host| host.node));
        }
        members
    }

    async fn collect_part(&mut self, name: &str, members: BTreeSet<NodeId>) -> Result<(), String> {
        if members.is_empty() {
            self.omissions.push(format!("`{name}`: no host runs it"));
            return Ok(());
        }
        let sources = self.open_captures(name, &members).await?;

        // The sources are downloaded one by one. `resume` doubles as a keepalive for those that
        // wait.
        let runtime = self.host.context.runtime.clone();
        let keep_open = async {
            loop {
                runtime.sleep(KEEP_OPEN_INTERVAL).await;
                join_all(sources.iter().map(Source::resume)).await;
            }
        };

        let download = async {
            for source in &sources {
                self.download(source, &members)
                    .await
                    .map_err(|why| format!("{}: {why}", source.node))?;
            }
            Ok(())
        };

        match select(pin!(download), pin!(keep_open)).await {
            Either::Left((result, _)) => result,
            Either::Right((never, _)) => never,
        }
    }

    /// Opens the captures that make up the part. All members have resumed when this returns.
    async fn open_captures(
        &mut self,
        name: &str,
        members: &BTreeSet<NodeId>,
    ) -> Result<Vec<Source>, String> {
        // Try ready members first. Skip those that are known to be down, because waiting for them
        // would keep the others paused.
        let mut missing = BTreeMap::new();
        let mut candidates = Vec::new();
        for node in members {
            match self.statuses.live_part(*node, name) {
                Ok(part) if part.is_ready => candidates.insert(0, *node),
                Ok(_) => candidates.push(*node),
                Err(reason) => {
                    missing.insert(*node, reason);
                }
            }
        }

        // The first capture shows whether one member has the whole part.
        let mut sources = Vec::new();
        while sources.is_empty() && !candidates.is_empty() {
            let node = candidates.remove(0);
            match Source::begin(&self.host, node, name).await {
                Ok(source) if source.capture.form == Form::State => return Ok(vec![source]),
                Ok(source) => sources.push(source),
                Err(reason) => {
                    missing.insert(node, reason);
                }
            }
        }

        // The first capture holds only one member's logs, so all other members are needed too.
        let others = join_all(candidates.iter().map(|node| Source::begin(&self.host, *node, name)));
        for (node, capture) in candidates.iter().zip(others.await) {
            match capture {
                Ok(source) => sources.push(source),
                Err(reason) => {
                    missing.insert(*node, reason);
                }
            }
        }

        // Resume only now, so that all members were paused at the same moment. If a pause has timed
        // out in the meantime, its `resume` fails, and so does the backup.
        let resumed = join_all(sources.iter().map(Source::resume)).await;
        for (node, reason) in missing {
            // Without any member, the backup would lack the whole part.
            let is_silent = matches!(self.statuses.0.get(&node), Some(Err(_)));
            let is_local = self.host.context.catalog.lock().local_parts().any(|it| it.name == name);
            let is_skipped =
                self.skips_silent_hosts && is_silent && (is_local || !sources.is_empty());
            if !self.is_forced && !is_skipped {
                return Err(format!(
                    "{node}: {reason}; name other parts, or force a backup without it"
                ));
            }
            self.omissions.push(format!("`{name}` at {node}: {reason}"));
        }
        resumed.into_iter().collect::<Result<(), _>>()?;
        Ok(sources)
    }

    /// Downloads one capture, and writes it as a section of the backup.
    async fn download(
        &mut self,
        source: &Source,
        members: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let CaptureReply { session, form, ref file } = source.capture;
        let section =
            Section { node: source.node, form, file: file.clone(), members: members.clone() };
        self.write(Block::Section(section)).await?;

        for number in 0.. {
            let request = Request::Chunk { session, number };
            let fetch = || source.host.call(source.node, &request, Duration::MAX);
            let chunk = fetch_chunk(&source.host.context.runtime, fetch).await?;
            if chunk.is_empty() {
                break;
            }
            self.write(Block::Data(chunk)).await?;
        }
        Ok(())
    }

    async fn write(&mut self, block: Block) -> Result<(), String> {
        let bytes = self.writer.encode(&block);
        self.out.send(Ok(bytes)).await.map_err(|_| "the backup was canceled".to_owned())
    }
}

impl Source {
    async fn begin(host: &Arc<Shared>, node: NodeId, name: &str) -> Result<Self, String> {
        let request = Request::Capture { part: name.to_owned() };
        let capture = host.call(node, &request, CAPTURE_WITHIN).await?;
        Ok(Self { host: Arc::clone(host), node, capture })
    }

    async fn resume(&self) -> Result<(), String> {
        let request = Request::Resume { session: self.capture.session };
        let resumed = self.host.call(self.node, &request, KEEP_OPEN_INTERVAL).await;
        resumed.map_err(|reason| format!("{}: {reason}", self.node))
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        let host = Arc::clone(&self.host);
        let node = self.node;
        let request = Request::Close { session: self.capture.session };
        self.host.context.runtime.spawn(async move {
            // If this call fails, the session expires on its own.
            _ = host.call::<()>(node, &request, KEEP_OPEN_INTERVAL).await;
        });
    }
}

impl fmt::Debug for Capture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Capture").finish_non_exhaustive()
    }
}

/// The maximum size of a chunk. Smaller chunks need more round trips, and larger ones delay the
/// other admin calls on the same connection.
pub(crate) const CHUNK_BYTES: usize = 512 << 10;

const KEEP_OPEN_INTERVAL: Duration = Duration::from_secs(20);

/// The timeout for opening a capture. It is long because a `Node` first encodes its whole state.
const CAPTURE_WITHIN: Duration = Duration::from_secs(600);
