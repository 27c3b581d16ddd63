//! Each client finds offsets by time.

use super::client::{Client, LIBRARIES};
use super::cluster::Cluster;
use super::fetch::Fetch;
use super::producing::CODECS;
use crate::report::{Report, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    // The records are dated 1970, so any retention by time would remove them.
    cluster.create(TOPIC, 1, "retention.ms=-1")?;
    cluster.workload(&format!("stamp {TOPIC} none {BATCHES}"))?;
    for client in [Client::Kcat].into_iter().chain(LIBRARIES) {
        report.case(&format!("{client} finds offsets by time"), search(cluster, client));
    }
    for codec in &CODECS[1..] {
        report.case(
            &format!("{codec}: a time is found within a batch"),
            within_batch(cluster, codec),
        );
    }
    cluster.restart_all(TOPIC)?;
    report.case("the answers are the same after a restart", search(cluster, Client::Kcat));
    Ok(())
}

fn search(cluster: &Cluster<'_>, client: Client) -> Result<(), String> {
    for (time, offset) in EXPECTED {
        let found = client.offset_at(cluster, TOPIC, time)?;
        ensure_equal(found, offset).map_err(|why| format!("at {time} ms:\n{why}"))?;
    }
    Ok(())
}

fn within_batch(cluster: &Cluster<'_>, codec: &str) -> Result<(), String> {
    cluster.create(codec, 1, "retention.ms=-1")?;
    let times: Vec<_> = (1..=100).map(|second| format!("{second}000")).collect();
    cluster.workload(&format!("stamp {codec} {codec} {}", times.join(",")))?;

    let leader = cluster.wait_in_sync(codec)?[0];
    let stored = Fetch::send(&cluster.address(leader), codec, 70)?.first_codec()?;
    ensure_equal(CODECS.get(stored).copied(), Some(codec))?;
    ensure_equal(Client::Kcat.offset_at(cluster, codec, 71_000)?, 70)
}

const TOPIC: &str = "stamped";

/// The times of the records in four batches. The clock goes back in the third one.
const BATCHES: &str = "100,200,300 400,500,600 150,250 700,800";

const EXPECTED: [(i64, i64); 6] = [(50, 0), (250, 2), (400, 3), (500, 4), (650, 8), (801, -1)];
