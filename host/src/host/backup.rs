//! The backup of a cluster. One host collects the captures of all parts into one stream.
//!
//! ```text
//! a replicated state   one member has all of it
//! other cores          all members pause, capture their logs, and resume: see `barrier.rs`
//! ```

mod format;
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
use super::{Host, Shared};

pub use self::format::{BackupInfo, is_backup, verify_backup};
pub(super) use self::format::{Block, BlockReader, BlockWriter, Form, Section};
pub(super) use self::sessions::{Sessions, fetch_piece};

/// The data of a part at one host.
#[doc(hidden)]
#[expect(clippy::exhaustive_structs, reason = "made by the families")]
pub struct Capture {
    pub pieces: BoxStream<'static, Result<Bytes, String>>,
    /// `None` if the pieces have the whole part. Otherwise they are an image of its logs, and the
    /// part acknowledges nothing until this value is dropped.
    pub pause: Option<Box<dyn Send>>,
}

/// The answer to `Request::Capture`.
#[derive(Debug)]
pub(super) struct CaptureReply {
    pub(super) session: u64,
    pub(super) form: Form,
    pub(super) file: PartFile,
}

/// A capture at some host. Dropping it ends its session.
struct Source {
    host: Arc<Shared>,
    node: NodeId,
    capture: CaptureReply,
}

struct Collector {
    host: Arc<Shared>,
    is_forced: bool,
    statuses: Statuses,
    writer: BlockWriter,
    out: mpsc::Sender<Result<Bytes, String>>,
    omissions: Vec<String>,
}

impl Host {
    /// Writes a backup of all parts, with everything that any host has acknowledged before the
    /// call. [`HostBuilder::restore`](crate::HostBuilder::restore) reads it.
    ///
    /// The backup is consistent for each part, but not across parts. A `Node` needs a majority.
    /// Other parts need all their members, and delay their writes for three round trips. No
    /// transaction of `Participant`s is half applied after a restore.
    ///
    /// # Errors
    ///
    /// [`AdminError`]. The written bytes are then no backup.
    pub async fn backup(&self, mut out: impl AsyncWrite + Unpin) -> Result<(), AdminError> {
        let mut pieces = self.shared.backup(Selection::default());
        while let Some(piece) = pieces.next().await {
            out.write_all(&piece.map_err(AdminError::failed)?).await?;
        }
        Ok(out.flush().await?)
    }
}

impl Shared {
    pub(super) fn backup(
        self: &Arc<Self>,
        selection: Selection,
    ) -> BoxStream<'static, Result<Bytes, String>> {
        let (out, pieces) = mpsc::channel(0);
        let host = Arc::clone(self);
        let collect = async move {
            let mut collector = Collector {
                statuses: host.statuses().await,
                host,
                is_forced: selection.is_forced,
                writer: BlockWriter::default(),
                out,
                omissions: Vec::new(),
            };
            if let Err(reason) = collector.collect(&selection).await {
                _ = collector.out.send(Err(reason)).await;
            }
        };

        // A task of its own, so that a slow reader prolongs no pause. It ends with the stream.
        let (task, cancel_on_drop) = collect.remote_handle();
        self.context.runtime.spawn(task);
        pieces.chain(stream::once(cancel_on_drop).filter_map(|()| ready(None))).boxed()
    }

    pub(super) async fn begin_capture(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<CaptureReply, String> {
        let attached = self.running_part(name)?;
        let capture = attached.operations.capture().await?;
        let form = if capture.pause.is_some() { Form::Logs } else { Form::State };
        let file = attached.part.active_file();

        // An image keeps the logs of its part open, and so their directory locked.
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
        // A restore in another place must not dial the addresses of this cluster.
        catalog.hosts.clear();

        // For a part without peers, the catalog has a key at each host.
        let mut parts: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
        for (key, members) in &catalog.parts {
            parts.entry(key.split('@').next().unwrap_or(key)).or_default().extend(members);
        }
        // After a failed write, a part may run without being listed.
        let view = self.host.view();
        for part in view.answers.values().chain([&view.own]).flat_map(|host| &host.active) {
            parts.entry(&part.name).or_default();
        }
        selection.check(parts.keys().copied())?;
        parts.retain(|name, _| selection.includes(name));

        let wall_millis = self.host.context.runtime.wall_millis();
        self.write(Block::Head { wall_millis, catalog: catalog.clone() }).await?;
        for (name, first_members) in parts {
            let is_local = !catalog.parts.contains_key(name);
            let members = self.members_of(name, &first_members, is_local);
            let collected = self.collect_part(name, members).await;
            collected.map_err(|reason| format!("cannot back up `{name}`: {reason}"))?;
        }
        self.write(Block::End { omissions: self.omissions.clone() }).await
    }

    /// Returns the nodes that may have acknowledged data of a part.
    fn members_of(
        &self,
        name: &str,
        first_members: &BTreeSet<NodeId>,
        is_local: bool,
    ) -> BTreeSet<NodeId> {
        let mut members: BTreeSet<NodeId> =
            self.statuses.of_part(name).flat_map(|(_, part)| part.members.clone()).collect();
        if is_local || members.is_empty() {
            // Only the silent host itself could say that it no longer runs the part.
            let is_silent = |node: &&NodeId| matches!(self.statuses.0.get(node), Some(Err(_)));
            members.extend(first_members.iter().filter(is_silent));

            let hosts = self.statuses.0.values().flatten();
            members.extend(hosts.filter(|it| it.unopened.contains(name)).map(|it| it.node));
        }
        members
    }

    async fn collect_part(&mut self, name: &str, members: BTreeSet<NodeId>) -> Result<(), String> {
        if members.is_empty() {
            self.omissions.push(format!("`{name}`: no host runs it"));
            return Ok(());
        }
        let sources = self.begin(name, &members).await?;

        // Later sources wait while the first ones are copied. Repeating `resume` keeps them open.
        let runtime = self.host.context.runtime.clone();
        let keep_open = async {
            loop {
                runtime.sleep(KEEP_OPEN_INTERVAL).await;
                join_all(sources.iter().map(Source::resume)).await;
            }
        };
        let copy = async {
            for source in &sources {
                self.copy(source, &members)
                    .await
                    .map_err(|why| format!("{}: {why}", source.node))?;
            }
            Ok(())
        };
        match select(pin!(copy), pin!(keep_open)).await {
            Either::Left((copied, _)) => copied,
            Either::Right((never, _)) => never,
        }
    }

    /// Returns the captures that together have the part. Its members have resumed by then.
    async fn begin(
        &mut self,
        name: &str,
        members: &BTreeSet<NodeId>,
    ) -> Result<Vec<Source>, String> {
        // A member that is known to be down must not prolong the pause of the others.
        let mut missing = BTreeMap::new();
        let mut candidates = Vec::new();
        for node in members {
            match self.statuses.live_part(*node, name) {
                Ok(part) if part.is_ready => candidates.insert(0, *node),
                Ok(_) => candidates.push(*node),
                Err(reason) => _ = missing.insert(*node, reason),
            }
        }

        // The first capture shows whether one member has the whole part.
        let mut sources = Vec::new();
        while sources.is_empty() && !candidates.is_empty() {
            let node = candidates.remove(0);
            match Source::begin(&self.host, node, name).await {
                Ok(source) if source.capture.form == Form::State => return Ok(vec![source]),
                Ok(source) => sources.push(source),
                Err(reason) => _ = missing.insert(node, reason),
            }
        }
        let others = join_all(candidates.iter().map(|node| Source::begin(&self.host, *node, name)));
        for (node, capture) in candidates.iter().zip(others.await) {
            match capture {
                Ok(source) => sources.push(source),
                Err(reason) => _ = missing.insert(*node, reason),
            }
        }

        // All images are taken, so all members were paused at one moment, unless one has given up.
        let resumed = join_all(sources.iter().map(Source::resume)).await;
        for (node, reason) in missing {
            if !self.is_forced {
                return Err(format!(
                    "{node}: {reason}; name other parts, or force a backup without it"
                ));
            }
            self.omissions.push(format!("`{name}` at {node}: {reason}"));
        }
        resumed.into_iter().collect::<Result<(), _>>()?;
        Ok(sources)
    }

    async fn copy(&mut self, source: &Source, members: &BTreeSet<NodeId>) -> Result<(), String> {
        let CaptureReply { session, form, ref file } = source.capture;
        let section =
            Section { node: source.node, form, file: file.clone(), members: members.clone() };
        self.write(Block::Section(section)).await?;

        for number in 0.. {
            let request = Request::Piece { session, number };
            let fetch = || source.host.call(source.node, &request, Duration::MAX);
            let piece = fetch_piece(&source.host.context.runtime, fetch).await?;
            if piece.is_empty() {
                break;
            }
            self.write(Block::Data(piece)).await?;
        }
        Ok(())
    }

    async fn write(&mut self, block: Block) -> Result<(), String> {
        let bytes = self.writer.encode(&block);
        self.out.send(Ok(bytes)).await.map_err(|_| "its reader has left".to_owned())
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
            // After a failure, the session expires.
            _ = host.call::<()>(node, &request, KEEP_OPEN_INTERVAL).await;
        });
    }
}

impl fmt::Debug for Capture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Capture").finish_non_exhaustive()
    }
}

/// The size of the longest piece. Each takes a round trip, and delays the surveys on its link.
pub(crate) const PIECE_BYTES: usize = 512 << 10;

const KEEP_OPEN_INTERVAL: Duration = Duration::from_secs(20);

/// A `Node` first encodes its whole state.
const CAPTURE_WITHIN: Duration = Duration::from_secs(600);
