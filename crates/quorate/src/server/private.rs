//! The private host that `start` runs for a single handle. It has one part, `main`.

use std::sync::Arc;

use quorate_core::Runtime as _;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;

use super::config::MAIN;
use super::{Config, Host};

#[doc(hidden)]
impl Host {
    /// Starts a host, and lets `open` open its part `main`. The host ends with that part. If `open`
    /// fails, the port and the directory are free again.
    ///
    /// Without a `runtime`, the host uses the threads that the hosts of a process share.
    pub async fn start_private<T, E: From<StartError>, F: Future<Output = Result<T, E>>>(
        config: Config,
        runtime: Option<AnyRuntime>,
        open: impl FnOnce(Self, &'static str) -> F,
    ) -> Result<T, E> {
        let mut builder = Self::builder(config);
        builder.runtime = runtime;
        let host = Self { is_private: true, ..builder.start().await? };

        let opened = open(host.clone(), MAIN).await;
        match &opened {
            Ok(_) => host.stop_with_main_part(),
            Err(_) => host.stop().await,
        }
        opened
    }

    /// Waits until a private host has ended. Call this once its part has. Other hosts keep running.
    pub async fn stopped_if_private(&self) {
        if self.is_private {
            self.stopped().await;
        }
    }

    fn stop_with_main_part(&self) {
        let main = self.shared.registry.lock().attached.get(MAIN).cloned();
        let main = main.expect("`open` has attached the part");

        // The task must not keep the host running.
        let alive = Arc::downgrade(&self.alive);
        self.shared.context.runtime.spawn(async move {
            _ = main.operations.stopped().await;
            if let Some(alive) = alive.upgrade() {
                alive.close_channel();
            }
        });
    }
}
