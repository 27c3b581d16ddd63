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
        let mut others = catalog
            .members
            .iter()
            .filter(|(other, it)| **other != node && it.stage != Stage::Removed);
        if let Some((&other, _)) = others.find(|(_, it)| it.address == address)
            && self.inspect(move |relay| relay.is_working(other)).await?
        {
            return Err(refused(format!("n{other} runs at `{address}`: correct the address")));
        }

        while let Some(removed) = catalog.members.get(&node).filter(|it| it.stage == Stage::Removed)
        {
            check_admissible(&catalog, id, node)?;
            let readmit = Edit::Readmit { node, address: address.clone(), number: removed.number };
            catalog = self.try_edit(readmit).await?;
        }

        let mut former =
            catalog.members.get(&node).map(|it| it.address.clone()).unwrap_or_default();
        let is_new = catalog.members.get(&node).is_none_or(|member| member.number == 0);
        loop {
            // The caller may remove another node next, for which the new one must work.
            let has_joined =
                !is_new || self.inspect(move |relay| relay.is_working(node)).await == Ok(true);
            let member = catalog.members.get(&node).cloned().unwrap_or_default();
            check_admissible(&catalog, id, node)?;
            if member.stage == Stage::Removed {
                return Err(refused(format!("another request has removed {id}")));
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

    /// Fails if `remove` would refuse `id`, as far as this node can tell.
    pub(super) async fn check_removal(&self, id: NodeId) -> Result<(), ClientError> {
        let node = narrow(id).map_err(refused)?;
        self.check_quorums(node).await?;

        // Wait briefly, because this node may not have heard from a new member yet.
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

fn check_admissible(catalog: &Catalog, id: NodeId, node: u32) -> Result<(), ClientError> {
    if catalog.members.get(&node).is_some_and(|member| member.stage == Stage::Leaving) {
        return Err(refused(format!("{id} is being removed: add it again once that has ended")));
    }
    if !catalog.has_room_for(node) {
        return Err(refused(format!("a cluster has at most {NODES_MAX} nodes")));
    }
    Ok(())
}

fn too_few_nodes(layout: Layout) -> ClientError {
    refused(format!("a range needs {} nodes: add or start one first", layout.replicas))
}

const fn refused(reason: String) -> ClientError {
    ClientError::Refused { reason }
}
