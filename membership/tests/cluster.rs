//! `Cluster` with real sockets on loopback, and `Swim` with the driver of `quorate-transport`.

use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, select};
use quorate_core::{NoStorage, Timer as _};
use quorate_membership::{Change, Cluster, Config, NodeId, Swim};
use quorate_transport::{Driver, Network, ThreadTimer, drive};
use siphasher::sip128::SipHasher24;

use crate::lan;
use crate::solo::{PING, SECOND, UPDATES, message, record};

struct Process {
    cluster: Cluster,
    changes: mpsc::Receiver<String>,
}

impl Process {
    fn start(node: u64, seeds: &[SocketAddr]) -> Self {
        Self::with(node, seeds, |_| {})
    }

    fn with(node: u64, seeds: &[SocketAddr], adjust: impl FnOnce(&mut Config)) -> Self {
        let (mut config, socket) = bind(node);
        adjust(&mut config);
        let (sender, changes) = mpsc::channel();
        let on_change = move |change: Change| _ = sender.send(change.to_string());
        Self {
            cluster: Cluster::join("test", config, socket, seeds, on_change).expect("it starts"),
            changes,
        }
    }

    /// Waits for a change, and skips those before it.
    #[track_caller]
    fn sees(&self, expected: &str) {
        while self.changes.recv_timeout(PATIENCE).expect(expected) != expected {}
    }
}

/// Each test has its own key, because a port that one test has closed may go to another one.
pub(crate) fn bind(node: u64) -> (Config, UdpSocket) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port is free");
    let mut config = Config::new(NodeId(node), socket.local_addr().expect("it is bound"));
    let test = format!("{} {:?}", std::process::id(), std::thread::current().id());
    config.key = SipHasher24::new().hash(test.as_bytes()).as_bytes();
    (config, socket)
}

#[track_caller]
pub(crate) fn eventually(condition: impl Fn() -> bool) {
    let mut pauses = (0..3000).map(|_| std::thread::park_timeout(PATIENCE / 3000));
    assert!(pauses.any(|()| condition()), "the condition never holds");
}

pub(crate) fn datagram(key: &[u8; 16], sender: u64, message: &[u8]) -> Vec<u8> {
    let content = [&sender.to_le_bytes(), message].concat();
    [
        &SipHasher24::new_with_key(key).hash(&[b"test\xff", &content[..]].concat()).as_bytes()[..],
        &content,
    ]
    .concat()
}

#[test]
fn a_seed_works_in_each_form_that_the_socket_can_reach() {
    let first = Process::start(1, &[]);
    let port = first.cluster.address().port();
    let parse = |ip: &str| format!("{ip}:{port}").parse::<SocketAddr>().unwrap();
    let second = Process::start(2, &[parse("[::1]"), parse("[::ffff:127.0.0.1]")]);
    second.sees("n1 is up");

    let (config, socket) = bind(3);
    let local = config.address;
    let refused = Cluster::join("test", config, socket, &[parse("[::1]")], |_| {}).unwrap_err();
    let expected = format!("a socket at {local} cannot send to the seed [::1]:{port}");
    assert!(refused.to_string().starts_with(&expected), "{refused}");
}

/// The example of `Cluster::changes`, with a key, a crash and a restart.
#[test]
fn a_member_that_crashes_is_down_and_returns_with_its_keys_gone() {
    let quick = |config: &mut Config| config.probe_interval = SECOND / 20;
    let first = Process::with(1, &[], quick);
    let second = Process::with(2, &[first.cluster.address()], quick);
    second.cluster.set("load", "low".into()).unwrap();
    first.sees("n2 has set load=low");
    drop(second);
    eventually(|| first.cluster.members().len() == 1);
    let second = Process::with(2, &[first.cluster.address()], quick);
    eventually(|| first.cluster.members().len() == 2 && second.cluster.members().len() == 2);
    assert_eq!(first.cluster.get(NodeId(2), "load"), None);
    assert_eq!(second.cluster.oldest().node, NodeId(1));
    first.cluster.leave();
    eventually(|| second.cluster.members().len() == 1);
}

#[test]
fn default_datagrams_fit_the_least_mtu_of_ipv6() {
    let headers = 40 + 8;
    let datagram = datagram(&[0; 16], 1, &vec![0; lan::config(1).max_packet_bytes]);
    assert_eq!(headers + datagram.len(), 1280);
}

#[test]
fn members_see_metadata_keys_and_departures() {
    let first = Process::with(7, &[], |config| config.generation = 1);
    first.cluster.set("load", "low".into()).unwrap();
    let second = Process::start(2, &[first.cluster.address()]);
    second.sees("n7 has set load=low");
    assert_eq!(second.cluster.keys(NodeId(7)), [("load".to_owned(), Bytes::from("low"))]);
    assert_eq!(second.cluster.oldest().node, NodeId(7));
    first.cluster.set_metadata("cache".into()).unwrap();
    second.sees("n7 is updated");
    assert_eq!(second.cluster.members()[1].metadata, "cache");
    assert_eq!(second.cluster.get(NodeId(7), "load"), Some("low".into()));
    assert_eq!(first.cluster.set("k", vec![0; 1024].into()).unwrap_err().max, 1024);
    first.cluster.set("zone", "a".into()).unwrap();
    first.cluster.remove("load");
    second.sees("n7 has removed load");
    first.cluster.leave();
    second.sees("n7 is down: left");
    assert_eq!(second.cluster.keys(NodeId(7)), []);
    assert_eq!(second.cluster.oldest().node, NodeId(2));
}

#[test]
fn a_dropped_cluster_is_a_crash() {
    let first = Process::with(1, &[], |config| config.probe_interval = SECOND / 10);
    let second = Process::start(2, &[first.cluster.address()]);
    first.sees("n2 is up");
    drop(second.cluster);
    assert_eq!(second.changes.iter().next().unwrap(), "n2 is up");
    first.sees("n2 is down: failed");
}

#[test]
fn a_process_returns_at_another_port_although_its_clock_was_set_back() {
    let first = Process::with(1, &[], |config| config.suspicion_mult = 1000);
    let seeds = [first.cluster.address()];
    let old = Process::start(2, &seeds);
    old.cluster.set("life", "old".into()).unwrap();
    first.sees("n2 has set life=old");
    drop(old);
    let new = Process::with(2, &seeds, |config| config.generation = 1);
    new.cluster.set("life", "new".into()).unwrap();
    for change in ["n2 is down: restarted", "n2 is up", "n2 has set life=new"] {
        first.sees(change);
    }
    assert_eq!(first.cluster.members()[1].address, new.cluster.address());
}

#[test]
fn two_processes_with_one_id_both_report_a_conflict() {
    let seed = Process::start(1, &[]);
    let twins =
        [2, 2].map(|id| Process::with(id, &[seed.cluster.address()], |it| it.generation = 9));
    let alone = Process::start(3, &[]);
    let its_twin = Process::start(3, &[alone.cluster.address()]);
    let all = || twins.iter().chain([&alone, &its_twin]);
    eventually(|| all().all(|it| 0 < it.cluster.stats().conflicts));
}

#[test]
fn a_process_with_another_key_stays_outside() {
    let member = Process::start(1, &[]);
    let stranger = Process::with(2, &[member.cluster.address()], |config| config.key[0] ^= 1);
    eventually(|| 0 < stranger.cluster.stats().unanswered_joins);
    eventually(|| 0 < member.cluster.stats().wrong_tags);
    assert_eq!(member.cluster.members().len(), 1);
}

#[test]
fn invalid_datagrams_are_counted_and_have_no_effect() {
    let member = Process::with(1, &[], |config| config.generation = 5);
    let (Config { key, .. }, socket) = bind(2);
    socket.connect(member.cluster.address()).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let joins = message(UPDATES, 5, 0, &[], &[record(2, "A5.0")]);
    let whole = datagram(&key, 2, &joins);
    (1..whole.len()).for_each(|end| _ = socket.send(&whole[..end]).unwrap());
    for (sender, content) in [(2, &joins[..joins.len() - 1]), (2, &[9; 30]), (u64::MAX, &joins)] {
        socket.send(&datagram(&key, sender, content)).unwrap();
    }
    // A sender that is no member gets its ack at the address that it wrote from.
    socket.send(&datagram(&key, 2, &message(PING, 5, 0, &[77, 5], &[]))).unwrap();
    let mut ack = [0; 100];
    let length = socket.recv(&mut ack).unwrap();
    assert_eq!(ack[..length], datagram(&key, 1, &ack[24..length]));
    assert_eq!((length, &ack[24..28], ack[36]), (37, &[1, 1, 5, 0][..], 77));
    let stats = member.cluster.stats();
    assert!(whole.len() as u64 - 1 <= stats.wrong_tags && stats.undecodable == 3, "{stats:?}");
    assert_eq!(member.cluster.members().len(), 1);
}

/// Windows reports a closed port of a peer in `recv_from`. Linux does so for a connected socket.
#[test]
fn errors_of_the_socket_do_not_end_the_thread() {
    let (config, socket) = bind(1);
    let same_socket = socket.try_clone().unwrap();
    let first = Cluster::join("test", config, socket, &[], |_| {}).unwrap();
    same_socket.connect(bind(9).0.address).unwrap();
    eventually(|| {
        _ = same_socket.send(&[]);
        0 < first.stats().socket_errors
    });
    let second = Process::start(2, &[first.address()]);
    same_socket.connect(second.cluster.address()).unwrap();
    second.sees("n1 is up");
}

#[test]
fn on_change_may_panic_and_may_call_the_cluster() {
    let (config, socket) = bind(1);
    let place = Arc::new(OnceLock::<Cluster>::new());
    let weak = Arc::downgrade(&place);
    let on_change = move |change: Change| {
        assert_ne!(change.to_string(), "n1 is up", "a panic on purpose");
        weak.upgrade().inspect(|place| place.wait().leave());
    };
    let first =
        place.get_or_init(|| Cluster::join("test", config, socket, &[], on_change).unwrap());
    Process::start(2, &[first.address()]).sees("n1 is down: left");
    assert_eq!(first.stats().panics, 1);
}

#[test]
fn a_departure_is_sent_although_the_cluster_is_dropped_at_once() {
    let seed = Process::start(1, &[]);
    let (config, socket) = bind(2);
    let (sender, own) = mpsc::channel::<Cluster>();
    let on_change = move |change: Change| {
        if change.to_string() == "n1 is up" {
            own.recv().unwrap().leave();
        }
    };
    sender
        .send(Cluster::join("test", config, socket, &[seed.cluster.address()], on_change).unwrap())
        .unwrap();
    seed.sees("n2 is down: left");
}

#[test]
fn a_burst_of_commands_loses_no_change() {
    let member = Process::start(1, &[]);
    (0..10_000).for_each(|it| member.cluster.set("k", it.to_string().into()).unwrap());
    (0..10_000).for_each(|it| member.sees(&format!("n1 has set k={it}")));
}

#[test]
fn unusable_seeds_and_sockets_are_refused() {
    let error = |(config, socket), seeds: &[_]| {
        Cluster::join("test", config, socket, seeds, |_| {}).unwrap_err().to_string()
    };
    let (config, socket) = bind(1);
    assert!(error(bind(1), &[config.address; 257]).contains("seeds is 257"));
    assert!(error(bind(1), &["127.0.0.1:0".parse().unwrap()]).contains("a port above 0"));
    socket.connect(config.address).unwrap();
    assert!(error((config, socket), &[]).contains("is connected"));
}

#[test]
fn drive_runs_swim_without_a_storage() {
    let network = Network::new();
    let timer = ThreadTimer::start().unwrap();
    let start = |node| {
        let (driver, handle) = Driver::new(lan::joining(lan::config(node), timer.now()), (), 8);
        (drive(driver, network.join(NodeId(node)), NoStorage, timer.clone()), handle)
    };
    let (drivers, handles): (Vec<_>, Vec<_>) = (0..3).map(start).unzip();
    let end = timer.now() + PATIENCE;
    let mut count = 0;
    let watch = Box::pin(async {
        while count < 3 && timer.now() < end {
            timer.sleep_until(timer.now() + SECOND / 100).await;
            let call = handles[1].with(|swim: &mut Swim, (), _| swim.members().count());
            count = call.unwrap().await.unwrap();
        }
    });
    futures::executor::block_on(select(join_all(drivers), watch));
    assert_eq!(count, 3);
}

/// Ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(60);
