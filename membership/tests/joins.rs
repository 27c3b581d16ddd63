//! Seeds by name, and the wait for a join. All names except `localhost` have a mock resolver.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use quorate_membership::cluster::{JoinError, NotJoined};
use quorate_membership::{Cluster, Config, Event};

use crate::cluster::{bind, datagram, eventually};
use crate::solo::{SECOND, UPDATES, message, record};
use crate::streams::finish;

pub(crate) fn config(node: u64) -> Config {
    let (mut config, _) = bind(node);
    config.address.set_port(0);
    config.probe_interval = SECOND / 10;
    // A busy machine must not cause evictions.
    config.suspicion_mult = 100;
    config
}

pub(crate) fn start(node: u64, seeds: &str) -> Cluster {
    Cluster::start("test", config(node), seeds).expect("it starts")
}

#[track_caller]
pub(crate) fn join(cluster: &Cluster) {
    assert_eq!(finish(cluster.joined(Duration::MAX)), Ok(()));
}

/// The addresses of a name. Without any, its lookup fails.
#[derive(Clone, Default)]
pub(crate) struct Name(pub(crate) Arc<Mutex<Vec<SocketAddr>>>);

impl Name {
    pub(crate) fn seed(&self, cluster: &Cluster) {
        let name = self.clone();
        cluster.set_resolver(move |_| match name.0.lock().as_slice() {
            [] => Err(io::Error::other("no such name")),
            addresses => Ok(addresses.to_vec()),
        });
        cluster.set_seeds("seeds.invalid:7946").expect("it is valid");
    }
}

#[test]
fn a_join_by_name_ends_with_the_whole_list() {
    let first = start(0, "");
    assert_eq!(first.joined_blocking(Duration::ZERO), Ok(()));
    let seeds = format!(" localhost:{},\n", first.address().port());
    first.set_seeds(&seeds).unwrap();
    assert_eq!(first.joined_blocking(Duration::MAX), Ok(()));
    let mut members = vec![first];
    for node in 1..12 {
        // The list needs several requests, and gossip is too slow to bring it.
        let mut config = config(node);
        config.metadata = vec![7; 512].into();
        config.probe_interval = 20 * SECOND;
        let member = Cluster::start("test", config, &seeds).unwrap();
        join(&member);
        assert_eq!(member.members().len(), members.len() + 1);
        members.push(member);
    }
}

#[test]
fn a_name_is_resolved_until_its_seed_answers() {
    let name = Name::default();
    let member = start(2, "");
    name.seed(&member);
    assert!(finish(member.events().any(async |it| it == Event::Unresolved { position: 1 })));
    let error = finish(member.joined(SECOND / 100)).unwrap_err();
    assert_eq!(error.to_string(), "cannot resolve the seed seeds.invalid:7946: no such name");

    let (dead, _socket) = bind(9);
    *name.0.lock() = vec![dead.address];
    let silent = Err(NotJoined::Silent { seeds: vec![dead.address] });
    eventually(|| member.joined_blocking(Duration::ZERO) == silent);

    // The last address outlasts a failure of the name server.
    let failed = member.stats().failed_lookups;
    name.0.lock().clear();
    eventually(|| member.stats().failed_lookups > failed);
    assert_eq!(member.joined_blocking(Duration::ZERO), silent);

    let seed = start(1, "");
    *name.0.lock() = vec![seed.address()];
    join(&member);
    assert_eq!(member.members().len(), 2);
}

#[test]
fn a_dead_seed_that_remains_alone_is_no_join() {
    let seed = start(1, "");
    let (dead, _socket) = bind(9);
    let mut config = config(2);
    // No answer of the former seed is under way after the join.
    config.probe_interval = 20 * SECOND;
    let member =
        Cluster::start("test", config, &format!("{} {}", seed.address(), dead.address)).unwrap();
    join(&member);
    drop(seed);
    member.set_seeds(&dead.address.to_string()).unwrap();
    let silent = Err(NotJoined::Silent { seeds: vec![dead.address] });
    assert_eq!(member.joined_blocking(Duration::ZERO), silent);
}

#[test]
fn members_that_each_found_only_themselves_unite_later() {
    let members = [start(1, ""), start(2, "")];
    let names = [Name::default(), Name::default()];
    for (member, name) in members.iter().zip(&names) {
        name.0.lock().push(member.address());
        name.seed(member);
        join(member);
    }
    names[0].0.lock().push(members[1].address());
    eventually(|| members.iter().all(|it| it.members().len() == 2));
}

#[test]
fn lookups_that_hang_or_panic_stop_neither_probes_nor_other_names_nor_the_drop() {
    let seed = start(1, "");
    let address = seed.address();
    let member = start(2, "");
    let (calls, hanging) = mpsc::channel();
    member.set_resolver(move |name| {
        assert_ne!(name, "panics.invalid:1", "a panic on purpose");
        if name == "hangs.invalid:1" {
            let (release, released) = mpsc::channel::<()>();
            _ = calls.send(release);
            _ = released.recv();
        }
        Ok(vec![address])
    });
    for _ in 0..3 {
        member.set_seeds("hangs.invalid:1 panics.invalid:1 works.invalid:1").unwrap();
        join(&member);
    }
    let _release = hanging.recv_timeout(60 * SECOND).unwrap();
    let sent = member.stats().sent;
    eventually(|| member.stats().sent > sent + 10 && member.stats().failed_lookups > 0);
    drop(member);
    assert!(hanging.try_recv().is_err(), "a name has one lookup at a time");
}

#[test]
fn new_seeds_unite_two_running_clusters() {
    let first = start(1, "");
    let second = start(2, &first.address().to_string());
    join(&second);
    let third = start(3, "");
    second.set_seeds(&third.address().to_string()).unwrap();
    join(&second);
    assert_eq!(second.members().len(), 3);
    eventually(|| first.members().len() == 3 && third.members().len() == 3);
}

#[test]
fn mistakes_in_seeds_and_addresses_are_refused() {
    let member = start(1, "");
    member.set_resolver(|_| Ok(Vec::new()));
    for seed in ["db", "db:0", "db:70000", ":1", "udp://db:1", "u:secret@db:1", "127.0.0.256:1"] {
        let error = member.set_seeds(&format!("good.invalid:1,{seed}")).unwrap_err();
        assert!(matches!(error, JoinError::MalformedSeed { position: 2 }), "{seed}");
    }
    assert!(matches!(member.set_seeds(&"a:1,".repeat(257)), Err(JoinError::Config(_))));
    assert!(matches!(member.set_seeds("[::1]:1"), Err(JoinError::Unreachable { .. })));
    assert_eq!(member.joined_blocking(Duration::ZERO), Ok(()));
    let (taken, _socket) = bind(2);
    assert!(matches!(Cluster::start("test", taken, ""), Err(JoinError::Bind { .. })));
}

#[test]
fn a_seed_that_has_sent_only_its_own_record_completes_no_join() {
    let (seed, socket) = bind(1);
    let member = start(2, &seed.address.to_string());
    let own = record(1, &format!("A5.0 port={}", seed.address.port()));
    let update = datagram(&seed.key, 1, &message(UPDATES, 5, 0, &[], &[own]));
    socket.send_to(&update, member.address()).unwrap();
    eventually(|| member.members().len() == 2);
    assert!(member.joined_blocking(Duration::ZERO).is_err());
}

#[test]
fn unread_events_are_limited_and_the_skipped_ones_are_counted() {
    let member = start(1, "");
    let events = member.events();
    member.set_resolver(|_| Ok(Vec::new()));
    member.set_seeds(&"gone.invalid:1,".repeat(256)).unwrap();
    eventually(|| member.stats().skipped_events > 0);
    drop(member);
    assert_eq!(finish(events.count()), 1024);
}
