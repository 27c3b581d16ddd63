//! The work of a running node on the files beside its log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_consensus::Index;

use crate::engine::admin::status::Status;
use crate::engine::config::NodeConfig;
use crate::engine::error::{StartError, StopError};
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::server::directory;

/// The directory of a running node.
#[derive(Debug)]
pub(crate) struct Files {
    config: NodeConfig,
    /// Locked during each write, so that none reaches a directory that the node has given up.
    is_closed: Mutex<bool>,
    used_bytes: AtomicU64,
    /// Why the last write has failed.
    error: Mutex<Option<String>>,
}

impl Files {
    pub(crate) fn new(config: NodeConfig) -> Self {
        let used_bytes = AtomicU64::new(0);
        Self { config, is_closed: Mutex::new(false), used_bytes, error: Mutex::new(None) }
    }

    /// Ends once `numbers` are durable. Tries again after each failure, such as on a full disk.
    pub(crate) async fn store(self: &Arc<Self>, numbers: &DirectoryNumbers) {
        let runtime = self.config.runtime();
        loop {
            let files = Arc::clone(self);
            let numbers = numbers.clone();
            if runtime.blocking(move || files.try_store(&numbers)).await.unwrap_or(false) {
                return;
            }
            runtime.sleep(RETRY_AFTER).await;
        }
    }

    /// Measures the directory again and again. Never ends.
    pub(crate) async fn keep_measuring(self: Arc<Self>) {
        let runtime = self.config.runtime();
        loop {
            runtime.sleep(MEASURE_INTERVAL).await;
            let files = Arc::clone(&self);
            // This fails only while the runtime ends.
            _ = runtime.blocking(move || files.inspect()).await;
        }
    }

    /// Ends the writes of the running node. Blocks.
    pub(crate) fn close(&self) {
        *lock(&self.is_closed) = true;
    }

    /// Notes how far the node has come and why it has ended. Blocks. Errors are ignored: no start
    /// depends on these notes for safety.
    pub(crate) fn note_end(&self, applied: Index, reason: Option<&StopError>) {
        let config = &self.config;
        _ = directory::raise_applied(config, applied);
        match reason {
            Some(StopError::Replaced) => _ = directory::write_replaced(config),
            Some(StopError::Yielded { .. }) => _ = directory::write_yielded(config),
            Some(StopError::NotSkipped { index, .. }) => {
                if let Ok(mut skips) = directory::read_skips(config) {
                    skips.retain(|skip| skip.index != *index);
                    _ = directory::write_skips(config, &skips);
                }
            }
            _ => {}
        }
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        status.disk_bytes = self.used_bytes.load(Ordering::Relaxed);
        status.warnings.extend(lock(&self.error).clone());
    }

    /// Blocks.
    pub(crate) fn measure_size(&self) {
        self.used_bytes.store(directory::used_bytes(&self.config), Ordering::Relaxed);
    }

    /// Blocks.
    fn inspect(&self) {
        self.measure_size();

        let is_closed = lock(&self.is_closed);
        if !*is_closed {
            directory::keep_reserve(&self.config);
        }
    }

    fn try_store(&self, numbers: &DirectoryNumbers) -> bool {
        let is_closed = lock(&self.is_closed);
        if *is_closed {
            return false;
        }
        let error = directory::write_directory_numbers(&self.config, numbers).err();
        *lock(&self.error) = error.as_ref().map(|error| match error {
            StartError::Folder { source, .. } => {
                format!("{error}, for which empty nodes wait: {source}")
            }
            _ => error.to_string(),
        });
        error.is_none()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Shorter than the usual interval of scrapes.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);
