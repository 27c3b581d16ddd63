//! A member as a part of a host. Each datagram is a frame on the connection to another host.

mod task;

use std::sync::Arc;

use futures::channel::{mpsc, oneshot};
use futures::future::{self, BoxFuture, FutureExt as _, ready};
use parking_lot::Mutex;
use quorate_core::{Runtime as _, Timer as _};
use quorate_host::internal::{Kind, Members, Operations, Part, Value, gauge, listen};
use quorate_host::{Environment, Host, PartStatus, StartError};

use self::task::{ANY_ADDRESS, member_address};
use super::{Cluster, Cores, Driver, NotJoined, Shared};
use crate::{Config, Instant};

impl Cluster {
    /// Starts a member as the part `members` of `host`. The other hosts are its only peers and
    /// seeds. It runs until the host stops, and then leaves.
    ///
    /// Gossip uses the connections of the host, with their TLS, and no UDP. Each host connects to
    /// each other one, so take [`start`](Self::start) for more than about 100 members.
    ///
    /// [`Member::address`](crate::Member::address) is the address of the host, if its settings have
    /// that as `IP:port`. Otherwise it is the unroutable `[100::ID]:1`, unless the table of the
    /// part has an `address`. That table may also have `probe_interval` and `forget_after`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host) -> Result<Self, StartError> {
        Self::on_with(host, |_| {}).await
    }

    /// Like [`on`](Self::on), and lets `tune` change all defaults but the id. The table has
    /// priority.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on_with(host: &Host, tune: impl FnOnce(&mut Config)) -> Result<Self, StartError> {
        let opening = host.open_part("members", KIND).await?;
        let part = opening.part().clone();
        let runtime = part.peer_runtime();
        let mut table = part.settings();
        let of_part = quorate_host::Config::of_part(&part, &mut table)?;

        let mut config = Config::new(part.node(), member_address(&part, part.node()));
        tune(&mut config);
        config.node = part.node();
        if config.generation == 0 {
            config.generation = runtime.wall_millis();
        }
        table.set("address", &mut config.address, |it| {
            it.text()?.parse().map_err(|_| "write IP:port")
        })?;
        table.set("probe_interval", &mut config.probe_interval, Value::duration)?;
        table.set("forget_after", &mut config.forget_after, Value::duration)?;
        table.check_rest()?;

        let address = config.address;
        let cores = Cores::new(config, ANY_ADDRESS, || runtime.random());
        let shared = Shared::new(cores.map_err(|error| StartError::Core(error.into()))?);
        let (environment, sockets) = listen(&of_part, KIND.name, runtime.clone())?;
        let (wakes, woken) = mpsc::channel(0);
        let member = Arc::new(HostedMember {
            shared: Arc::clone(&shared),
            part,
            environment,
            started_at: runtime.now(),
            wakes: Mutex::new(wakes),
        });

        let (report_end, ended) = oneshot::channel();
        runtime.spawn(Arc::clone(&member).run(sockets, woken).map(|()| _ = report_end.send(())));
        let operations = ClusterPart { member: Arc::clone(&member), ended: ended.shared() };
        let driver = Box::new(OnHost { member, _host: opening.attach(operations).await? });
        Ok(Self { shared, driver, address })
    }
}

/// The state that the task, the host and the handle share.
struct HostedMember {
    shared: Arc<Shared>,
    part: Part,
    environment: Environment,
    started_at: Instant,
    wakes: Mutex<mpsc::Sender<()>>,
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

    fn runs_elsewhere(&self) -> bool {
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

        let cores = self.member.shared.cores.lock();
        status.summary = format!("{} members are up", cores.swim.members().count());
        match cores.join_outcome() {
            _ if cores.swim.has_left() => status.set_unready("it has left the cluster"),
            Err(NotJoined::Silent { .. }) => status.set_unready("no other host has answered yet"),
            Err(error) => status.set_unready(error.to_string()),
            Ok(()) => {}
        }
        ready(status).boxed()
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        let up = self.member.shared.cores.lock().swim.members().count();
        ready(gauge("cluster_members_up", "Members that are alive or suspect", up as u64)).boxed()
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

const KIND: Kind = Kind { name: "cluster", members: Members::Stateless };
