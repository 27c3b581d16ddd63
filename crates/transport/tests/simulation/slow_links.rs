//! Links of 64 kbit/s to 10 Mbit/s, with traffic in both directions. Each run must keep its
//! connections, and carry at most 1.2 times the bytes that it needs on a fast link.
//!
//! ```text
//! n1 <--slow--> n2                    or through a proxy with large buffers:
//! n1 --fast--> n3 --slow--> n2        n1 <--slow-- n3 <--fast-- n2
//! ```

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, join, join_all, pending, select, try_join};
use futures::io::{ReadHalf, WriteHalf};
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use quorate_core::{NodeId, Runtime as _, SplitMix64, Timer as _, Transport as _};
use quorate_harness::campaign;
use quorate_sim::{Bandwidth, check_seeds};
use quorate_transport::rpc::{self, Client, Server};
use quorate_transport::tcp::{self, Tcp};

use super::faults::{Machine, Site, address, millis, pick};
use crate::spy::{Spy, Stream};
use crate::traffic::{Call, call_all, exchange, serve};

/// 128 kbit/s, in bytes per second. Only single connections are tested below it.
const SLOWEST: u64 = 16_000;

#[derive(Clone, Debug)]
struct Link {
    /// The bytes per second towards node 2 and towards node 1. `None` is a fast link.
    speeds: Option<[u64; 2]>,
    has_proxy: bool,
    #[cfg(feature = "tls")]
    tls: Option<[quorate_transport::Tls; 2]>,
}

/// Two nodes and their link.
struct Run {
    site: Site,
    link: Link,
    spies: [Spy<Machine>; 2],
}

impl Link {
    const fn new(speeds: [u64; 2], has_proxy: bool) -> Self {
        Self {
            speeds: Some(speeds),
            has_proxy,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    fn random(random: &mut SplitMix64) -> Self {
        let speeds = [SLOWEST / 2, SLOWEST, 32_000, 125_000, 500_000, 1_250_000];
        Self::new([(); 2].map(|()| speeds[pick(random, speeds.len())]), random.below(2) == 0)
    }

    /// Runs `traffic` on this link and on a fast one. Returns the bytes of both runs.
    fn compare(&self, traffic: impl AsyncFn(&Run) -> Result<(), String>) -> Result<String, String> {
        let fast = Run::new(Self { speeds: None, ..self.clone() }).measure(&traffic)?;
        let slow = Run::new(self.clone()).measure(&traffic);
        let slow = slow.map_err(|error| format!("{self:?}: {error}"))?;
        let figures = format!("{self:?} carries {slow} bytes, and a fast link {fast}");
        if slow * 5 <= fast * 6 { Ok(figures) } else { Err(figures) }
    }
}

impl Run {
    fn new(link: Link) -> Self {
        let site = Site::without_faults(3);
        if let Some([to_two, to_one]) = link.speeds {
            let senders = if link.has_proxy { [3, 3] } else { [1, 2] };
            site.network.throttle(NodeId(senders[0]), NodeId(2), Bandwidth::new(to_two));
            site.network.throttle(NodeId(senders[1]), NodeId(1), Bandwidth::new(to_one));
        }
        let spy = |node| {
            let spy = Spy::new(site.machine(node));
            // The time for a quarter of the window of a stream.
            let speed = match (link.speeds, node) {
                (Some(speeds), 3) => speeds[0].max(speeds[1]),
                (Some([to_two, _]), 1) if !link.has_proxy => to_two,
                (Some([_, to_one]), 2) if !link.has_proxy => to_one,
                _ => 8_000_000,
            };
            spy.state.lock().pause_when_full = Some(Duration::from_micros(16_000_000_000 / speed));
            spy
        };
        let spies = [1, 2].map(spy);
        if link.has_proxy {
            site.machine(3).spawn(proxy(spy(3), address(2)));
            spies[0].state.lock().target = Some(address(3));
        }
        Self { site, link, spies }
    }

    fn measure(&self, traffic: impl AsyncFn(&Self) -> Result<(), String>) -> Result<u64, String> {
        let limit = self.site.sleep(Duration::from_secs(3600));
        match self.site.time.run(select(pin!(traffic(self)), pin!(limit))) {
            Either::Left((result, _)) => result?,
            Either::Right(_) => return Err("the traffic has not arrived after an hour".to_owned()),
        }
        Ok(self.spies.iter().map(|spy| spy.state.lock().written_bytes).sum())
    }

    fn nodes(&self, change: impl Fn(&mut tcp::Config)) -> [Tcp; 2] {
        [0, 1].map(|index| {
            let node = index as u64 + 1;
            let peers = [1, 2].map(|node| (NodeId(node), address(node))).into();
            let mut config = tcp::Config::new(NodeId(node), address(node), peers, 1);
            #[cfg(feature = "tls")]
            {
                config.tls = self.link.tls.as_ref().map(|tls| tls[index].clone());
            }
            change(&mut config);
            Tcp::start(self.spies[index].clone(), config).expect("the port is free")
        })
    }

    fn server(&self) -> Server {
        let server = Server::with_config(self.spies[1].clone(), address(2), serve, self.config(1));
        server.expect("the port is free")
    }

    fn client(&self) -> Client {
        Client::with_config(self.spies[0].clone(), address(2), self.config(0))
    }

    fn config(&self, index: usize) -> rpc::Config {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.link.tls {
            let mut config = rpc::Config::default();
            config.tls = Some(tls[index].clone());
            return config;
        }
        _ = (index, &self.link);
        rpc::Config::default()
    }
}

/// Passes each connection on to `target`.
async fn proxy(machine: Spy<Machine>, target: SocketAddr) {
    let (listener, _) = machine.listen(address(3)).expect("the port is free");
    while let Ok((caller, _)) = machine.accept(&listener).await {
        let Ok(callee) = machine.connect(&target.to_string()).await else { continue };
        let (from_caller, to_caller) = caller.split();
        let (from_callee, to_callee) = callee.split();
        machine.spawn(copy_in_bursts(machine.clone(), from_caller, to_callee));
        machine.spawn(copy_in_bursts(machine.clone(), from_callee, to_caller));
    }
}

/// Takes up to 600 kB at once, and then nothing until all of it has left, as the buffers of sockets
/// do. At 128 kbit/s, the writes of the sender wait for more than half a minute.
async fn copy_in_bursts(
    machine: Spy<Machine>,
    mut from: ReadHalf<Stream<Machine>>,
    mut to: WriteHalf<Stream<Machine>>,
) {
    let mut buffer = vec![0; 600_000];
    while let Ok(mut length @ 1..) = from.read(&mut buffer).await {
        while length < buffer.len() {
            let pause = pin!(machine.sleep_until(machine.now() + millis(10)));
            match select(from.read(&mut buffer[length..]), pause).await {
                Either::Left((Ok(count @ 1..), _)) => length += count,
                _ => break,
            }
        }
        if to.write_all(&buffer[..length]).await.is_err() {
            break;
        }
    }
    _ = to.close().await;
}

/// Returns the size of a body: most are small, and some need more than a minute at 128 kbit/s.
fn size(random: &mut SplitMix64) -> usize {
    let end = [100, 100, 20_000, 1_500_000][pick(random, 4)];
    pick(random, end)
}

#[test]
fn nodes_keep_their_connection_on_a_slow_link() {
    let name = "simulation::slow_links::nodes_keep_their_connection_on_a_slow_link";
    check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(6), |seed| {
        let mut random = SplitMix64::new(seed);
        let sizes = [(); 2].map(|()| [(); 6].map(|()| size(&mut random)));
        Link::random(&mut random).compare(async |run| {
            let [one, two] = run.nodes(|_| {});
            exchange([&one, &two], [&sizes[0], &sizes[1]]).await
        })
    });
}

#[test]
fn calls_keep_their_connection_on_a_slow_link() {
    let name = "simulation::slow_links::calls_keep_their_connection_on_a_slow_link";
    check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(6), |seed| {
        let mut random = SplitMix64::new(seed);
        let calls = [(); 6]
            .map(|()| Call { request_bytes: size(&mut random), response_bytes: size(&mut random) });
        Link::random(&mut random).compare(async |run| {
            let _server = run.server();
            call_all(&run.client(), &calls).await
        })
    });
}

/// Returns the slowest links, with and without a proxy and TLS.
fn slowest_links() -> Vec<Link> {
    let mut links = Vec::new();
    for has_proxy in [false, true] {
        let link = Link::new([SLOWEST; 2], has_proxy);
        #[cfg(feature = "tls")]
        {
            let authority = crate::tls::Authority::new();
            let tls = Some(["10.0.0.1", "10.0.0.2"].map(|host| authority.issue(host)));
            links.push(Link { tls, ..link });
        }
        links.push(link);
    }
    links
}

const LARGE: usize = 1_500_000;

#[test]
fn large_frames_cross_the_slowest_link_in_both_directions() {
    for link in slowest_links() {
        let result = link.compare(async |run| {
            let [one, two] = run.nodes(|_| {});
            exchange([&one, &two], [&[LARGE, 10], &[10, LARGE]]).await
        });
        println!("{}", result.expect("the link is healthy"));
    }
}

/// While the server writes the first response, it starts none of the later requests. Its writes
/// wait for longer than the allowed silence.
#[test]
fn large_requests_wait_behind_a_large_response() {
    let download = Call { request_bytes: 0, response_bytes: LARGE };
    let upload = Call { request_bytes: 400_000, response_bytes: 0 };
    for link in slowest_links() {
        let result = link.compare(async |run| {
            let _server = run.server();
            call_all(&run.client(), &[download, upload, upload, upload]).await
        });
        println!("{}", result.expect("the link is healthy"));
    }
}

/// The README advises a second client for large bodies. Each round trip of the other client then
/// waits for 8 s behind them.
#[test]
fn a_second_client_connects_while_the_first_one_fills_the_link() {
    let large = [Call { request_bytes: 200_000, response_bytes: 200_000 }; 10];
    let small = [Call { request_bytes: 10, response_bytes: 10 }];
    for link in slowest_links() {
        let result = link.compare(async |run| {
            let _server = run.server();
            let [first, second] = [(); 2].map(|()| run.client());
            let later = async {
                run.site.sleep(millis(20_000)).await;
                call_all(&second, &small).await
            };
            try_join(call_all(&first, &large), later).await.map(drop)
        });
        println!("{}", result.expect("the link is healthy"));
    }
}

#[test]
fn a_node_that_pauses_keeps_its_connection_and_its_frames() {
    let run = Run::new(Link::new([1_250_000; 2], false));
    let [one, two] = run.nodes(|config| config.max_received_frames = 1);
    run.site.time.run(async {
        for _ in 0..10 {
            one.send(NodeId(2), vec![7; 100_000].into()).await;
        }
        run.site.sleep(Duration::from_secs(1000)).await;
        assert_eq!(one.stats().sessions, 1);
        for _ in 0..10 {
            two.recv().await.expect("the node runs");
        }
    });
}

/// The patience with slow links must not keep broken ones.
#[test]
fn a_link_that_goes_silent_during_a_large_response_ends_within_the_allowed_silence() {
    let run = Run::new(Link::new([1_250_000; 2], false));
    let server = run.server();
    let client = run.client();
    let calls = [Call { request_bytes: 0, response_bytes: 4 * LARGE }; 3];
    run.site.time.run(async {
        let silence = async {
            run.site.sleep(millis(2000)).await;
            for (from, to) in [(1, 2), (2, 1)] {
                run.site.network.clog(NodeId(from), NodeId(to), Duration::from_secs(3600));
            }
            // The server waits for its last connection.
            server.close(Duration::MAX).await;
        };
        let (result, ()) = futures::join!(call_all(&client, &calls), silence);
        assert!(result.is_err());
    });
    let seconds = run.site.time.now().as_nanos() / 1_000_000_000;
    assert!(seconds <= 2 + 15, "both sides have ended after {seconds} s");
}

/// Starts a server at which an empty request keeps running, and all others get 1 MiB.
fn server_with_large_responses(run: &Run, config: rpc::Config) -> Server {
    let service = async |request: rpc::Request| {
        if request.body.is_empty() { pending().await } else { vec![7; 1 << 20] }
    };
    let server = Server::with_config(run.spies[1].clone(), address(2), service, config);
    server.expect("the port is free")
}

/// Cuts the link after `delay`. The server must keep its running request until then, and no longer.
async fn cut_and_expect_the_end(run: &Run, server: &Server, delay: Duration) {
    run.site.sleep(delay).await;
    assert_eq!(server.stats().open, 1);

    for (from, to) in [(1, 2), (2, 1)] {
        run.site.network.clog(NodeId(from), NodeId(to), Duration::from_secs(3600));
    }

    let mut seconds = 0;
    while server.stats().open > 0 && seconds < 1000 {
        run.site.sleep(millis(1000)).await;
        seconds += 1;
    }
    let figures = format!("{:?}, cut after {delay:?}, ends {seconds} s later", run.link);
    assert!(seconds <= 30, "{figures}");
}

#[test]
fn a_server_with_many_waiting_requests_notices_a_dead_link() {
    let direct = slowest_links().into_iter().filter(|link| !link.has_proxy);
    for link in direct {
        for (speed, delay) in [(10_000_000, 300), (10_000_000, 1000), (SLOWEST, 100_000)] {
            let run = Run::new(Link { speeds: Some([speed; 2]), ..link.clone() });
            let server = server_with_large_responses(&run, run.config(1));
            let client = run.client();

            let sizes = [0].into_iter().chain([20_000; 99]);
            let calls = join_all(sizes.map(|size| client.call(vec![7; size], Duration::MAX)));
            run.site.time.run(join(calls, cut_and_expect_the_end(&run, &server, millis(delay))));
        }
    }
}

/// Each call that expires makes room for another one, so the client sends many times its window.
#[test]
fn cancelled_requests_do_not_hide_a_dead_link() {
    let run = Run::new(Link::new([1_250_000, SLOWEST], false));
    let mut config = run.config(1);
    config.max_request_bytes = 400_000;
    let server = server_with_large_responses(&run, config);
    let client = run.client();

    let impatient = async {
        for _ in 0..20 {
            _ = client.call(vec![7; 200_000], millis(1000)).await;
        }
    };
    let calls = join(client.call("", Duration::MAX), impatient);
    _ = run.site.time.run(join(calls, cut_and_expect_the_end(&run, &server, millis(20_000))));
}

/// A record of TLS is only readable when it is complete. Here, it arrives in small pieces, and
/// takes longer than the allowed silence, as when many connections share a slow link.
#[cfg(feature = "tls")]
#[test]
fn the_pieces_of_a_tls_record_count_as_signs_of_life() {
    let authority = crate::tls::Authority::new();
    let tls = Some(["10.0.0.1", "10.0.0.2"].map(|host| authority.issue(host)));
    let run = Run::new(Link { tls, ..Link::new([SLOWEST; 2], false) });
    for spy in &run.spies {
        spy.state.lock().max_write_bytes = Some(1000);
    }
    let result = run.measure(async |run| {
        let [one, two] = run.nodes(|config| config.ping_interval = millis(200));
        exchange([&one, &two], [&[50_000], &[50_000]]).await
    });
    result.expect("the link is healthy");
}
