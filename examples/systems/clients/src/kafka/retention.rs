//! Retention by size and by time, as consumers see it.

use quorate_harness::wait;

use super::client::{Client, IDEMPOTENT};
use super::cluster::{BROKERS, Cluster, EARLIEST, LATEST, RECOVERY_SECONDS};
use super::{messages, usage};
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    report.case("retention.bytes keeps the newest messages, and frees the disks", by_size(cluster));
    report.case("an offset before the start is out of range", before_the_start(cluster));
    report.case("retention.ms empties an idle topic", by_time(cluster));
    report.case("its offsets continue after a restart", continue_after_restart(cluster));
    Ok(())
}

fn by_size(cluster: &Cluster<'_>) -> Result<(), String> {
    cluster.create("sized", 1, &format!("retention.bytes={KEPT_BYTES} segment.bytes=2097152"))?;
    let empty_bytes = usage::greatest(|id| usage::disk_bytes(cluster, id))?;
    let sent = messages::numbered(0..COUNT);
    Client::Kcat.produce(cluster, "sized", IDEMPOTENT, &sent)?;
    wait::until(RECOVERY_SECONDS, || {
        for id in BROKERS {
            let bytes = usage::disk_bytes(cluster, id)?.saturating_sub(empty_bytes);
            ensure(bytes < 3 * KEPT_BYTES, &format!("broker {id} has {bytes} bytes on disk"))?;
        }
        let kept = messages::read_all(cluster, "sized")?;
        let bytes: u64 = kept.iter().map(|message| message.text.len() as u64).sum();
        let is_near = (KEPT_BYTES / 2..2 * KEPT_BYTES).contains(&bytes);
        ensure(is_near, &format!("{bytes} bytes can be read"))?;
        let first = Client::Kcat.offset_at(cluster, "sized", EARLIEST)?;
        let first = usize::try_from(first).map_err(|_| format!("the first offset is {first}"))?;
        let newest = sent.iter().skip(first);
        ensure(kept.iter().map(|it| &it.text).eq(newest), "other messages than the newest remain")
    })
}

fn before_the_start(cluster: &Cluster<'_>) -> Result<(), String> {
    let consumer = cluster.kcat("-C -t sized -p 0 -o 0 -e -X auto.offset.reset=error")?;
    ensure_contains(&consumer.finish(COMMAND_SECONDS)?.stderr, "Offset out of range")
}

fn by_time(cluster: &Cluster<'_>) -> Result<(), String> {
    let sent = messages::numbered(0..100);
    for (topic, milliseconds) in [("lasting", 3_600_000), ("brief", 1000)] {
        cluster.create(topic, 1, &format!("retention.ms={milliseconds}"))?;
        Client::Kcat.produce(cluster, topic, IDEMPOTENT, &sent)?;
    }
    wait::until(RECOVERY_SECONDS, || {
        ensure_equal(Client::Kcat.offset_at(cluster, "brief", EARLIEST)?, 100)
    })?;
    ensure_equal(messages::read_all(cluster, "brief")?.len(), 0)?;
    messages::ensure_exactly_once(&messages::read_all(cluster, "lasting")?, &sent)
}

fn continue_after_restart(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.restart_all("brief")?;
    Client::Kcat.produce(cluster, "brief", IDEMPOTENT, &messages::numbered(100..110))?;
    ensure_equal(Client::Kcat.offset_at(cluster, "brief", LATEST)?, 110)
}

const KEPT_BYTES: u64 = 5_000_000;

/// About eight times `KEPT_BYTES`.
const COUNT: u64 = 200_000;
