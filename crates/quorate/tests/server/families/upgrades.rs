//! Host 1 runs a program whose type has a new field.

use futures::future::join_all;
use quorate::consensus::Register;
use quorate::crdt::{Element, Replicated};
use quorate::host::RequestError;
use quorate::transactions::{Participant, Resource};
use quorate::{Certainty as _, Config, Host, NodeId};
use quorate_crdt::OrSet;
use serde::{Deserialize, Serialize};

use super::assert_has;
use crate::server::world::{World, config};

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Old {
    id: u8,
}

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct New {
    id: u8,
    #[serde(default)]
    cap: Option<u8>,
}

#[derive(Deserialize, Serialize)]
struct Last<T>(Option<T>);

impl<T> Default for Last<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Element> Resource for Last<T> {
    type Work = T;

    fn prepare(&self, _: &T, _: &[T]) -> bool {
        true
    }

    fn commit(&mut self, work: T) {
        self.0 = Some(work);
    }
}

/// Starts a host whose part `part` has this `table`.
fn start_with(world: &World, id: u64, table: &str) -> Host {
    let file = tempfile::NamedTempFile::new().unwrap();
    let head = "node = 1\ndata = 'data'\npeers = { 1 = '127.0.0.1:1' }";
    std::fs::write(&file, format!("{head}\n[parts.part]\n{table}")).unwrap();
    let mut config = config(id);
    config.parts = Config::from_file(&file).unwrap().parts;
    world.start(config)
}

fn start(world: &World, id: u64) -> Host {
    start_with(world, id, if id == 1 { "program = 2" } else { "program = 1" })
}

fn replicated(world: &World, id: u64) -> Replicated {
    world.time.run(Replicated::on(&start(world, id), "part")).unwrap()
}

fn register<T: Element>(world: &World, id: u64) -> Register<T> {
    world.time.run(Register::on(&start(world, id), "part")).unwrap()
}

async fn add<T: Element>(node: &Replicated, name: &str, element: T) -> Result<(), RequestError> {
    node.value::<OrSet<T>>(name).write(|set| set.add(element)).await
}

#[test]
fn a_table_sets_limits_and_refuses_unknown_keys() {
    let world = World::new(1);
    let open =
        |id, table| world.time.run(Register::<u8>::on(&start_with(&world, id, table), "part"));
    assert_has(open(1, "max_value_bytes = '8MiB'").unwrap_err(), "a message has room for");
    assert_has(open(2, "timeuot = '1s'").unwrap_err(), "timeuot");
}

#[test]
fn a_register_refuses_a_value_that_a_peer_would_not_read() {
    let world = World::new(2);
    let new = register::<New>(&world, 1);
    let old = [2, 3].map(|id| register::<Old>(&world, id));
    for cap in [5, 0] {
        let error = world.time.run(new.write(New { id: 1, cap: Some(cap) })).unwrap_err();
        assert!(error.is_definite());
        assert_has(error, "the field `cap`");
    }

    world.time.run(new.write(New { id: 2, cap: None })).unwrap();
    assert_eq!(world.time.run(old[0].read()).unwrap().value, Some(Old { id: 2 }));
    world.time.run(old[0].write(Old { id: 3 })).unwrap();
}

#[test]
fn a_register_keeps_some_none() {
    let world = World::new(3);
    let nodes = [1, 2, 3].map(|id| register::<Option<()>>(&world, id));
    world.time.run(nodes[0].write(Some(()))).unwrap();
    assert_eq!(world.time.run(nodes[1].read()).unwrap().value, Some(Some(())));
}

#[test]
fn a_participant_keeps_some_none_in_its_work_and_its_snapshot() {
    let world = World::new(7);
    let open =
        |host: &Host| world.time.run(Participant::<Last<Option<()>>>::on(host, "part")).unwrap();
    let hosts = [1, 2, 3].map(|id| start(&world, id));
    let nodes = hosts.each_ref().map(open);
    world.pass(10);
    world.time.run(nodes[0].transact([(NodeId(2), Some(()))])).unwrap();
    assert_eq!(world.time.run(nodes[1].read(|last| last.0)), Ok(Some(Some(()))));

    // A stop writes a snapshot.
    world.time.run(hosts[1].stop());
    let restarted = open(&start(&world, 2));
    assert_eq!(world.time.run(restarted.read(|last| last.0)), Ok(Some(Some(()))));
}

#[test]
fn a_set_refuses_an_element_that_a_running_peer_would_not_read() {
    let world = World::new(4);
    let [_former, old, _unused] = [1, 2, 3].map(|id| replicated(&world, id));
    world.time.run(add(&old, "set", Old { id: 0 })).unwrap();
    world.pass(5);

    // The first write comes before any connection.
    world.crash(1);
    let new = replicated(&world, 1);
    for (cap, text) in [(5, "cap"), (5, "n2 runs"), (0, "the field `cap`")] {
        assert_has(
            world.time.run(add(&new, "set", New { id: 1, cap: Some(cap) })).unwrap_err(),
            text,
        );
    }

    let writes = (1..=20).map(|id| add(&new, "set", New { id, cap: (id % 2 == 0).then_some(5) }));
    let of_old = (21..=30).map(|id| add(&old, "set", Old { id }));
    let (outcomes, _) = world.time.run(futures::future::join(join_all(writes), join_all(of_old)));
    assert_eq!(outcomes.iter().flatten().count(), 10);
    world.pass(3);
    assert_eq!(world.time.run(old.value::<OrSet<Old>>("set").read(OrSet::len)), Ok(21));
    assert_eq!(world.time.run(new.value::<OrSet<New>>("set").read(OrSet::len)), Ok(21));

    // Neither a new feature nor a partition stops writes.
    world.time.run(add(&new, "feature", New { id: 1, cap: Some(5) })).unwrap();
    world.network.cut(NodeId(2), NodeId(1));
    world.time.run(add(&new, "set", New { id: 1, cap: Some(5) })).unwrap();
}

#[test]
fn a_peer_checks_an_unused_name_by_its_type() {
    let world = World::new(5);
    let [new, old, _unused] = [1, 2, 3].map(|id| replicated(&world, id));
    {
        #[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
        struct Item(Old);
        world.time.run(add(&old, "cart:1", Item(Old { id: 1 }))).unwrap();
    }
    world.pass(5);
    {
        #[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
        struct Item(New);
        let item = Item(New { id: 1, cap: Some(5) });
        assert_has(world.time.run(add(&new, "cart:2", item)).unwrap_err(), "cap");
    }
}

#[test]
fn work_is_checked_only_at_its_own_participant() {
    let world = World::new(6);
    let hosts = [1, 2, 3].map(|id| start(&world, id));
    let new = world.time.run(Participant::<Last<New>>::on(&hosts[0], "part")).unwrap();
    let _old = world.time.run(Participant::<Last<Old>>::on(&hosts[1], "part")).unwrap();
    world.pass(10);

    let transact = |cap| {
        let own = New { id: 1, cap: Some(5) };
        world.time.run(new.transact([(NodeId(1), own), (NodeId(2), New { id: 1, cap })]))
    };
    assert_has(transact(Some(5)).unwrap_err(), "cap");
    assert_has(transact(Some(0)).unwrap_err(), "cap");
    transact(None).unwrap();
}
