//! Runs a `Running` as a part of a host, by implementing the host's `Operations` for it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{BoxFuture, FutureExt as _, ready, select};
use quorate_core::{NodeId, RequestError};
use quorate_transport::Tokio;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;

use crate::running::Running;
use crate::server::{
    Capture, MemberChange, Opening, Operations, Part, PartStatus, Risk, Role, Roster,
};

/// The hooks through which a typed handle extends the [`Operations`] that all cores share.
#[doc(hidden)]
pub trait Family<P, A>: Send + Sync + 'static {
    /// Adds the handle's details to the status. Runs on the thread of the core.
    fn describe(_: &mut P, _: &mut A, _: &mut PartStatus) {}

    /// See [`Operations::metrics`]. Runs on the thread of the core.
    #[must_use]
    fn metrics(_: &mut P, _: &mut A) -> String {
        String::new()
    }

    /// See [`Operations::ping`]. Override this if user code runs outside the core's thread.
    fn ping(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    /// Runs on the thread of the core, before the host stops it.
    fn prepare_stop(_: &mut P, _: &mut A) {}

    /// Hands over what the part leads, before the host stops it.
    fn step_down(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    /// Says whether the part must refuse work of which it would have the only copy. Runs on the
    /// thread of the core, before the user's first request and before each `drain`.
    fn set_draining(_: &mut P, _: &mut A, _is_draining: bool) {}

    /// See [`Operations::drain`].
    fn drain(&self, part: &Part) -> BoxFuture<'_, Risk>;

    /// See [`Operations::loss_without`].
    fn loss_without(&self, part: &Part, node: NodeId, has_drained: bool) -> BoxFuture<'_, Risk>;

    /// See [`Operations::members`].
    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, Role>>> {
        ready(None).boxed()
    }

    /// See [`Operations::change`].
    fn change(&self, _: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// See [`Operations::handle_new_hosts`].
    fn handle_new_hosts(&self) {}
}

/// The core of a user, whose members are fixed.
impl<P, A> Family<P, A> for () {
    fn drain(&self, part: &Part) -> BoxFuture<'_, Risk> {
        ready(Risk::of_fixed_member(part, part.node())).boxed()
    }

    fn loss_without(&self, part: &Part, node: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        ready(Risk::of_fixed_member(part, node)).boxed()
    }
}

struct CoreOperations<R, F> {
    running: R,
    family: F,
}

impl<P: 'static, A: 'static> Running<P, A> {
    /// Registers the core with its host, and returns the user's handle.
    ///
    /// A held part is released only after this call, so make no request before it. `family` must
    /// not own the returned handle, because the reference cycle would keep the host running.
    #[doc(hidden)]
    pub async fn attach(
        self,
        opening: Opening,
        family: impl Family<P, A>,
    ) -> Result<Self, StartError> {
        let operations = CoreOperations { running: self.clone(), family };
        let host = opening.attach(operations).await?;
        Ok(Self { host: Some(host), ..self })
    }
}

#[doc(hidden)]
impl<P, A> Running<P, A> {
    /// Waits up to 10 s for the host to release the part. Every read that bypasses `request` must
    /// call this, or it could return the empty state of a held part.
    pub async fn released(&self) -> Result<(), RequestError> {
        let part = self.environment().part();
        if !part.serves_while_held() {
            part.wait_for_release().await.map_err(|reason| RequestError::NotReady { reason })?;
        }
        match self.environment().foreign_directory() {
            Some(reason) => Err(RequestError::NotReady { reason }),
            None => Ok(()),
        }
    }

    #[must_use]
    pub fn is_held(&self) -> bool {
        self.environment().hold_reason().is_some()
    }

    /// Waits while the part is held, however long that takes.
    pub async fn until_release(&self) {
        while self.released().await.is_err() {
            // On a host that is not a member, `released` fails immediately, so avoid a busy loop.
            self.runtime().sleep(Duration::from_secs(1)).await;
        }
    }

    /// Like `spawn`, for a future that runs user code and may block. Outside a simulation, it gets
    /// its own thread, in the context of the caller's tokio runtime.
    pub fn spawn_for_user<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl FnOnce(Self) -> F,
    ) -> Result<(), StartError> {
        if self.runtime().is_simulated() {
            self.spawn(task);
            return Ok(());
        }

        let task = select(self.shared.node.ending.clone(), task(self.non_owning_clone()).boxed());
        AnyRuntime::new(Tokio).spawn_thread(task.map(drop).boxed()).map_err(StartError::Thread)
    }

    /// Like `with`, but ignores `max_requests` and runs even while the part is held. The receiver
    /// fails if the core has stopped.
    pub fn at_once<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, answer) = oneshot::channel();
        _ = self.post(move |core, application, _| _ = sender.send(command(core, application)));
        answer
    }
}

impl PartStatus {
    /// Makes the part unready unless it is connected to a majority of its `members`. Its peers may
    /// include further nodes from the settings.
    #[cfg(any(feature = "consensus", feature = "replication"))]
    pub(crate) fn require_majority(&mut self, members: &[NodeId]) {
        let silent = members.iter().filter(|node| self.unreachable.contains_key(node));
        if 2 * silent.count() >= members.len() {
            self.set_unready("it cannot reach a majority of its members");
        }
    }
}

impl<P: 'static, A: 'static, F: Family<P, A>> CoreOperations<Running<P, A>, F> {
    /// Tells the core whether the part drains, and returns that. The command reads the record
    /// itself, so that a late one cannot bring back an earlier answer.
    fn follow_draining(&self) -> oneshot::Receiver<bool> {
        let part = self.running.environment().part().clone();
        self.running.at_once(move |core, application| {
            let is_draining = part.is_draining();
            F::set_draining(core, application, is_draining);
            is_draining
        })
    }
}

impl<P: 'static, A: 'static, F: Family<P, A>> Operations for CoreOperations<Running<P, A>, F> {
    fn ping(&self) -> BoxFuture<'_, ()> {
        self.running.at_once(|_, _| ()).then(|_| self.family.ping()).boxed()
    }

    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        let network = self.running.status();
        let peers = network.connected.iter().chain(network.unreachable.keys());
        status.members = peers.copied().chain([network.node]).collect();
        status.unreachable = network.unreachable;
        status.warnings.extend(network.warnings);

        if let Some(impairment) = self.running.impairment() {
            status.set_unready(impairment);
        }
        if let Err(RequestError::NotReady { reason }) = self.running.environment().check_original()
        {
            status.set_unready(reason);
        }
        if self.running.environment().is_disk_full() {
            status.set_unready("its disk is full");
        }
        status.is_stalled = !status.is_ready;

        // The core may stop before it runs the command.
        let mut fallback = status.clone();
        fallback.set_unready("it is stopping");

        let described = self.running.at_once(move |core, application| {
            F::describe(core, application, &mut status);
            status
        });
        described.map(|described| described.unwrap_or(fallback)).boxed()
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        let status = self.running.status();
        let counters = [
            ("refused_connections", "Handshakes that were refused", status.refused_connections),
            ("bad_frames", "Messages that were invalid, or of another cluster", status.bad_frames),
        ];
        let texts = counters.map(|(name, help, count)| crate::server::counter(name, help, count));
        let family_metrics = self.running.at_once(F::metrics);
        family_metrics.map(move |text| texts.concat() + &text.unwrap_or_default()).boxed()
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        self.family.change(change)
    }

    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, Role>>> {
        self.family.members()
    }

    fn roster(&self) -> BoxFuture<'_, Option<Roster>> {
        let members = self.running.environment().addresses();
        ready(Some(Roster { identity: None, members })).boxed()
    }

    fn drain(&self) -> BoxFuture<'_, Risk> {
        Box::pin(async {
            if self.follow_draining().await != Ok(true) {
                return Risk::Unsure("it has not begun to drain".to_owned());
            }
            self.family.drain(self.running.environment().part()).await
        })
    }

    fn loss_without(&self, node: NodeId, has_drained: bool) -> BoxFuture<'_, Risk> {
        self.family.loss_without(self.running.environment().part(), node, has_drained)
    }

    fn handle_new_hosts(&self) {
        self.family.handle_new_hosts();
        // A command runs even if its receiver is dropped.
        drop(self.follow_draining());
    }

    fn capture(&self) -> BoxFuture<'_, Result<Capture, String>> {
        Box::pin(async {
            let node = &self.running.shared.node;
            let barrier = node.barrier.upgrade().ok_or("it has stopped")?;
            barrier.capture(&node.environment).await.map_err(|error| error.to_string())
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.family.step_down().await;
            _ = self.running.at_once(F::prepare_stop).await;
            self.running.stop().await;
        })
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.running.stopped().await.map_err(|error| match std::error::Error::source(&error) {
                Some(cause) => format!("{error}: {cause}"),
                None => error.to_string(),
            })
        })
    }
}
