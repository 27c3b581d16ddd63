//! Three members of a group consume. One of them is killed, and then their coordinator.

use quorate_harness::wait;
use serde::Deserialize;
use serde_json::json;

use super::client::{Client, IDEMPOTENT};
use super::cluster::{Cluster, RECOVERY_SECONDS};
use super::messages::{self, Consumed};
use crate::http::elements;
use crate::process::{COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(
    cluster: &mut Cluster<'_>,
    client: Client,
    report: &mut Report,
) -> Result<(), String> {
    cluster.create(NAME, PARTITIONS, "")?;
    let members = (0..3).map(|_| client.consume(cluster, NAME)).collect::<Result<_, _>>()?;
    let mut group = Group { cluster, client, members, output_of_dead: String::new(), sent: 0 };
    report.case("three members share six partitions, and get each message once", group.share());
    report.case("the group is listed once", group.ensure_listed());
    report.case("a member is killed; the others continue at its offsets", group.kill_member());
    report.case("the coordinator is killed; the offsets survive", group.kill_coordinator());
    report.case("the members leave, and the group is empty", group.leave());
    Ok(())
}

/// A member with the protocol of Kafka 4 cannot join, so a broker must name the remedy.
pub(super) fn newer_protocol(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let remedy = "group.protocol=classic";
    cluster.create(NAME, 1, "")?;
    let sent = messages::numbered(0..1);
    Client::Kcat.produce(cluster, NAME, IDEMPOTENT, &sent)?;
    Client::Confluent.consume(cluster, NAME)?.wait_for(&sent[0])?;
    let is_quiet = !cluster.logs().contains(remedy);
    report.case("a classic member causes no advice", ensure(is_quiet, "a broker has logged it"));

    let _member = Client::Confluent.start(cluster, &format!("consume {NAME} newer consumer"))?;
    let logged = wait::until(COMMAND_SECONDS, || ensure_contains(&cluster.logs(), remedy));
    report.case(&format!("for group.protocol=consumer, a broker logs {remedy}"), logged);
    Ok(())
}

struct Group<'a, 'b> {
    cluster: &'a mut Cluster<'b>,
    client: Client,
    members: Vec<Process>,
    output_of_dead: String,
    sent: u64,
}

#[derive(Deserialize)]
struct Description {
    state: String,
    /// The partitions of each member.
    members: Vec<Vec<u64>>,
}

impl Group<'_, '_> {
    fn share(&mut self) -> Result<(), String> {
        self.wait_stable()?;
        self.pass_messages()?;
        for member in &self.members {
            ensure(!member.stdout()?.is_empty(), "a member has consumed nothing")?;
        }
        messages::ensure_exactly_once(&self.consumed()?, &messages::numbered(0..self.sent))
    }

    fn kill_member(&mut self) -> Result<(), String> {
        // Dropping the process sends SIGKILL.
        self.output_of_dead = self.members.remove(0).stdout()?;
        self.pass_messages()?;
        self.wait_stable()
    }

    fn kill_coordinator(&mut self) -> Result<(), String> {
        let coordinator = Client::Confluent.ask(self.cluster, &format!("coordinator {NAME}"))?;
        let coordinator = coordinator.as_u64().ok_or("the group has no coordinator")?;
        self.cluster.processes.kill(&[coordinator])?;
        self.cluster.wait_in_sync(NAME)?;
        self.pass_messages()?;
        self.wait_stable()
    }

    fn leave(&mut self) -> Result<(), String> {
        for member in self.members.drain(..) {
            member.interrupt()?.success()?;
        }
        ensure_equal(self.describe()?.state.as_str(), "Empty")?;
        self.ensure_committed()
    }

    /// Produces, and waits until the group has consumed and committed all messages.
    ///
    /// A rebalance may repeat the new messages, but none whose offset was committed before.
    fn pass_messages(&mut self) -> Result<(), String> {
        let consumed_before = self.consumed()?.len();
        let new = messages::numbered(self.sent..self.sent + ROUND_MESSAGES);
        self.client.produce(self.cluster, NAME, IDEMPOTENT, &new)?;
        self.sent += ROUND_MESSAGES;
        let all = messages::numbered(0..self.sent);
        wait::until(RECOVERY_SECONDS, || {
            messages::ensure_at_least_once(&self.consumed()?, &all)?;
            self.ensure_committed()
        })?;
        let old = self.consumed()?.iter().filter(|message| message.text < new[0]).count();
        ensure_equal(old, consumed_before).map_err(|why| format!("old messages repeat:\n{why}"))
    }

    /// Waits until the running members have equal shares, and each partition has one owner.
    fn wait_stable(&mut self) -> Result<(), String> {
        wait::until(RECOVERY_SECONDS, || {
            self.members.iter_mut().try_for_each(Process::ensure_running)?;
            let Description { state, members } = self.describe()?;
            ensure_equal(state.as_str(), "Stable")?;
            let share =
                usize::try_from(PARTITIONS).expect("there are few partitions") / self.members.len();
            ensure_equal(members.iter().map(Vec::len).collect(), vec![share; self.members.len()])?;
            let mut assigned = members.concat();
            assigned.sort_unstable();
            ensure_equal(assigned, (0..PARTITIONS).collect())
        })
    }

    fn consumed(&mut self) -> Result<Vec<Consumed>, String> {
        let mut consumed = messages::parse(&self.output_of_dead)?;
        for member in &mut self.members {
            member.ensure_running()?;
            consumed.extend(messages::parse(&member.stdout()?)?);
        }
        Ok(consumed)
    }

    fn ensure_listed(&self) -> Result<(), String> {
        let groups = self.client.ask(self.cluster, "groups")?;
        ensure_equal(elements(&groups).iter().filter(|name| *name == NAME).count(), 1)
    }

    fn ensure_committed(&self) -> Result<(), String> {
        let committed = self.client.ask(self.cluster, &format!("committed {NAME}"))?;
        ensure_equal(committed, json!(self.sent)).map_err(|why| format!("committed:\n{why}"))
    }

    fn describe(&self) -> Result<Description, String> {
        let answer = self.client.ask(self.cluster, &format!("describe {NAME}"))?;
        serde_json::from_value(answer).map_err(|error| error.to_string())
    }
}

/// The name of the topic and of the group.
const NAME: &str = "orders";

/// Three members and two members can both have equal shares.
const PARTITIONS: u64 = 6;

const ROUND_MESSAGES: u64 = 3000;
