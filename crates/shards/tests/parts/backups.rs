//! Backups and restores of sharded clusters, in virtual time.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use quorate::internal::open_part;
use quorate::{
    Backup, BackupError, Data, DiskMachine, Host, Machine, NodeId, OnDisk, Query, StartError,
    verify_backup,
};
use quorate_core::{SplitMix64, Timer as _};
use quorate_redb::Redb;
use quorate_shards::transactions::{Isolation, Rows, Transactions, TransactionsConfig};
use quorate_shards::{KeyRange, Layout, Shards};
use serde::{Deserialize, Serialize};

use super::kinds::Kind;
use super::world::{World, address};

#[test]
#[ignore = "campaign"]
fn a_bank_on_five_nodes_is_backed_up_while_ranges_change_and_restored_onto_three() {
    let mut world = World::with_founders(5, 1);
    let nodes = start_all::<Rows>(&world, Layout::ordered());
    let banks = Vec::from_iter(nodes.iter().map(transactions));
    world.run(fill(&banks[0], "account", ACCOUNTS, 100));
    world.run(fill(&banks[0], "old", 40, 0));
    world.pass(8);

    let range_ids =
        async || BTreeSet::from_iter(nodes[0].ranges().await.unwrap().iter().map(|it| it.id));
    let slow_backup = async {
        let mut backup = nodes[1].backup().await.unwrap();
        let before = range_ids().await;
        fill(&banks[0], "new", 40, 0).await;
        banks[0].destroy(KeyRange { start: "old".into(), end: None }).await.unwrap();

        let mut file = Vec::new();
        while let Some(piece) = backup.next_piece().await.unwrap() {
            file.extend(piece);
            sleep(&world, RETENTION).await;
        }
        let after = range_ids().await;
        assert!(!after.is_subset(&before), "no range has split");
        assert!(!before.is_subset(&after), "no ranges have merged");
        file
    };
    let load = async {
        join_all((0..3).zip(&banks).map(|(seed, bank)| transfer_forever(&world, bank, seed))).await;
        unreachable!()
    };
    let file = world.run(smol::future::or(slow_backup, load));
    world.pass(1);
    world.run(banks[0].collect()).expect("the pin ends with the backup");

    drop(banks);
    lose_cluster(&mut world, nodes, 3);
    let hosts = stage(&world, &file);
    let nodes = Vec::from_iter(hosts.iter().map(|it| open(&world, it, Layout::ordered()).unwrap()));
    let banks = Vec::from_iter(nodes.iter().map(transactions));
    assert!(world.run(nodes[0].ranges()).unwrap().len() > 3);
    for id in [2, 3] {
        world.run(nodes[0].add(NodeId(id), address(id))).unwrap();
    }
    world.run(nodes[0].settle()).unwrap();
    world.run(nodes[0].stop());

    world.run(async {
        transfer(&banks[1], 0, 1).await;
        let mut audit = banks[2].begin(Isolation::Snapshot).await.unwrap();
        let accounts = audit.get_many((0..ACCOUNTS).map(|it| key("account", it))).await.unwrap();
        let money: i64 = accounts.into_iter().map(|it| balance(&it.unwrap())).sum();
        assert_eq!(money, 100 * i64::try_from(ACCOUNTS).unwrap());
        assert_eq!(audit.get(key("new", 0)).await.unwrap(), None);
    });
}

/// The oracle of the stored backup was in the year 2248.
#[test]
fn a_restored_oracle_is_ahead_of_the_backup_whatever_the_wall_clock_shows() {
    let mut world = World::with_founders(1, 6);
    lose_cluster::<Rows>(&mut world, Vec::new(), 1);
    let hosts = stage(&world, include_bytes!("../vectors/backup_2"));
    let rows = transactions(&open(&world, &hosts[0], Layout::ordered()).unwrap());

    let mut reading = world.run(rows.begin(Isolation::Snapshot)).unwrap();
    assert!(reading.snapshot().as_u64() > 1 << 59);
    assert_eq!(world.run(reading.get("cup")).unwrap().unwrap(), "tea");
}

#[test]
fn a_key_that_exceeds_a_page_comes_from_one_view() {
    // The view survives the short pause. After the long one, the key is read again.
    for (pause, expected) in [(1, (0, 40)), (60, (40, 40))] {
        let mut world = World::new(2);
        let nodes = start_all::<OnDisk<Cells>>(&world, Layout::ordered());
        let file = world.run(async {
            for (key, names) in [("a", 0..1), ("large", 0..40), ("large\0", 0..2)] {
                nodes[0].write(key, names).await.unwrap();
            }

            let mut backup = nodes[1].backup().await.unwrap();
            let mut file = Vec::new();
            while file.len() < 100_000 {
                file.extend(backup.next_piece().await.unwrap().unwrap());
            }
            nodes[0].write("large", 40..80).await.unwrap();
            sleep(&world, Duration::from_secs(pause)).await;
            [file, rest_of(backup).await.unwrap()].concat()
        });

        lose_cluster(&mut world, nodes, 1);
        let node = open(&world, &stage(&world, &file)[0], Layout::ordered()).unwrap();
        let (first, count) = expected;
        assert_eq!(
            names(&world, &node, "large"),
            Vec::from_iter((first..first + count).chain([RESTORED]))
        );
        assert_eq!(names(&world, &node, "a"), [0, RESTORED]);
        assert_eq!(names(&world, &node, "large\0"), [0, 1, RESTORED]);
    }
}

#[test]
fn a_backup_survives_an_election_and_is_never_completed_without_a_range() {
    let mut world = World::new(3);
    let mut nodes = start_all::<OnDisk<Cells>>(&world, Layout::hashed(6));
    world.run(nodes[0].write_many((0..20).map(|key| ([key], key..key + 1)))).unwrap();
    let [first, mut second] = [(); 2].map(|()| world.run(nodes[0].backup()).unwrap());

    world.crash(3, nodes.pop());
    let file = world.run(rest_of(first)).unwrap();
    assert_eq!(verify_backup(&file[..]).unwrap().bytes, file.len() as u64);

    world.crash(2, nodes.pop());
    while let Ok(piece) = world.run(second.next_piece()) {
        assert!(piece.is_some());
    }
    assert!(matches!(world.run(rest_of(second)), Err(BackupError::Cut { .. })));

    lose_cluster(&mut world, nodes, 1);
    let host = stage(&world, &file).remove(0);
    for error in [
        open::<OnDisk<Cells>>(&world, &host, Layout::ordered()).unwrap_err(),
        open::<Rows>(&world, &host, Layout::hashed(6)).unwrap_err(),
    ] {
        assert!(error.to_string().contains("the restored backup has 6 hashed ranges"), "{error}");
    }

    let node = open(&world, &host, Layout::hashed(4).with_replicas(1)).unwrap();
    for key in 0..20 {
        assert_eq!(names(&world, &node, [key]), [key, RESTORED]);
    }
}

#[test]
fn a_restore_survives_a_power_failure_at_any_write_of_its_first_start() {
    let mut world = World::with_founders(1, 4);
    let nodes = start_all::<OnDisk<Cells>>(&world, Layout::ordered());
    world.run(nodes[0].write_many([("a", 0..1), ("b", 1..2)])).unwrap();
    let file = world.run(async { rest_of(nodes[0].backup().await?).await }).unwrap();
    lose_cluster(&mut world, nodes, 1);

    for operations in (0..).step_by(3) {
        let host = stage(&world, &file).remove(0);
        world.disk(1, PART).cut_power_after(operations);
        let started = open::<OnDisk<Cells>>(&world, &host, Layout::ordered());
        let has_started = started.is_ok();
        world.crash(1, (started, host));

        let node = open(&world, &world.start(1), Layout::ordered()).unwrap();
        assert_eq!(names(&world, &node, "b"), [1, RESTORED], "{operations}");
        lose_cluster(&mut world, vec![node], 1);
        if has_started {
            break;
        }
    }
}

#[test]
fn the_backup_of_hosts_has_their_sharded_parts() {
    for kind in [Kind::Shards, Kind::Rows] {
        let world = World::new(5);
        let start = |id| {
            let host = world.start(id);
            (world.run(kind.open(&host)).unwrap(), host)
        };
        let machines = [1, 2, 3].map(start);
        world.run(machines[0].0.add(0)).unwrap();
        let mut file = Vec::new();
        world.run(machines[1].1.backup(&mut file)).unwrap();

        for (id, machine) in (1..).zip(machines) {
            world.crash(id, machine);
            world.lose_all_disks(id);
            world.builder(id).restore(Cursor::new(&file), &[]).unwrap();
        }

        // The former cluster might still run at the other two hosts.
        let first = start(1);
        assert!(world.run(first.0.add(2)).is_err(), "{kind:?}");
        assert!(world.run(first.0.count()).is_err(), "{kind:?}");

        let [second, _third] = [2, 3].map(start);
        world.pass(30);
        world.crash(1, first);
        world.run(second.0.add(1)).unwrap();
        assert_eq!(world.run(second.0.count()).unwrap(), 2, "{kind:?}");
    }
}

/// A command replaces all cells of a key by those with these names.
#[derive(Deserialize, Serialize)]
pub(super) struct Cells;

impl DiskMachine for Cells {
    type Command = std::ops::Range<u8>;
    type Answer = ();

    fn apply(data: &mut Data, names: Self::Command) {
        for (name, _) in Vec::from_iter(data.iter()) {
            data.delete(name);
        }
        let value = vec![0; 500 * names.len()];
        for name in names {
            data.put([name], &value);
        }
    }

    fn after_restore(data: &mut Data, _: SystemTime) {
        data.put([RESTORED], "");
        assert!(data.iter().count() != 3 || data.get([POISONED]).is_none(), "a planted panic");
    }
}

impl Query<OnDisk<Self>> for Cells {
    const NAME: &str = "names";
    type Answer = Vec<u8>;

    fn run(self, data: &Data) -> Vec<u8> {
        data.iter().map(|(name, _)| name[0]).collect()
    }
}

pub(super) fn names(world: &World, node: &Shards<OnDisk<Cells>>, key: impl AsRef<[u8]>) -> Vec<u8> {
    node.serve::<Cells>();
    world.run(node.read(key, Cells)).unwrap()
}

pub(super) fn start_all<S: Machine>(world: &World, layout: Layout) -> Vec<Shards<S>> {
    let hosts = Vec::from_iter((1..=world.founders).map(|id| world.start(id)));
    hosts.iter().map(|host| open(world, host, layout).unwrap()).collect()
}

pub(super) fn open<S: Machine>(
    world: &World,
    host: &Host,
    layout: Layout,
) -> Result<Shards<S>, StartError> {
    world.run(Shards::on_with(host, PART, layout, Redb::new(), |config| {
        config.max_range_bytes = 6000;
        config.request_timeout = super::PATIENCE;
    }))
}

/// Destroys all machines. The next cluster has `hosts`, and its part begins at the first one.
fn lose_cluster<S: Machine>(world: &mut World, nodes: Vec<Shards<S>>, hosts: u64) {
    for (id, node) in (1..).zip(nodes) {
        world.crash(id, node);
        world.lose_all_disks(id);
    }
    world.founders = hosts;
    world.is_founded.set(false);
    world.parts.entry(PART.into()).or_default().members = Some([NodeId(1)].into());
}

/// Starts the hosts, and restores `file` at the first one.
fn stage(world: &World, file: &[u8]) -> Vec<Host> {
    let hosts = Vec::from_iter((1..=world.founders).map(|id| world.start(id)));
    let (_opening, config) = world.run(open_part(&hosts[0], PART, "shards", |_| {})).unwrap();
    quorate::internal::restore_node(&config, file).unwrap();
    hosts
}

async fn rest_of(mut backup: Backup) -> Result<Vec<u8>, BackupError> {
    let mut file = Vec::new();
    while let Some(piece) = backup.next_piece().await? {
        file.extend(piece);
    }
    Ok(file)
}

fn transactions(node: &Shards<Rows>) -> Transactions {
    let mut config = TransactionsConfig::default();
    config.retention = RETENTION;
    config.timeout = super::PATIENCE;
    Transactions::new(node.clone(), config)
}

async fn fill(bank: &Transactions, prefix: &str, count: u64, amount: i64) {
    let filling = bank.transact(async |transaction| {
        (0..count).try_for_each(|number| transaction.put(key(prefix, number), padded(amount)))
    });
    filling.await.unwrap();
}

async fn transfer_forever(world: &World, bank: &Transactions, seed: u64) {
    let mut random = SplitMix64::new(seed);
    loop {
        transfer(bank, random.below(ACCOUNTS), random.below(ACCOUNTS)).await;
        sleep(world, Duration::from_millis(random.below(2000))).await;
    }
}

async fn transfer(bank: &Transactions, from: u64, to: u64) {
    let transferring = bank.transact(async |transaction| {
        let amount = i64::try_from(from * ACCOUNTS + to).unwrap();
        for (account, change) in [(from, -amount), (to, amount)] {
            let former = transaction.get(key("account", account)).await?.unwrap();
            transaction.put(key("account", account), padded(balance(&former) + change))?;
        }
        Ok(())
    });
    transferring.await.unwrap();
}

fn key(prefix: &str, number: u64) -> String {
    format!("{prefix} {number:03}")
}

fn padded(amount: i64) -> String {
    format!("{amount:300}")
}

fn balance(value: &[u8]) -> i64 {
    str::from_utf8(value).unwrap().trim().parse().unwrap()
}

async fn sleep(world: &World, time: Duration) {
    world.time.timer().sleep_until(world.time.now() + time).await;
}

const PART: &str = "data";
/// The name of the cell that `after_restore` adds.
pub(super) const RESTORED: u8 = 255;
const ACCOUNTS: u64 = 40;
const RETENTION: Duration = Duration::from_secs(3);
/// `after_restore` panics for a key with this name and one other.
pub(super) const POISONED: u8 = 213;
