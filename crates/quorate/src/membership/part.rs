//! A member as a part of a host. Each datagram is a frame on the connection to another host.

use std::sync::Arc;

use futures::channel::{mpsc, oneshot};
use futures::future::{self, BoxFuture, FutureExt as _, ready};
use quorate_core::{Runtime as _, Timer as _};
use quorate_membership::cluster::NotJoined;
use quorate_membership::host::{self, Agent, Driver};
use quorate_membership::{Cluster, Config, Instant};
use quorate_transport::directory::StartError;

use super::task::{HostedMember, member_address};
use crate::running::{CoreConfig, listen};
use crate::server::{Host, Kind, Members, Operations, PartStatus, Risk, Value, gauge};
use quorate_core::NodeId;

impl host::ClusterHost<crate::host::Marker> for Host {
    type Error = StartError;

    async fn start_member(&self, tune: impl FnOnce(&mut Config)) -> Result<Cluster, StartError> {
        let opening = self.open_part("members", KIND).await?;
        let part = opening.part().clone();
        let runtime = part.peer_runtime();
        let mut table = part.settings();
        let of_part = CoreConfig::of_part(&part, &mut table)?;

        let mut config = Config::new(part.node(), member_address(&part, part.node()));
        tune(&mut config);
        config.node = part.node();
        if config.generation == 0 {
            config.generation = runtime.wall_millis();
        }
        table.set("address", &mut config.address, |it| {
            it.text()?.parse::<std::net::SocketAddr>().map_err(|_| "write IP:port")
        })?;
        table.set("probe_interval", &mut config.probe_interval, Value::duration)?;
        table.set("forget_after", &mut config.forget_after, Value::duration)?;
        table.check_rest()?;

        let agent = Agent::new(config, || runtime.random());
        let agent = agent.map_err(|error| StartError::Core(error.into()))?;
        let (environment, sockets) = listen(&of_part, &KIND.name, runtime.clone())?;
        let (wakes, woken) = mpsc::channel(0);
        let member = Arc::new(HostedMember {
            agent: agent.clone(),
            part,
            environment,
            started_at: runtime.now(),
            wakes: wakes.into(),
        });

        let (report_end, ended) = oneshot::channel();
        runtime.spawn(Arc::clone(&member).run(sockets, woken).map(|()| _ = report_end.send(())));
        let operations = ClusterPart { member: Arc::clone(&member), ended: ended.shared() };
        Ok(agent.into_cluster(OnHost { member, _host: opening.attach(operations).await? }))
    }
}

struct OnHost {
    member: Arc<HostedMember>,
    _host: Host,
}

impl Driver for OnHost {
    fn now(&self) -> Instant {
        self.member.now()
    }

    fn wake(&self) {
        self.member.wake();
    }

    fn may_block_caller(&self) -> bool {
        !self.member.part.runtime().is_simulated()
    }
}

struct ClusterPart {
    member: Arc<HostedMember>,
    ended: future::Shared<oneshot::Receiver<()>>,
}

impl Operations for ClusterPart {
    /// The task runs no code of the user.
    fn ping(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        status.members = self.member.part.hosts().into_keys().collect();
        status.unreachable = self.member.environment.status().unreachable;

        let agent = &self.member.agent;
        status.summary = format!("{} members are up", agent.member_count());
        match agent.check_joined() {
            _ if agent.has_left() => status.set_unready("it has left the cluster"),
            Err(NotJoined::Silent { .. }) => status.set_unready("no other host has answered yet"),
            Err(error) => status.set_unready(error.to_string()),
            Ok(()) => {}
        }
        ready(status).boxed()
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        let up = self.member.agent.member_count();
        ready(gauge("cluster_members_up", "Members that are alive or suspect", up as u64)).boxed()
    }

    /// The keys of a member describe that member, and end with it.
    fn drain(&self) -> BoxFuture<'_, Risk> {
        ready(Risk::Safe).boxed()
    }

    fn loss_without(&self, _: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        ready(Risk::Safe).boxed()
    }

    fn handle_new_hosts(&self) {
        self.member.follow_hosts();
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.member.leave().await;
            self.member.environment.tcp().close();
            _ = self.stopped().await;
        })
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), String>> {
        self.ended.clone().map(|end| end.map_err(|_| "its task has panicked".to_owned())).boxed()
    }
}

impl Drop for ClusterPart {
    fn drop(&mut self) {
        self.member.environment.tcp().close();
    }
}

const KIND: Kind = Kind::new("cluster", Members::Stateless);
