//! Starts a node as a part of a host.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::{AnyNode, Node, Owner};
use crate::engine::server::part::{BeforeStop, NodeOperations, open_part};
use crate::server::{Host, Opening, Tuning};
use crate::store::Store;
use crate::{DiskMachine, Machine, OnDisk, StartError, StateMachine};

impl<S: StateMachine> Node<S> {
    /// Like [`start`](Self::start), as the part `name` of `host`. The host supplies the peers, the
    /// port, TLS, the directory and the runtime. Clients set [`part`](crate::ClientConfig::part).
    ///
    /// The node runs until it or its host is stopped. The host reports it as not live while one
    /// call of `apply` takes more than 5 s.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Host, Node, StartError, StateMachine};
    ///
    /// async fn open_both<S: StateMachine>(host: &Host) -> Result<[Node<S>; 2], StartError> {
    ///     Ok([Node::on(host, "lunch").await?, Node::on(host, "dinner").await?])
    /// }
    /// ```
    pub async fn on(host: &Host, name: &str) -> Result<Self, StartError> {
        Self::on_with(host, name, |_| {}).await
    }

    /// Like [`on`](Self::on), and `tune` changes the default timeouts and limits.
    ///
    /// The table `[parts.NAME]` in the settings of the host overrides `tune`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut Tuning) + Send,
    ) -> Result<Self, StartError> {
        let (opening, config) = open_part(host, name, "node", tune).await?;
        attach(Self::launch(config).await?, opening, None).await
    }
}

impl<M: DiskMachine> Node<OnDisk<M>> {
    /// Like [`on`](Node::on), for a state in `store`.
    ///
    /// # Errors
    ///
    /// As for [`start_on`](Self::start_on).
    pub async fn on_disk(host: &Host, name: &str, store: impl Store) -> Result<Self, StartError> {
        Self::on_disk_with(host, name, store, |_| {}).await
    }

    /// Like [`on_with`](Node::on_with), for a state in `store`.
    ///
    /// # Errors
    ///
    /// As for `on_with` and [`start_on`](Self::start_on).
    pub async fn on_disk_with(
        host: &Host,
        name: &str,
        store: impl Store,
        tune: impl FnOnce(&mut Tuning) + Send,
    ) -> Result<Self, StartError> {
        let (opening, config) = open_part(host, name, "disk-node", tune).await?;
        attach(Self::launch_on(config, store).await?, opening, None).await
    }
}

/// Hands `node` to its host. The returned handle keeps the host running, so neither `before_stop`
/// nor a task of the part may have it.
#[doc(hidden)]
pub async fn attach<S: Machine>(
    node: Node<S>,
    opening: Opening,
    before_stop: Option<BeforeStop>,
) -> Result<Node<S>, StartError> {
    attach_any(node.owner, opening, before_stop).await.map(Node::around)
}

/// The box keeps the code of the operations in this crate.
fn attach_any(
    owner: Owner,
    opening: Opening,
    before_stop: Option<BeforeStop>,
) -> BoxFuture<'static, Result<Owner, StartError>> {
    let operations = operations_of(&owner, before_stop);
    Box::pin(async move {
        let host = opening.attach(operations).await?;
        Ok(Owner { host: Some(host), ..owner })
    })
}

fn operations_of(owner: &Owner, before_stop: Option<BeforeStop>) -> NodeOperations<AnyNode> {
    NodeOperations {
        backend: Arc::clone(&owner.node),
        ending: owner.node.ending(),
        before_stop,
        awaits_copies: owner.node.config.is_restore_unconfirmed().into(),
        _alive: Arc::clone(&owner.alive),
    }
}

#[cfg(test)]
mod tests {
    use quorate_sim::{Disk, Knobs, Network, VirtualTime};

    use super::*;
    use crate::{NodeId, StopError};

    #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    struct Counter(u64);

    impl StateMachine for Counter {
        type Command = ();
        type Answer = u64;

        fn apply(&mut self, (): ()) -> u64 {
            self.0 += 1;
            self.0
        }
    }

    fn start_three(time: &VirtualTime) -> [(Host, Node<Counter>); 3] {
        let network = Network::new(time, 3, 1, &Knobs::calm());
        let peers = [1, 2, 3].map(|id| (NodeId(id), format!("10.0.0.{id}:7100")));
        let hosts = peers.clone().map(|(id, _)| {
            let builder = Host::builder(crate::Config::new(id, "data", peers.clone()));
            let builder = builder.runtime(network.runtime(id));
            time.run(builder.disks(|_| Ok(Disk::new())).start()).unwrap()
        });
        time.run(hosts[0].init()).unwrap();
        hosts.map(|host| {
            let node = time.run(Node::on(&host, "counter")).unwrap();
            (host, node)
        })
    }

    #[test]
    fn a_part_whose_driver_has_panicked_can_be_opened_again() {
        let time = VirtualTime::new();
        let [(host, node), _second, _third] = start_three(&time);
        time.run(async {
            node.write(()).await.unwrap();
            node.any().inspect::<()>(|_, _| panic!("a fault of the driver")).await;
            assert!(matches!(node.stopped().await, Err(StopError::Aborted)));
            assert!(!host.status().await.parts[0].is_live);

            let again = Node::<Counter>::on(&host, "counter").await.unwrap();
            assert_eq!(again.write(()).await, Ok(2));
        });
    }
}
