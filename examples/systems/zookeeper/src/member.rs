//! One member: its `Node`, its server, and the tasks that connect the two.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use quorate::coordination::Expiry;
use quorate::{Commands, Host, Node, NodeId, Tuning};
use quorate_core::{Instant, Timer as _};
use quorate_systems::{Failure, report_readiness};
use quorate_transport::TokioTimer;
use tokio::task::{JoinSet, coop};
use tokio::time::sleep;

use crate::server::{Server, Ticket};
use crate::state::{Command, State};

pub(crate) struct Member {
    pub(crate) id: NodeId,
    /// The address for clients.
    pub(crate) address: SocketAddr,
    pub(crate) host: Host,
    pub(crate) node: Node<State>,
    pub(crate) settings: Settings,
    server: Mutex<Server>,
    timer: TokioTimer,
    /// As of the last check of the readiness.
    has_full_disk: AtomicBool,
}

#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) tick: Duration,
    pub(crate) container_check: Duration,
}

impl Settings {
    pub(crate) fn min_timeout(self) -> Duration {
        2 * self.tick
    }

    pub(crate) fn max_timeout(self) -> Duration {
        20 * self.tick
    }

    /// With the usual tick, even the shortest session keeps its connection through an election.
    fn election_timeout(self) -> Duration {
        (self.tick / 4).clamp(Duration::from_millis(500), Duration::from_secs(2))
    }
}

impl Member {
    /// Starts the node, and adds the background work of the member to `tasks`.
    pub(crate) async fn start(
        host: Host,
        address: SocketAddr,
        settings: Settings,
        tasks: &mut JoinSet<()>,
    ) -> Result<Arc<Self>, Failure> {
        let tune = |config: &mut Tuning| {
            config.max_command_bytes = COMMAND_BYTES_MAX;
            config.election_timeout = settings.election_timeout()..2 * settings.election_timeout();
            config.heartbeat_interval = HEARTBEAT_INTERVAL;
        };
        let member = Arc::new(Self {
            id: host.node(),
            address,
            node: Node::on_with(&host, PART, tune).await?,
            host,
            settings,
            server: Mutex::new(Server::new(getrandom::u64().map_err(|it| it.to_string())?)),
            timer: TokioTimer::new(),
            has_full_disk: AtomicBool::new(false),
        });

        let expiry = Expiry::new(|state: &State| &state.sessions, Command::Expire);
        tasks.spawn(expiry.restart_at_elections().run(member.node.clone()));
        tasks.spawn(Arc::clone(&member).follow_log());
        tasks.spawn(Arc::clone(&member).write_commands());
        tasks.spawn(Arc::clone(&member).tick());
        tasks.spawn(Arc::clone(&member).delete_containers());
        let checked = Arc::clone(&member);
        tasks
            .spawn(async move { report_readiness(checked.id, || checked.check_readiness()).await });
        Ok(member)
    }

    pub(crate) fn server(&self) -> MutexGuard<'_, Server> {
        self.server.lock()
    }

    pub(crate) fn now(&self) -> Instant {
        self.timer.now()
    }

    /// Returns whether a client should connect here. Otherwise it tries the next server.
    pub(crate) fn is_serving(&self) -> bool {
        self.obstacle().is_none()
    }

    /// Returns why clients are not served. Renewals are writes, so a full disk is a reason.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        if self.node.summary().leader.is_none() {
            Some("there is no leader")
        } else if self.has_full_disk.load(Ordering::Relaxed) {
            Some("the disk is full")
        } else if self.server().is_serving() {
            None
        } else {
            Some("the server catches up")
        }
    }

    async fn check_readiness(&self) -> Result<(), String> {
        let has_full_disk = self.node.status().await.is_ok_and(|status| status.is_disk_full);
        self.has_full_disk.store(has_full_disk, Ordering::Relaxed);

        let health = self.node.health().await;
        if !health.is_ready {
            return Err(health.reason.unwrap_or_default());
        }
        self.obstacle().map_or(Ok(()), |obstacle| Err(obstacle.to_owned()))
    }

    async fn follow_log(self: Arc<Self>) {
        loop {
            let Ok((zxid, mut commands)) = self.node.follow(|it| it.tree.zxid()).await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            self.server().resume(zxid);
            self.relay(&mut commands).await;
            self.server().suspend();
        }
    }

    /// Passes commands and trees to the server, until commands are missed or the node stops.
    async fn relay(&self, commands: &mut Commands<State>) -> Option<Infallible> {
        let signals = self.server().signals();
        loop {
            if self.server().wants_tree() {
                // No command is passed on meanwhile, so the tree cannot be behind the server.
                let tree = self.node.read_stale(Duration::MAX, |it| it.tree.clone()).await.ok()?;
                self.server().handle_tree(tree);
            }
            tokio::select! {
                applied = commands.recv() => {
                    let applied = applied.ok()?;
                    self.server().handle_applied(&applied.command, &applied.answer);
                }
                () = signals.tree.notified() => {}
            }
            coop::consume_budget().await;
        }
    }

    async fn write_commands(self: Arc<Self>) {
        let signals = self.server().signals();
        let node = &self.node;
        let mut writes = FuturesUnordered::new();
        loop {
            while let Some((command, ticket)) = self.take_command() {
                writes.push(async move { (ticket, node.write(command).await.is_ok()) });
            }
            tokio::select! {
                Some((ticket, is_applied)) = writes.next() => {
                    self.server().handle_written(ticket, is_applied);
                }
                () = signals.command.notified() => {}
            }
        }
    }

    fn take_command(&self) -> Option<(Command, Ticket)> {
        #[expect(clippy::disallowed_methods, reason = "nodes show the wall time of their writes")]
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let time = i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX);
        self.server().take_command(self.now(), time)
    }

    async fn tick(self: Arc<Self>) {
        loop {
            sleep(TICK_MAX.min(self.settings.min_timeout() / 12)).await;
            self.server().tick(self.now());
        }
    }

    async fn delete_containers(self: Arc<Self>) {
        let has_empty = |state: &State| state.tree.empty_container().is_some();
        loop {
            sleep(self.settings.container_check).await;
            // After an error, the next round finds the same containers.
            while self.node.summary().leader == Some(self.id)
                && self.node.read_stale(Duration::MAX, has_empty).await == Ok(true)
                && self.node.write(Command::DeleteEmptyContainers).await.is_ok()
            {}
        }
    }
}

pub(crate) const PART: &str = "tree";

/// See `server/commands.rs`.
const COMMAND_BYTES_MAX: usize = 2 << 20;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Idle clients cost a node at most one command in this time.
const TICK_MAX: Duration = Duration::from_millis(100);

const RETRY_PAUSE: Duration = Duration::from_millis(20);
