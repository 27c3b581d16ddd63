//! A deterministic replacement for `tokio::sync::watch`: one task changes a value, and others wait
//! for changes.
//!
//! Tokio's channel wakes its receivers in random order, so simulations would not be reproducible.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

pub(super) struct Sender<T>(Arc<Shared<T>>);

#[derive(Clone)]
pub(super) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen_version: u64,
}

/// The sender was dropped.
pub(super) struct Closed;

struct Shared<T> {
    value: RwLock<T>,
    version: AtomicU64,
    is_closed: AtomicBool,
    changed: Notify,
}

impl<T> Sender<T> {
    pub(super) fn new(value: T) -> Self {
        Self(Arc::new(Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            changed: Notify::new(),
        }))
    }

    pub(super) fn subscribe(&self) -> Receiver<T> {
        Receiver {
            shared: Arc::clone(&self.0),
            seen_version: self.0.version.load(Ordering::SeqCst),
        }
    }

    pub(super) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    pub(super) fn send_replace(&self, value: T) {
        self.send_modify(|present| *present = value);
    }

    pub(super) fn send_modify(&self, change: impl FnOnce(&mut T)) {
        let mut value = self.0.value.write();
        change(&mut value);
        self.0.version.fetch_add(1, Ordering::SeqCst);
        drop(value);
        self.0.changed.notify_waiters();
    }
}

impl<T> Receiver<T> {
    pub(super) fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read();
        self.seen_version = self.shared.version.load(Ordering::SeqCst);
        value
    }

    /// Waits for a change after the last `borrow_and_update`.
    pub(super) async fn changed(&self) -> Result<(), Closed> {
        loop {
            // Create the future before checking, so that a concurrent notification is not missed.
            let notified = self.shared.changed.notified();
            if self.shared.version.load(Ordering::SeqCst) != self.seen_version {
                return Ok(());
            }
            if self.is_closed() {
                return Err(Closed);
            }
            notified.await;
        }
    }

    /// Waits until `find` returns `Some` for the current value.
    pub(super) async fn wait_for<R>(mut self, find: impl Fn(&T) -> Option<R>) -> Result<R, Closed> {
        while !self.is_closed() {
            if let Some(found) = find(&self.borrow_and_update()) {
                return Ok(found);
            }
            self.changed().await?;
        }
        Err(Closed)
    }

    pub(super) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.shared.is_closed.load(Ordering::SeqCst)
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::SeqCst);
        self.0.changed.notify_waiters();
    }
}
