//! Kills members under long-running commands of `etcdctl`.

use quorate_harness::wait;

use super::cluster::{self, Cluster, FOUNDERS, Setup};
use crate::http;
use crate::process::{COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let mut cluster = Cluster::found(setup, "store")?;
    let mut clients = Clients::start(&cluster)?;

    // Killing each member in turn hits the leader, and the connection of every client.
    for member in FOUNDERS {
        cluster.processes.kill(&[member])?;
        clients.write(&cluster, &cluster::others(member))?;
        cluster.start(&[member])?;
    }
    clients.check(&cluster, "each member is killed in turn", report);

    cluster.crash(&FOUNDERS)?;
    clients.write(&cluster, &FOUNDERS)?;
    // A new leader restarts the time of leases, so only a later check proves renewals.
    wait::throughout(TTL_SECONDS + 3, || cluster.processes.ensure_running())?;
    clients.check(&cluster, "all members are killed", report);
    report.case("the waiter gets the released lock", clients.release());

    check_minority(&mut cluster, report)
}

struct Clients {
    watch: Process,
    holder: Process,
    waiter: Process,
    keep_alive: Process,
    /// The revision of the last acknowledged write.
    revision: u64,
}

impl Clients {
    fn start(cluster: &Cluster<'_>) -> Result<Self, String> {
        let watch = cluster.spawn(&FOUNDERS, "watch / --prefix --rev=1 -w json")?;
        let lock = format!("lock /mutex --ttl={TTL_SECONDS}");
        let holder = cluster.spawn(&FOUNDERS, &lock)?;
        holder.wait_for("/mutex/")?;
        let waiter = cluster.spawn(&FOUNDERS, &lock)?;
        watch.wait_for("\"mod_revision\":3")?;
        let lease = cluster.grant(TTL_SECONDS)?;
        cluster.run(&FOUNDERS, &format!("put /leased alive --lease={lease}"))?;
        let keep_alive = cluster.spawn(&FOUNDERS, &format!("lease keep-alive {lease}"))?;
        keep_alive.wait_for("keepalived")?;
        Ok(Self { watch, holder, waiter, keep_alive, revision: 0 })
    }

    fn write(&mut self, cluster: &Cluster<'_>, members: &[u64]) -> Result<(), String> {
        for key in 0..10 {
            let revision = cluster.put(members, &format!("/key/{key}"), "x")?;
            ensure(revision > self.revision, &format!("revision {revision} is given twice"))?;
            self.revision = revision;
        }
        Ok(())
    }

    fn check(&mut self, cluster: &Cluster<'_>, fault: &str, report: &mut Report) {
        let watch = wait::until(COMMAND_SECONDS, || self.check_watch());
        report.case(&format!("watch has each revision once after {fault}"), watch);
        report.case(&format!("lock keeps its holder after {fault}"), self.check_lock(cluster));
        report.case(&format!("keep-alive continues after {fault}"), self.check_lease(cluster));
    }

    fn check_watch(&mut self) -> Result<(), String> {
        self.watch.ensure_running()?;
        let answers = http::complete_messages(self.watch.stdout()?.as_bytes());
        let events = answers.iter().flat_map(|answer| http::elements(&answer["Events"]));
        let seen: Vec<_> =
            events.filter_map(|event| event["kv"]["mod_revision"].as_u64()).collect();
        // A put that has timed out may be applied after the last acknowledged one.
        let last = seen.last().map_or(self.revision, |&last| last.max(self.revision));
        ensure_equal(seen, (2..=last).collect())
    }

    fn check_lock(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        self.holder.ensure_running()?;
        self.waiter.ensure_running()?;
        ensure(self.waiter.stdout()?.is_empty(), "the lock has two holders")?;
        let queue = cluster.run(&FOUNDERS, "get /mutex/ --prefix --sort-by=CREATE")?;
        ensure_equal(queue.lines().next(), self.holder.stdout()?.lines().next())
    }

    fn check_lease(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        let before = self.keep_alive.stdout()?;
        wait::until(TTL_SECONDS, || ensure(self.keep_alive.stdout()? != before, "no renewal"))?;
        self.keep_alive.ensure_running()?;
        ensure_contains(&cluster.run(&FOUNDERS, "get /leased")?, "alive")
    }

    fn release(self) -> Result<(), String> {
        self.holder.interrupt()?.success()?;
        self.waiter.wait_for("/mutex/")
    }
}

fn check_minority(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let survivor = cluster.leader()?;
    cluster.put(&[survivor], "last", "readable")?;
    cluster.processes.kill(&cluster::others(survivor))?;
    for path in ["kv/put", "kv/range"] {
        let result = check_unavailable(cluster.client_port(survivor), path);
        report.case(&format!("{path} is UNAVAILABLE without a majority"), result);
    }

    let read = cluster.run(&[survivor], "get last --consistency=s");
    let result = read.and_then(|text| ensure_contains(&text, "readable"));
    report.case("serializable reads work without a majority", result);

    let watch = cluster.spawn(&[survivor], "watch last")?.finish(COMMAND_SECONDS);
    let result = watch.and_then(|output| ensure_contains(&output.stderr, "etcdserver: no leader"));
    report.case("a new watch is refused without a majority", result);

    cluster.start(&cluster::others(survivor))?;
    let result = cluster.put(&[survivor], "last", "writable").map(drop);
    report.case("writes work when the majority is back", result);
    Ok(())
}

fn check_unavailable(port: u16, path: &str) -> Result<(), String> {
    let response = http::request(port, &format!("POST /v3/{path}"), r#"{"key":"YQ=="}"#, 1)?;
    let message = response.messages[0]["message"].as_str().unwrap_or_default();
    let is_known = ["etcdserver: no leader", "etcdserver: request timed out"].contains(&message);
    ensure(response.status == 503 && is_known, &format!("{response:?}"))
}

/// Clients renew after a third of this time, so the rest must cover an outage and their backoff.
const TTL_SECONDS: u64 = 15;
