//! Takes a backup under load, restores it, and adds its content to the history.

use std::collections::BTreeMap;
use std::fs::{self, File};

use futures::future::try_join_all;
use quorate::{Config, NodeId, Right};

use crate::Outcome;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::history::Operation;
use crate::load::Load;
use crate::register::KEYS;

/// The restored keys count as reads that lasted as long as the backup. The history is therefore
/// linearizable only if the backup has each write that was acknowledged before, and invents none.
pub(crate) async fn take_and_restore(
    cluster: &mut Cluster,
    load: &Load,
    source: NodeId,
) -> Outcome<()> {
    let site = cluster.site.clone();
    let path = site.root.join("backup");
    let take = async |cluster: &Cluster| {
        let called = load.now();
        cluster.admin(&[source])?.backup().await?.save(&path).await?;
        Ok(called..load.now())
    };
    let span = cluster.retry("a backup", take).await?;

    let addresses = cluster.free_addresses();
    let settings = site.configure(RESTORED, &BTreeMap::from([(RESTORED, addresses)]))?;
    quorate::restore(&Config::from_file(&settings)?, File::open(&path)?)?;
    let mut process = cluster.processes.spawn(RESTORED.0, &mut site.command(&settings)?)?;
    let client = Client::new(site.target, site.client_config(Right::Reader, &[addresses.clients]))?;
    let read_all =
        async |_: &Cluster| Ok(try_join_all((0..KEYS).map(|key| client.read(key))).await?);
    let readings = cluster.retry("the restored node", read_all).await;
    if let Some(status) = process.try_wait()? {
        return Err(cluster.ended(RESTORED, status));
    }
    load.record_all(Operation::ReadBackup, span, &readings?);

    drop(process);
    Ok(fs::remove_dir_all(site.data(RESTORED))?)
}

/// The only member of each restored cluster.
const RESTORED: NodeId = NodeId(1_000_000);
