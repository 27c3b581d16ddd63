//! Stream processors that keep their state in compacted topics.

pub(super) mod faust;
pub(super) mod quixstreams;

use super::cluster::Cluster;
use crate::scripts::Scripts;

/// Installs the frameworks apart from the clients, because quixstreams needs an older
/// `confluent-kafka`, and Faust an older `aiokafka`.
fn install(cluster: &Cluster<'_>) -> Result<Scripts, String> {
    Scripts::install(cluster.programs.context, "kafka/streams", PACKAGES, &[])
}

const PACKAGES: &[&str] = &[
    "aiokafka==0.14.0",
    "confluent-kafka==2.12.2",
    "faust-streaming==0.15.3",
    "quixstreams==3.28.1",
];
