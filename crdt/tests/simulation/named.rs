//! Three documents of different types under one replicator. The view of each must have the meaning
//! of its events at each use, and after each delivery.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorate_crdt::named::{Named, Storable};
use quorate_crdt::quorate_core::{Storage as _, WriteId};
use quorate_crdt::{Config, Crdt as _, LwwMap, OrMap, Replicator, RwSet, Timestamp};
use quorate_harness::campaign;
use quorate_sim::{
    Boot, Done, Faults, Invoked, Law, Node, OpId, Records, Refused, Reply, Suite, System, World,
};

use super::document::{Change, Document};
use super::member::Path;
use crate::limits::has_garbage;

#[test]
fn named_values_have_the_meaning_of_their_events() {
    Suite::new("named_values_have_the_meaning_of_their_events", Documents)
        .nodes(2..=4)
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = plan.nodes)
        .clients(3)
        .operations(20)
        .time(Duration::from_secs(10))
        .faults(Faults::all())
        .workload(|draw| Change::random(draw.below(1 << 32)))
        .law(Acknowledged::default())
        .converges(Duration::from_secs(60), agree)
        .must_see(["crash", "power cut"])
        .seeds(campaign::seeds(30))
        .run();
}

struct Documents;

#[derive(Default)]
struct Application {
    writers: VecDeque<(WriteId, OpId)>,
    /// The events in all views, at the last delivery.
    events: BTreeSet<u64>,
}

impl System for Documents {
    type Core = Replicator<Named>;
    type Storage = Records<Self::Core>;
    type Application = Application;
    type Operation = Change;
    type Return = &'static str;

    fn boot(&self, boot: &Boot<'_, Self::Core>) -> Result<(Self::Core, Self::Storage), Refused> {
        let storage = boot.records_without_fetch();
        let records: Vec<_> = storage.replay().collect::<Result<_, _>>().map_err(Refused::new)?;
        let mut config = Config::new(boot.id(), boot.ids().iter().copied());
        config.audit_interval = Duration::from_secs(5);
        if boot.tuning().is_some() {
            config.max_buffered_bytes = 1000;
            config.max_message_bytes = 1000;
        }
        let mut core = Replicator::<Named>::new(config, records, boot.seed(), boot.now());
        // This gives each run a delivery.
        let count = |starts: &mut OrMap<u8, u8>| starts.count([0], 1);
        core.write_named(boot.now(), Timestamp::MIN, "starts", count).map_err(Refused::new)?;
        Ok((core, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        change: &Change,
        _: &mut Done<&'static str>,
    ) -> Invoked {
        match id.unique() % 3 {
            0 => play::<OrMap<u64, u64>>(node, "a", id, *change),
            1 => play::<RwSet<Path>>(node, "ab", id, *change),
            _ => play::<LwwMap<Path, u64>>(node, "b", id, *change),
        }
    }

    fn deliver(&self, node: &mut Node<Self>, _: u64, done: &mut Done<&'static str>) {
        let Node { core, application, .. } = node;
        application.events = checked_events::<OrMap<u64, u64>>(core, "a");
        application.events.extend(checked_events::<RwSet<Path>>(core, "ab"));
        application.events.extend(checked_events::<LwwMap<Path, u64>>(core, "b"));
        let count = application.writers.partition_point(|(write, _)| core.is_durable(*write));
        for (_, id) in application.writers.drain(..count) {
            done.ok(id, "durable");
        }
    }
}

fn play<T: Document + Storable>(
    node: &mut Node<Documents>,
    name: &str,
    id: OpId,
    change: Change,
) -> Invoked {
    let now = node.now();
    let play = |document: &mut T| document.play(id.unique(), change);
    node.core.write_named(now, Timestamp::MIN, name, play).expect("there is room");
    assert!(checked_events::<T>(&mut node.core, name).contains(&id.unique()));
    node.application.writers.push_back((node.core.last_write(), id));
    Invoked::Started
}

fn checked_events<T: Document + Storable>(
    core: &mut Replicator<Named>,
    name: &str,
) -> BTreeSet<u64> {
    let check = |document: &T| document.check(true).map(|()| document.events().collect());
    core.read_named(name, check).expect("it is readable").expect("it has its meaning")
}

#[derive(Clone, Debug, Default)]
struct Acknowledged(BTreeSet<u64>);

impl Law<Documents> for Acknowledged {
    fn name(&self) -> &'static str {
        "acknowledged"
    }

    fn completed(&mut self, id: OpId, _: &Change, reply: &Reply<&str>) -> Result<(), String> {
        if let Reply::Ok(_) = reply {
            self.0.insert(id.unique());
        }
        Ok(())
    }
}

fn agree(world: &World<Documents>) -> Result<(), String> {
    let Acknowledged(acknowledged) = world.law().ok_or("there is no law")?;
    let first = world.nodes().iter().next().ok_or("no node runs")?;
    for node in world.nodes().iter() {
        if !node.application.events.is_superset(acknowledged) {
            return Err(format!("{} lacks an acknowledged event", node.id));
        }
        if node.core.value().fingerprint() != first.core.value().fingerprint() {
            return Err(format!("{} and {} differ", first.id, node.id));
        }
    }
    if has_garbage(first.core.value()) {
        return Err("garbage is left".into());
    }
    Ok(())
}
