//! `Leases` and `Expiry` in a state that is no `Store`.

use std::time::Duration;

use futures::future::{FutureExt as _, LocalBoxFuture};
use quorate::coordination::{Due, Expiry, Leases};
use quorate::{Node, StateMachine};
use quorate_sim::{Knobs, VirtualTimer};
use serde::{Deserialize, Serialize};

use crate::coordination::cluster::{Cluster, Member, SECOND, node};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Claims {
    leases: Leases<String, u64>,
    /// The values of the leases that have expired.
    expired: Vec<u64>,
}

#[derive(Deserialize, Serialize)]
enum Command {
    Grant { id: String, ttl: Duration, value: u64 },
    Renew(String),
    Clear,
    Replace,
    Expire(Vec<Due<String>>),
}

impl StateMachine for Claims {
    type Command = Command;
    type Answer = bool;

    fn apply(&mut self, command: Command) -> bool {
        match command {
            Command::Grant { id, ttl, value } => self.leases.grant(id, ttl, value),
            Command::Renew(id) => self.leases.renew(&id),
            Command::Clear => {
                self.leases.clear();
                self.leases.is_empty()
            }
            Command::Replace => !std::mem::take(&mut self.leases).is_empty(),
            Command::Expire(leases) => {
                self.expired.extend(leases.iter().filter_map(|due| self.leases.expire(due)));
                true
            }
        }
    }
}

#[derive(Clone)]
struct Server<const RESTARTS: bool>(Node<Claims>);

impl<const RESTARTS: bool> Member for Server<RESTARTS> {
    type State = Claims;

    fn over(node: Node<Claims>, timer: VirtualTimer) -> (Self, LocalBoxFuture<'static, ()>) {
        let mut expiry = Expiry::new(|claims: &Claims| &claims.leases, Command::Expire);
        if RESTARTS {
            expiry = expiry.restart_at_elections();
        }
        (Self(node.clone()), async move { expiry.run_with(node, &timer).await }.boxed_local())
    }
}

fn start<const RESTARTS: bool>() -> Cluster<Server<RESTARTS>> {
    let mut cluster = Cluster::of_members(1, &Knobs::calm(), 0);
    cluster.wait(5 * SECOND);
    cluster
}

fn write<const RESTARTS: bool>(cluster: &mut Cluster<Server<RESTARTS>>, command: Command) -> bool {
    cluster.call(0, async |server| server.0.write(command).await.unwrap())
}

fn expired<const RESTARTS: bool>(cluster: &mut Cluster<Server<RESTARTS>>, at: usize) -> Vec<u64> {
    cluster.call(at, async |server| server.0.read(|claims| claims.expired.clone()).await.unwrap())
}

#[test]
#[ignore = "campaign"]
fn a_lease_ends_once_and_only_after_the_ttl_from_its_last_renewal() {
    for ttl in [SECOND / 2, 6 * SECOND, 150 * SECOND] {
        let mut cluster = start::<false>();
        assert!(write(&mut cluster, Command::Grant { id: "a".into(), ttl, value: 7 }));
        assert!(!write(&mut cluster, Command::Grant { id: "a".into(), ttl, value: 8 }));
        for _ in 0..5 {
            cluster.wait(ttl * 4 / 5);
            assert!(write(&mut cluster, Command::Renew("a".into())), "{ttl:?}");
        }
        cluster.wait(ttl + 2 * SECOND * ttl.as_secs().div_ceil(60).max(1).try_into().unwrap());
        assert_eq!(expired(&mut cluster, 1), [7], "{ttl:?}");
        assert!(!write(&mut cluster, Command::Renew("a".into())));
    }
}

#[test]
fn an_election_restarts_the_count_only_if_that_is_asked_for() {
    fn survives_an_election<const RESTARTS: bool>() -> bool {
        let mut cluster = start::<RESTARTS>();
        write(&mut cluster, Command::Grant { id: "a".into(), ttl: 10 * SECOND, value: 7 });
        cluster.wait(6 * SECOND);
        let leader = cluster.call(0, async |server| server.0.summary().leader);
        let leader = (0..3).find(|process| leader == Some(node(*process))).unwrap();
        let other = (leader + 1) % 3;
        cluster.crash(leader);
        cluster.wait(8 * SECOND);
        let survives = expired(&mut cluster, other).is_empty();
        cluster.wait(10 * SECOND);
        assert_eq!(expired(&mut cluster, other), [7]);
        survives
    }
    assert!(survives_an_election::<true>());
    assert!(!survives_an_election::<false>());
}

#[test]
fn leases_with_long_ids_end_in_several_commands() {
    let mut cluster = start::<false>();
    for value in 0..3 {
        let id = value.to_string().repeat(400_000);
        write(&mut cluster, Command::Grant { id, ttl: 20 * SECOND, value });
    }
    // After a restart, all leases are due at the same time.
    (0..3).for_each(|process| cluster.start(process));
    cluster.wait(40 * SECOND);
    assert_eq!(expired(&mut cluster, 0), [0, 1, 2]);
}

#[test]
fn a_lease_in_an_emptied_table_has_its_whole_ttl() {
    for emptying in [Command::Clear, Command::Replace] {
        let mut cluster = start::<false>();
        for id in ["a", "b"] {
            write(&mut cluster, Command::Grant { id: id.into(), ttl: 50 * SECOND, value: 1 });
        }
        cluster.wait(20 * SECOND);
        assert!(write(&mut cluster, emptying));
        write(&mut cluster, Command::Grant { id: "a".into(), ttl: 6 * SECOND, value: 2 });
        cluster.wait(5 * SECOND);
        assert_eq!(expired(&mut cluster, 0), [0; 0]);
        cluster.wait(5 * SECOND);
        assert_eq!(expired(&mut cluster, 0), [2]);
    }
}

#[test]
fn the_task_ends_with_its_node() {
    let mut cluster = start::<false>();
    let timer = cluster.time.timer();
    cluster.call(0, async move |server| {
        server.0.stop().await;
        let expiry = Expiry::new(|claims: &Claims| &claims.leases, Command::Expire);
        expiry.run_with(server.0, &timer).await;
    });
}

#[test]
fn repeated_elections_restart_the_count_only_once() {
    let mut cluster = start::<true>();
    write(&mut cluster, Command::Grant { id: "a".into(), ttl: 10 * SECOND, value: 7 });
    for process in (0..3).cycle().take(12) {
        cluster.call(0, async |server| server.0.transfer(Some(node(process))).await.unwrap());
        cluster.wait(2 * SECOND);
    }
    assert_eq!(expired(&mut cluster, 0), [7]);
}
