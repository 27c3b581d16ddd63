//! Creates the first metadata of a cluster, which has the schema of 0.1.1 after an upgrade.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_systems::Failure;
use tokio::time::sleep;

use super::amending::NEWER_ROWS;
use super::{Node, TICK, list};
use crate::call::{Call, Founder};
use crate::consensus::Register;
use crate::metadata::Metadata;
use crate::released::{NO_STORES, SCHEMA, check_epochs, convert_schema, find_stores};
use crate::uuid::random;

impl Node {
    /// Returns once this node has metadata, which may also come from an existing cluster.
    pub(super) async fn found(&self) -> Result<(), Failure> {
        let arrival = async {
            while self.metadata().is_err() {
                sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = arrival => Ok(()),
            failed = self.keep_founding() => failed,
        }
    }

    async fn keep_founding(&self) -> Result<(), Failure> {
        let founders = &self.identity.founders;
        let is_upgraded = !find_stores(&self.data, founders)?.is_empty();

        // This node may have lost its directory. The members of its cluster call it meanwhile.
        sleep(self.consensus.config.election_timeout.start).await;
        loop {
            sleep(TICK).await;
            if let Err(obstacle) = self.require_new_cluster(is_upgraded).await {
                self.set_obstacle(obstacle);
                continue;
            }

            if self.founder.get().is_none() {
                let founder = self.survey().await?;
                self.founder.get_or_init(|| founder);
            }
            // All founders try, so that each of them can report an obstacle. Raft takes one result.
            if let Err(obstacle) = self.propose_first_version().await {
                self.set_obstacle(obstacle.to_string());
            }
        }
    }

    async fn require_new_cluster(&self, is_upgraded: bool) -> Result<(), String> {
        let mut absent = self.identity.founders.clone();
        absent.retain(|id| !self.is_heard(*id));
        if is_upgraded && !absent.is_empty() {
            return Err(format!(
                "the data of 0.1.1 are migrated once all nodes run this version: upgrade {}",
                list(absent)
            ));
        }
        if let Some(id) = absent.first() {
            return Err(format!(
                "a new directory needs all nodes, and {id} is not connected: start it with the \
                 same --peers and --cluster-name; to join a running cluster instead, empty the \
                 directory, and pass --seed"
            ));
        }

        if self.founder.get().is_none() {
            self.set_obstacle("waiting for the first election".to_owned());
        }
        self.require_empty_peers()?;
        self.consensus.host.init().await.map_err(|error| format!("{CANNOT_FOUND}: {error}"))?;

        let committed = self.consensus.raft().read(Register::metadata).await;
        let committed = committed.map_err(|error| format!("{CANNOT_FOUND}: {error}"))?;
        if committed.is_some() {
            return Err(FETCHING.to_owned());
        }
        self.require_empty_peers()
    }

    fn require_empty_peers(&self) -> Result<(), String> {
        let mut members = self.heard_peers();
        members.retain(|id| self.read_card(*id, |card| card.version.is_some()) == Some(true));
        if members.is_empty() {
            return Ok(());
        }
        if members.iter().any(|id| self.consensus.config.peers.contains_key(id)) {
            return Err(FETCHING.to_owned());
        }
        Err(format!(
            "the cluster runs at {}, which --peers lacks: empty the directory, and pass --seed",
            list(members)
        ))
    }

    /// Reads all old logs, so that a corrupt one is found before anything is imported.
    async fn survey(&self) -> Result<Founder, Failure> {
        if self.replica.status().layout > 0 && self.saved_version.lock().await.is_none() {
            return Err(NEWER_ROWS.into());
        }

        let mut founder = Founder {
            addresses: self.own.addresses.clone(),
            schemas: Vec::new(),
            stores: BTreeMap::new(),
            accepts_loss: self.options.accept_lost_records,
        };
        let mut bytes = 0;
        for (name, replicas) in find_stores(&self.data, &self.identity.founders)? {
            self.set_obstacle(format!("checking {name} of 0.1.1"));
            let old = self.read_old_store(name.clone(), replicas).await?;
            if name == SCHEMA {
                founder.schemas = old.store.peek(SCHEMA.as_bytes()).values;
            }
            bytes += old.imported_bytes;
            founder.stores.insert(name, old.epochs);
        }

        let mib = bytes.div_ceil(1 << 20);
        if mib > self.options.max_store_mib as usize {
            let remedy = "raise --max-store-mib above that, or return to 0.1.1";
            return Err(format!("the rows will need about {mib} MiB of memory: {remedy}").into());
        }
        Ok(founder)
    }

    async fn propose_first_version(&self) -> Result<(), Failure> {
        let mut founders = BTreeMap::new();
        for &id in &self.identity.founders {
            let founder = if id == self.id {
                self.founder.get().cloned()
            } else {
                self.call_peer(id, Call::Found, self.acceptable_pause()).await.ok()
            };
            founders.insert(id, founder.ok_or_else(|| format!("{id} is checking its directory"))?);
        }
        check_epochs(&founders)?;

        let schemas: Vec<_> = founders.values().flat_map(|it| it.schemas.clone()).collect();
        let (schema, migration) = convert_schema(&schemas)?;
        let addresses = founders.iter().map(|(id, it)| (*id, it.addresses.clone())).collect();
        let mut metadata = Metadata::new(random(), addresses, schema)?;
        if founders.values().any(|founder| !founder.stores.is_empty()) {
            let is_empty = |it: &Founder| it.stores.is_empty() && !it.accepts_loss;
            if let Some((id, _)) = founders.iter().find(|(_, founder)| is_empty(founder)) {
                return Err(format!("{id} {NO_STORES}").into());
            }
            metadata.migration = Some(migration);
        }

        // `follow_raft` adopts the winner.
        self.consensus.raft().write(Arc::new(metadata)).await?;
        Ok(())
    }
}

const CANNOT_FOUND: &str = "cannot found the cluster";
const FETCHING: &str = "fetching the schema";
