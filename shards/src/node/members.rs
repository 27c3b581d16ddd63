//! Adds and removes nodes. An edit is repeated until the catalog of this node shows its effect.

use std::time::Duration;

use quorate::{ClientError, NodeId};
use quorate_core::Timer as _;

use super::Node;
use crate::catalog::{Catalog, Edit, NODES_MAX, Stage};
use crate::layout::{KEY_BYTES_MAX, Layout, check_size};
use crate::relay::narrow;
use crate::request::{Extent, Read};

impl Node {
    pub(super) async fn add(&self, id: NodeId, address: String) -> Result<(), ClientError> {
        let node = narrow(id).map_err(refused)?;
        check_size(address.as_bytes(), KEY_BYTES_MAX)?;
        self.setup.config.check_address(&address).map_err(|error| refused(error.to_string()))?;

        let mut catalog = self.current_catalog().await?;
        let mut former =
            catalog.members.get(&node).map(|it| it.address.clone()).unwrap_or_default();
        let mut others = catalog
            .members
            .iter()
            .filter(|(other, it)| **other != node && it.stage != Stage::Removed);
        if let Some((&other, _)) = others.find(|(_, it)| it.address == address)
            && self.inspect(move |relay| relay.is_working(other)).await?
        {
            return Err(refused(format!("n{other} runs at `{address}`: correct the address")));
        }

        let is_new = catalog.members.get(&node).is_none_or(|member| member.number == 0);
        loop {
            // The caller may remove another node next, for which the new one must work.
            let has_joined =
                !is_new || self.inspect(move |relay| relay.is_working(node)).await == Ok(true);
            let member = catalog.members.get(&node).cloned().unwrap_or_default();
            if member.stage != Stage::Added {
                return Err(was_removed(id));
            } else if !catalog.has_room_for(node) {
                return Err(refused(format!("a cluster has at most {NODES_MAX} nodes")));
            } else if member.address == address && member.number > 0 && has_joined {
                return Ok(());
            } else if member.address != address && member.address != former {
                return Err(refused(format!("another request has changed the address of {id}")));
            }

            former = member.address;
            catalog = self
                .try_edit(Edit::Add { node, address: address.clone(), former: former.clone() })
                .await?;
        }
    }

    pub(super) async fn remove(&self, id: NodeId) -> Result<(), ClientError> {
        let node = narrow(id).map_err(refused)?;
        let layout = self.setup.layout;
        // The catalog may lack its quorum too, which would hide the remedy.
        self.check_quorums(node).await?;
        let mut catalog = self.current_catalog().await?;
        let can_spare = self.inspect(move |relay| relay.can_spare(node)).await?;

        while catalog.members.get(&node).ok_or(ClientError::NoMember { node: id })?.stage
            != Stage::Removed
        {
            self.check_quorums(node).await?;
            if !can_spare || !catalog.can_spare(node, layout) {
                return Err(too_few_nodes(layout));
            }
            catalog = self.try_edit(Edit::Leave { node }).await?;
        }
        Ok(())
    }

    /// Refuses a change that `add` or `remove` would refuse, as far as this node can tell.
    pub(super) async fn check_change(&self, id: NodeId, is_added: bool) -> Result<(), ClientError> {
        let node = narrow(id).map_err(refused)?;
        if is_added {
            let stage = self.inspect(move |relay| Some(relay.catalog.members.get(&node)?.stage));
            return match stage.await? {
                None | Some(Stage::Added) => Ok(()),
                Some(_) => Err(was_removed(id)),
            };
        }
        self.check_quorums(node).await?;

        // Another member may have added a node a moment ago.
        let config = &self.setup.config;
        let deadline = self.runtime().now() + config.election_timeout.end;
        while !self.inspect(move |relay| relay.can_spare(node)).await? {
            if self.runtime().now() >= deadline {
                return Err(too_few_nodes(self.setup.layout));
            }
            self.runtime().sleep(config.heartbeat_interval).await;
        }
        Ok(())
    }

    pub(crate) async fn current_catalog(&self) -> Result<Catalog, ClientError> {
        self.read(&[], Read::without_query(Extent::Catalog), Duration::MAX).await?;
        self.inspect(|relay| relay.catalog.clone()).await
    }

    async fn try_edit(&self, edit: Edit) -> Result<Catalog, ClientError> {
        _ = self.inspect(|relay| relay.propose_edit(edit)).await;
        self.runtime().sleep(self.setup.config.heartbeat_interval).await;
        self.inspect(|relay| relay.catalog.clone()).await.map_err(|_| ClientError::Unknown)
    }
}

fn was_removed(id: NodeId) -> ClientError {
    refused(format!("{id} was removed: give the machine a new id"))
}

fn too_few_nodes(layout: Layout) -> ClientError {
    refused(format!("a range needs {} nodes: add or start one first", layout.replicas))
}

const fn refused(reason: String) -> ClientError {
    ClientError::Refused { reason }
}
