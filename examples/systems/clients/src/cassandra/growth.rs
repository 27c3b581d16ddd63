//! Three nodes grow to five and shrink to three, under load and kills.

use quorate_harness::wait;

use super::cluster::{Cluster, RECOVERY_SECONDS, SCRIPT_SECONDS};
use super::history;
use crate::process::Process;
use crate::report::{Report, ensure};
use crate::scripts;

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.rows(1, "ONE", TABLES)?;
    let mut clients = Clients::start(cluster)?;
    clients.follow(cluster)?;

    // The kills hit a sender and a receiver of each kind of move.
    join(cluster, &mut clients, Move { node: 4, victim: 2 })?;
    join(cluster, &mut clients, Move { node: 5, victim: 5 })?;
    leave(cluster, &mut clients, Move { node: 1, victim: 4 })?;
    leave(cluster, &mut clients, Move { node: 2, victim: 2 })?;

    // Without the last founder, the final reads depend on the copies that have moved.
    cluster.processes.kill(&[WITNESS])?;
    clients.wait_for_progress()?;
    clients.finish(report)
}

#[derive(Clone, Copy)]
struct Move {
    /// Joins or leaves.
    node: u64,
    /// Is killed once the move has begun.
    victim: u64,
}

fn join(cluster: &mut Cluster<'_>, clients: &mut Clients, step: Move) -> Result<(), String> {
    cluster.add(step.node, WITNESS)?;
    interrupt(cluster, clients, step)?;
    cluster.wait_until_ready(&cluster.ids())?;
    clients.follow(cluster)
}

fn leave(cluster: &mut Cluster<'_>, clients: &mut Clients, step: Move) -> Result<(), String> {
    let tool = cluster.tool(WITNESS, &format!("decommission {}", step.node))?;
    interrupt(cluster, clients, step)?;
    tool.finish(SCRIPT_SECONDS)?.success()?;
    cluster.remove(step.node, RECOVERY_SECONDS)?;
    cluster.wait_until_ready(&cluster.ids())?;
    clients.follow(cluster)
}

/// Kills the victim in the middle of a move, restarts it, and waits until the move ends.
fn interrupt(cluster: &mut Cluster<'_>, clients: &mut Clients, step: Move) -> Result<(), String> {
    wait::until(RECOVERY_SECONDS, || expect_move(cluster, true))?;
    cluster.processes.kill(&[step.victim])?;
    clients.wait_for_progress()?;
    expect_move(cluster, true).map_err(|why| format!("the kill has missed the move: {why}"))?;

    cluster.spawn(step.victim)?;
    wait::until(SCRIPT_SECONDS, || expect_move(cluster, false))
}

fn expect_move(cluster: &Cluster<'_>, is_expected: bool) -> Result<(), String> {
    let status = cluster.tool(WITNESS, "status")?.finish(RECOVERY_SECONDS)?.success()?;
    let is_moving = |line: &str| matches!(line.get(..3), Some("UJ " | "DJ " | "UL " | "DL "));
    ensure(status.lines().any(is_moving) == is_expected, &format!("the status is:\n{status}"))
}

/// Sessions that stay open from the first ring to the last. Their only contact, n1, leaves.
struct Clients {
    rows: Process,
    registers: Process,
    followers: [Process; 2],
}

impl Clients {
    fn start(cluster: &Cluster<'_>) -> Result<Self, String> {
        // This client prints nothing until it has filled its partitions.
        let mut rows = cluster.script("quorum_rows.py", 1, "load")?;
        wait_for_count(&mut rows, ACKNOWLEDGED, 1)?;

        Ok(Self {
            rows,
            registers: cluster.script("registers.py", 1, "load")?,
            followers: [
                cluster.script("ring.py", 1, "follow")?,
                cluster.script("ring.js", 1, "follow")?,
            ],
        })
    }

    /// Waits until each driver has compared its token map with the ring.
    fn follow(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        let ids: Vec<_> = cluster.ids().iter().map(u64::to_string).collect();
        for follower in &mut self.followers {
            let wanted = count(follower, "\n")? + 1;
            follower.send(&(ids.join(" ") + "\n"))?;
            wait_for_count(follower, "\n", wanted)?;
        }
        self.wait_for_progress()
    }

    fn wait_for_progress(&mut self) -> Result<(), String> {
        let writes = count(&self.rows, ACKNOWLEDGED)? + WRITES_PER_STEP;
        let applied = count(&self.registers, history::APPLIED)? + APPLIED_PER_STEP;
        wait_for_count(&mut self.rows, ACKNOWLEDGED, writes)?;
        wait_for_count(&mut self.registers, history::APPLIED, applied)
    }

    fn finish(self, report: &mut Report) -> Result<(), String> {
        for follower in self.followers {
            scripts::report_cases("a follower", follower.finish(RECOVERY_SECONDS)?, report)?;
        }
        history::judge(&self.registers.finish(SCRIPT_SECONDS)?.success()?, report);

        let output = self.rows.finish(SCRIPT_SECONDS)?;
        let writes = output.stdout.matches(ACKNOWLEDGED).count();
        let name = format!("no row is lost, stale or resurrected in {writes} writes at QUORUM");
        report.case(&name, output.success().map(drop));
        Ok(())
    }
}

fn count(client: &Process, text: &str) -> Result<usize, String> {
    Ok(client.stdout()?.matches(text).count())
}

fn wait_for_count(client: &mut Process, text: &str, wanted: usize) -> Result<(), String> {
    wait::until(SCRIPT_SECONDS, || {
        let is_over = client.ensure_running().is_err() || count(client, text)? >= wanted;
        ensure(is_over, &format!("a client has printed {text:?} fewer than {wanted} times"))
    })?;
    client.ensure_running()
}

const TABLES: &[&str] = &[
    "CREATE TABLE shop.versions (k int, n int, version int, filler blob, PRIMARY KEY (k, n))",
    "CREATE TABLE shop.registers (k int, n int, v int, PRIMARY KEY (k, n))",
];

/// The founder that stays. It is the seed, and answers the tools.
const WITNESS: u64 = 3;

const ACKNOWLEDGED: &str = "acknowledged";

/// The progress during each kill, and after each move.
const WRITES_PER_STEP: usize = 300;
const APPLIED_PER_STEP: usize = 30;
