//! The background work of a member.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate::ReadError;
use quorate::coordination::{Command, Failed, Limits, Store};
use tokio::time::{Instant, sleep};

use super::{Facts, Member};
use crate::services::{alarms, members};

/// Never ends.
pub(super) async fn run(member: Arc<Member>) {
    let observed = Arc::clone(&member);
    // The node calls this closure after each change, and before it answers the writer.
    let observing = member.node().wait_for(move |store| {
        let has_alarm = alarms::is_raised(store);
        *observed.facts.lock() = Facts {
            revision: store.revision(),
            bytes: store.bytes(),
            quota_bytes: store.limits().max_bytes,
            leases: store.leases().len(),
            has_alarm,
        };
        None::<Infallible>
    });
    let registering = async {
        while register(&member).await != Ok(true) {
            sleep(CHECK_INTERVAL).await;
        }
        member.is_registered.send_replace(true);
        // A member that still starts is not cut off.
        detect_isolation(&member).await;
    };
    _ = tokio::join!(observing, registering);
}

/// Writes the settings that the store lacks. Returns `false` if another member came in between.
async fn register(member: &Member) -> Result<bool, Failed> {
    let store = member.node().read(Store::clone).await?;
    let mut limits = store.limits();
    if limits == Limits::default() {
        limits.max_history_bytes = HISTORY_BYTES;
        limits.max_read_bytes = READ_BYTES;
    }
    limits.max_bytes = member.settings.quota_bytes.unwrap_or(limits.max_bytes);
    limits.max_history_bytes = member.settings.history_bytes.unwrap_or(limits.max_history_bytes);
    let (name, value) = members::own_note(member);
    if store.note(&name) != Some(&value) {
        member.node().write(Command::SetNote { name, value: Some(value) }).await??;
    }
    if limits == store.limits() {
        return Ok(true);
    }
    Ok(member
        .node()
        .write(Command::SetLimits { old: store.limits(), new: limits })
        .await??
        .succeeded)
}

/// Notices that this member has no leader, or does not keep up with it, as with a full disk.
async fn detect_isolation(member: &Member) {
    let mut in_contact_at = Instant::now();
    loop {
        sleep(CHECK_INTERVAL).await;
        if member.has_leader() {
            let read = member.node().read_stale(CUT_OFF_AFTER, |_| ()).await;
            if !matches!(read, Err(ReadError::TooOld { .. })) {
                in_contact_at = Instant::now();
            }
        }
        let is_cut_off = in_contact_at.elapsed() >= CUT_OFF_AFTER;
        member.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        if is_cut_off {
            member.cut_off.notify_waiters();
        }
    }
}

/// Kubernetes expects five minutes of history. This has them for 200 writes of 4 KiB a second.
const HISTORY_BYTES: u64 = 256 << 20;

/// The entries that one write returns, such as the present value after a conflict.
const READ_BYTES: u32 = 16 << 20;

/// Three election timeouts, as in etcd.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
