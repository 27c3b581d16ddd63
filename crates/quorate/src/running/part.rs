//! Runs a `Running` as a part of a host, by implementing the host's `Operations` for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{BoxFuture, FutureExt as _, ready, select};
use quorate_core::{NodeId, RequestError};
use quorate_transport::Tokio;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;

use crate::running::Running;
use crate::server::{Capture, MemberChange, Opening, Operations, PartStatus, Roster};

/// The hooks through which a typed handle extends the [`Operations`] that all cores share.
#[doc(hidden)]
pub trait Family<P, A>: Send + Sync + 'static {
    /// See [`Operations::acknowledges_alone`].
    const ACKNOWLEDGES_ALONE: bool = false;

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

    /// See [`Operations::prepare_removal`]. Runs on the thread of the core.
    fn prepare_removal(_: &mut P, _: &mut A) -> Result<(), String> {
        Ok(())
    }

    /// Follows `prepare_removal`, and waits until the peers have the data.
    fn hand_over(&self) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// See [`Operations::cancel_removal`]. Runs on the thread of the core.
    fn cancel_removal(_: &mut P, _: &mut A) {}

    /// See [`Operations::change`].
    fn change(&self, _: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// See [`Operations::learn_member`].
    fn learn_member(&self, _: NodeId, _: String) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    /// See [`Operations::handle_new_hosts`].
    fn handle_new_hosts(&self) {}
}

impl<P, A> Family<P, A> for () {}

struct CoreOperations<R, F> {
    running: R,
    family: F,
    /// Whether the host was listed as removed when the hosts last changed.
    was_removed: AtomicBool,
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
        let operations =
            CoreOperations { running: self.clone(), family, was_removed: AtomicBool::new(false) };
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
    /// Makes the part unready unless it is connected to a majority of its members.
    #[doc(hidden)]
    pub fn require_majority(&mut self) {
        if 2 * self.unreachable.len() >= self.members.len() {
            self.set_unready("it cannot reach a majority of its members");
        }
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

    fn learn_member(&self, node: NodeId, address: String) -> BoxFuture<'_, ()> {
        self.family.learn_member(node, address)
    }

    fn roster(&self) -> BoxFuture<'_, Option<Roster>> {
        let members = self.running.environment().addresses();
        ready(Some(Roster { identity: None, members })).boxed()
    }

    fn acknowledges_alone(&self) -> bool {
        F::ACKNOWLEDGES_ALONE
    }

    fn prepare_removal(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.running.at_once(F::prepare_removal).await.map_err(|_| "it has stopped")??;
            self.family.hand_over().await
        })
    }

    fn cancel_removal(&self) -> BoxFuture<'_, ()> {
        self.running.at_once(F::cancel_removal).map(drop).boxed()
    }

    fn handle_new_hosts(&self) {
        self.family.handle_new_hosts();

        // `Leave` is not stored, and a host that was down never received it. So ask the catalog.
        let is_removed = self.running.environment().part().is_host_removed();
        let was_removed = self.was_removed.swap(is_removed, Ordering::Relaxed);

        // A command runs even if its receiver is dropped.
        match (was_removed, is_removed) {
            (false, true) => drop(self.running.at_once(F::prepare_removal)),
            (true, false) => drop(self.running.at_once(F::cancel_removal)),
            _ => {}
        }
    }

    fn capture(&self) -> BoxFuture<'_, Result<Capture, String>> {
        Box::pin(async {
            let node = &self.running.shared.node;
            let barrier = node.barrier.upgrade().ok_or("it has stopped")?;
            barrier.capture(&node.environment).await.map_err(|error| error.to_string())
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        self.running.at_once(F::prepare_stop).then(|_| self.running.stop()).boxed()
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
