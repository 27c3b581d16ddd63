//! The laws of order, under random delays of commands, streams, trees and sockets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::SplitMix64;

use super::{Socket, World};
use crate::client::{Response, create, get, set};
use crate::wire::EVENT_XID;

/// A client that remembers what it may expect.
struct Observer {
    socket: Socket,
    last_xid: i32,
    last_zxid: i64,
    open: VecDeque<Open>,
    /// The version that each watch has seen.
    watches: BTreeMap<&'static str, i32>,
    /// The version that a read must at least show, after a write or an event.
    min_versions: BTreeMap<&'static str, i32>,
    events: usize,
}

struct Open {
    xid: i32,
    path: &'static str,
    watches: bool,
}

impl Observer {
    fn send(&mut self, world: &mut World, random: &mut SplitMix64) {
        self.last_xid += 1;
        let path = PATHS[pick(random, PATHS.len())];
        let watches = random.below(3) == 0;
        let writes = !watches && random.below(2) == 0;
        let request = if writes { set(path, "").into() } else { get(path, watches) };
        world.send(self.socket, self.last_xid, &request);
        self.open.push_back(Open { xid: self.last_xid, path, watches });
    }

    fn receive(&mut self, world: &mut World) {
        for frame in world.receive(self.socket).unwrap() {
            if frame.xid == EVENT_XID { self.see_event(&frame) } else { self.see_response(&frame) }
        }
    }

    fn see_event(&mut self, frame: &Response) {
        let path = frame.event().unwrap().1;
        let (path, version) = self.watches.remove_entry(&*path).expect("an event needs a watch");
        self.min_versions.insert(path, version + 1);
        self.events += 1;
    }

    fn see_response(&mut self, frame: &Response) {
        let Open { xid, path, watches } = self.open.pop_front().unwrap();
        assert_eq!(frame.xid, xid, "responses have the order of their requests");
        assert!(frame.zxid >= self.last_zxid, "a session never goes back");
        self.last_zxid = frame.zxid;
        let version = frame.stat().unwrap().version;
        let watched = self.watches.get(path);
        assert!(watched.is_none_or(|it| *it == version), "the event comes before the change");
        let min_version = self.min_versions.insert(path, version);
        assert!(min_version.is_none_or(|it| it <= version), "a read shows what was reported");
        if watches {
            self.watches.insert(path, version);
        }
    }
}

fn pick(random: &mut SplitMix64, count: usize) -> usize {
    usize::try_from(random.below(count as u64)).unwrap()
}

fn run(seed: u64) -> usize {
    let random = &mut SplitMix64::new(seed);
    let mut world = World::new();
    let mut observers = [0, 0, 1, 1].map(|server| Observer {
        socket: world.open(server),
        last_xid: 0,
        last_zxid: 0,
        open: VecDeque::new(),
        watches: BTreeMap::new(),
        min_versions: BTreeMap::new(),
        events: 0,
    });
    for path in PATHS {
        world.call(observers[0].socket, &create(path, "", 0).into());
    }
    for _ in 0..1000 {
        match random.below(8) {
            0 | 1 => observers[pick(random, 4)].send(&mut world, random),
            2 => observers[pick(random, 4)].receive(&mut world),
            3 => world.write(),
            4 if !world.under_way.is_empty() => world.apply(pick(random, world.under_way.len())),
            5 => world.give_tree(pick(random, 2)),
            _ => world.follow(pick(random, 2)),
        }
    }
    // After a last change of each node, no watch may be left.
    world.settle();
    let last = world.open(0);
    for path in PATHS {
        world.call(last, &set(path, "").into());
    }
    for observer in &mut observers {
        observer.receive(&mut world);
        assert!(observer.open.is_empty(), "seed {seed}");
        assert_eq!(observer.watches.keys().collect::<BTreeSet<_>>(), BTreeSet::new());
    }
    observers.iter().map(|observer| observer.events).sum()
}

#[test]
fn clients_see_one_order_whatever_is_delayed() {
    let events: usize = (0..100).map(run).sum();
    assert!(events > 2000, "only {events} watches have fired");
}

const PATHS: [&str; 3] = ["/a", "/b", "/c"];
