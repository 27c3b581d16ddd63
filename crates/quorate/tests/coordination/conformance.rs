//! The kit for locks, and the stored form of commands and snapshots.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::coordination::{
    Applied, Command, Compare, ConsistentCore, Failed, Keys, LeaseId, Lock, Refused, Revision,
    Store, Txn,
};
use quorate::simulated::NodeConfig;
use quorate::{NodeId, StateMachine as _, simulated};
use quorate_raft_store::RaftStore;
use quorate_sim::{Disk, kit};
use quorate_transport::{Network, TokioTimer};
use quorate_wal::RecordStore;

struct Client {
    core: ConsistentCore,
    name: String,
    /// The locks of all clients, by their tokens.
    held: Arc<Mutex<BTreeMap<u64, Lock>>>,
}

impl kit::lock::Lock for Client {
    type Error = Failed;

    async fn acquire(&self) -> Result<u64, Failed> {
        let lock = self.core.lock(&self.name).await?;
        let token = lock.token().0;
        self.held.lock().insert(token, lock);
        Ok(token)
    }

    async fn release(&self, token: u64) -> Result<bool, Failed> {
        let Some(lock) = self.held.lock().remove(&token) else { return Ok(false) };
        lock.unlock().await.map(|()| true)
    }
}

#[test]
#[ignore = "campaign"]
fn three_members_pass_the_kit_for_locks() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build();
    let (runtime, network) = (runtime.unwrap(), Network::new());
    let _entered = runtime.enter();
    let cores = [1, 2, 3].map(|id| {
        let records =
            RecordStore::open_inline(Disk::new(), quorate_wal::Config::default()).unwrap().0;
        let config = NodeConfig::new(NodeId(id), "", (1..=3).map(|id| (NodeId(id), id)));
        let (storage, transport) = (RaftStore::inline(records), network.join(NodeId(id)));
        let (node, running) =
            simulated::drive(config, id, storage, transport, TokioTimer::new()).unwrap();
        let (core, task) = ConsistentCore::of_node(node, TokioTimer::new());
        runtime.spawn(futures::future::join(running, task));
        core
    });
    runtime.block_on(cores[0].put("is ready", "")).unwrap();
    let mut names = 0..;
    let report = kit::lock::check(|count| {
        let (name, held) = (names.next().unwrap().to_string(), Arc::default());
        let client = |core: &ConsistentCore| Client {
            core: core.clone(),
            name: name.clone(),
            held: Arc::clone(&held),
        };
        cores.iter().cycle().take(count).map(client).collect()
    });
    report.expect_passed();
}

/// Commands with each kind of condition, operation, answer and refusal that a small store has.
fn commands() -> Vec<Command> {
    let (id, ttl) = (LeaseId(7), Duration::from_secs(90));
    let conditions = [
        Compare::version("a", Ordering::Equal, 1),
        Compare::created("a", Ordering::Less, Revision(9)),
        Compare::modified("a", Ordering::Greater, Revision(1)),
        !Compare::value("a", Ordering::Equal, "other"),
        Compare::lease("a", Ordering::Equal, Some(id)),
    ];
    let txn = conditions.into_iter().fold(Txn::new(), Txn::when).get("a").delete(Keys::since("b"));
    vec![
        Command::Grant { id: Some(id), ttl, entry: None },
        Command::Txn(Txn::new().put_leased("a", "1", id).put("b", "2")),
        Command::Txn(txn.otherwise(Txn::new().get(Keys::prefix("a")))),
        Command::Grant { id: None, ttl, entry: Some(("L".into(), "n1".into())) },
        Command::Renew(vec![id, LeaseId(8)]),
        Command::Expire(vec![(id, 3)]),
        Command::Compact { first: Revision(3) },
        Command::Revoke(LeaseId(8)),
        Command::Grant { id: Some(id), ttl, entry: None },
        Command::Compact { first: Revision(1) },
        Command::Compact { first: Revision(9) },
        Command::Txn(Txn::new().put("", "")),
        Command::Txn(Txn::new().put("a", "").put("a", "")),
    ]
}

/// The file has the commands, their answers and the state after them, as a node encodes them.
#[test]
fn stored_commands_keep_their_effect_and_stored_states_their_content() {
    type Stored = (Vec<Command>, Vec<Result<Applied, Refused>>, Store);
    let mut store = Store::default();
    let answers = commands().into_iter().map(|command| store.apply(command)).collect();
    let present: Stored = (commands(), answers, store);
    let stored: Stored =
        rmp_serde::from_slice(include_bytes!("../vectors/coordination/version_1")).unwrap();
    assert_eq!(stored, present);
    assert!(
        rmp_serde::to_vec_named(&present).unwrap()
            == include_bytes!("../vectors/coordination/version_1")
    );
}

#[test]
fn the_commands_of_version_2_keep_their_effect() {
    let mut store = Store::default();
    for command in commands() {
        _ = store.apply(command);
    }
    let mut limits = store.limits();
    limits.max_bytes = 1000;
    let newer = vec![
        Command::SetLimits { old: store.limits(), new: limits },
        Command::SetNote { name: "name".to_owned(), value: Some("n1".into()) },
        Command::Trim { first: Revision(2) },
        Command::Txn(Txn::new().get_at("a", Revision(3))),
        Command::Txn(Txn::new().set_value("a", "3")),
        Command::Txn(Txn::new().set_lease("a", None)),
        Command::Txn(Txn::new().when(Compare::signed_lease("a", Ordering::Greater, -1))),
        Command::Txn(Txn::new().touch("missing")),
        Command::Txn(Txn::new().otherwise(Txn::new().touch("a"))),
    ];
    let answers = Vec::from_iter(newer.iter().map(|command| store.apply(command.clone())));
    let present = (newer, answers, store);
    let stored = std::fs::read("tests/vectors/coordination/version_2").unwrap();
    assert_eq!(present, rmp_serde::from_slice(&stored).unwrap());
    assert!(rmp_serde::to_vec_named(&present).unwrap() == stored);
}
