//! Addresses as people write them, slow lookups, and hosts that do not answer.

use std::io::ErrorKind;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use quorate_core::{NodeId, Runtime, Timer as _, Transport as _};
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::Tokio;
use quorate_transport::rpc::{Cause, Client, RequestError, Server};
use quorate_transport::tcp::{Config, Tcp};

use crate::calls::{PATIENCE, echo, simulate};
use crate::spy::Spy;

/// Each address as people write it, as the runtime gets it, and as the certificate names it.
pub(crate) const FORMS: [(&str, &str, &str); 14] = [
    ("10.0.0.7:7100", "10.0.0.7:7100", "10.0.0.7"),
    (" 10.0.0.7:7100\r\n", "10.0.0.7:7100", "10.0.0.7"),
    ("\tdb-2.internal:7100\u{a0}", "db-2.internal:7100", "db-2.internal"),
    ("DB.Internal.:7100", "DB.Internal.:7100", "db.internal"),
    ("my_db:07100", "my_db:7100", "my_db"),
    ("[2001:db8::7]:7100", "[2001:db8::7]:7100", "2001:db8::7"),
    ("[2001:0DB8:0:0:0:0:0:7]:7100", "[2001:db8::7]:7100", "2001:db8::7"),
    ("2001:db8::7:7100", "[2001:db8::7]:7100", "2001:db8::7"),
    ("[fe80::1%eth0]:7100", "[fe80::1%eth0]:7100", "fe80::1"),
    ("[fe80::1%25eth0]:7100", "[fe80::1%eth0]:7100", "fe80::1"),
    ("[fe80::1%25]:7100", "[fe80::1%25]:7100", "fe80::1"),
    ("fe80::1%2:7100", "[fe80::1%2]:7100", "fe80::1"),
    ("[::ffff:10.0.0.7]:7100", "10.0.0.7:7100", "10.0.0.7"),
    ("::ffff:a00:7:7100", "10.0.0.7:7100", "10.0.0.7"),
];

/// Each wrong address, and a part of its reason.
const MISTAKES: [(&str, &str); 24] = [
    ("", "no host"),
    ("  ", "no host"),
    (":7100", "no host"),
    ("[]:7100", "no host"),
    ("localhost", "no port"),
    ("127.0.0.1:", "no port"),
    ("127.0.0.1:0", "no port"),
    ("127.0.0.1:70000", "no port"),
    ("127.0.0.1:http", "no port"),
    ("[::1]", "no port"),
    ("[::1]7100", "no port"),
    ("::1", "needs brackets"),
    ("0:0:0:0:0:0:0:1", "needs brackets"),
    ("[::1:7100", "needs brackets"),
    ("[::1%]:7100", "needs brackets"),
    ("[localhost]:7100", "no brackets"),
    ("localhost:7100:7100", "no brackets or colons"),
    ("http://localhost:7100", "URL"),
    ("localhost:7100/", "URL"),
    ("localhost: 7100", "space"),
    ("\"localhost:7100\"", "only ASCII letters"),
    ("127.0.0.256:7100", "from 0 to 255"),
    ("127.0.0.010:7100", "leading zeros"),
    ("root@localhost:7100", "user name"),
];

#[test]
fn a_runtime_gets_each_address_in_its_plain_form() {
    for (written, plain, _) in FORMS {
        simulate(async |place| {
            let server = place.server(echo);
            let spy = Spy::new(place.runtime);
            spy.state.lock().target = Some(server.address());
            Client::new(spy.clone(), written).call("tea", PATIENCE).await.expect(written);
            assert_eq!(spy.state.lock().dialed, [plain]);
        });
    }
}

#[test]
fn a_runtime_may_know_addresses_of_another_form() {
    simulate(async |place| {
        let server = place.server(echo);
        let spy = Spy::new(place.runtime);
        spy.state.lock().target = Some(server.address());
        Client::new(spy.clone(), "/run/db.sock").call("tea", PATIENCE).await.expect("it connects");
        assert_eq!(spy.state.lock().dialed, ["/run/db.sock"]);
    });
}

#[tokio::test]
async fn each_form_reaches_a_loopback_socket() {
    reach_loopback(Tokio).await;
    // The lookup is then a part of `connect`.
    reach_loopback(Spy::new(Tokio)).await;
    #[cfg(feature = "smol")]
    reach_loopback(Spy::new(quorate_transport::Smol)).await;
    #[cfg(feature = "smol")]
    reach_loopback(quorate_transport::Smol).await;
}

async fn reach_loopback(runtime: impl Runtime) {
    let reach = async |server: Server, hosts: &[&str]| {
        for host in hosts {
            let address = format!("{host}:{} ", server.address().port());
            Client::new(runtime.clone(), &address).call("tea", PATIENCE).await.expect(&address);
        }
    };
    let server = Server::start(runtime.clone(), ([127, 0, 0, 1], 0).into(), echo);
    let hosts = [" 127.0.0.1", "localhost", "[::ffff:127.0.0.1]", "::ffff:7f00:1"];
    reach(server.expect("a port is free"), &hosts).await;
    // Some machines have no IPv6.
    if let Ok(server) = Server::start(runtime.clone(), (Ipv6Addr::LOCALHOST, 0).into(), echo) {
        reach(server, &["[::1]", "::1", "[0:0:0:0:0:0:0:1]", "[::1%1]"]).await;
    }
}

#[test]
fn a_wrong_address_is_refused_with_its_reason() {
    simulate(async |place| {
        let node = Tcp::start(place.runtime.clone(), config(1)).expect("the port is free");
        for (address, reason) in MISTAKES {
            let error = node.try_set_peer(NodeId(2), address).expect_err(address);
            assert!(error.to_string().contains(reason), "{error}");
            let outcome = Client::new(place.runtime.clone(), address).call("tea", PATIENCE).await;
            let Err(RequestError::NotSent(Cause::Unreachable(cause))) = outcome else {
                panic!("{address}: {outcome:?}");
            };
            assert_eq!(cause.kind(), ErrorKind::InvalidInput, "{address}");
            assert!(cause.to_string().contains(reason), "{cause}");
        }
        let error = node.try_set_peer(NodeId(2), "10.0.0.2:1, b").expect_err("one has no port");
        let reason = "it has no port between 1 and 65535; write host:port";
        assert_eq!(error.to_string(), format!("the address `b` is wrong: {reason}"));
        place.sleep(100).await;
        assert_eq!(node.stats().dials, 0, "a refused address adds no peer");
    });
}

#[tokio::test]
async fn the_runtimes_refuse_a_wrong_address_before_any_lookup() {
    for address in ["localhost", "::1", "127.0.0.1:0", "127.0.0.010:1"] {
        let error = Tokio.connect(address).await.expect_err(address);
        assert!(error.to_string().starts_with("the address `"), "{error}");
        #[cfg(feature = "smol")]
        {
            let on_smol = quorate_transport::Smol.connect(address).await.expect_err(address);
            assert_eq!(on_smol.to_string(), error.to_string());
        }
    }
}

#[test]
fn no_output_quotes_the_password_in_a_url() {
    simulate(async |place| {
        let url = "https://ada:opensesame@db:7100/?token=opensesame";
        let client = Client::new(place.runtime.clone(), url);
        let error = client.call("tea", PATIENCE).await.expect_err("it is a URL");
        let node = Tcp::start(place.runtime.clone(), config(1)).expect("the port is free");
        let refusal = node.try_set_peer(NodeId(2), url).expect_err("it is a URL");
        node.set_peer(NodeId(2), url);
        for output in [format!("{client:?}"), format!("{error} {error:?}"), format!("{refusal:?}")]
            .into_iter()
            .chain([format!("{node:?}")])
        {
            assert!(output.contains("db:7100") && !output.contains("opensesame"), "{output}");
        }
    });
}

/// The first name server is down, so each lookup takes 5 s or 15 s.
#[test]
fn a_call_waits_for_a_slow_lookup() {
    for seconds in [5, 15] {
        simulate(async |place| {
            let server = place.server(echo);
            let spy = Spy::new(place.runtime);
            spy.state.lock().target = Some(server.address());
            spy.state.lock().lookup = Duration::from_secs(seconds);
            let client = Client::new(spy, "db.internal:7100");
            client.call("tea", PATIENCE).await.expect("the lookup ends before the deadline");
            assert_eq!(server.stats().connections, 1);
        });
    }
}

/// Node 3 is silent: it neither accepts nor refuses.
#[test]
fn a_silent_address_of_a_node_does_not_delay_the_next_one() {
    let list = [" 10.0.0.3:7000, 10.0.0.2:7000,"].as_slice();
    let change = ["10.0.0.3:7000", "10.0.0.2:7000"].as_slice();
    for addresses in [list, change] {
        let time = VirtualTime::new();
        let network = Network::new(&time, 3, 7, &Knobs::calm());
        network.clog(NodeId(1), NodeId(3), Duration::from_secs(3600));
        let [one, two] = [1, 2].map(|node: u8| {
            Tcp::start(network.runtime(NodeId(node.into())), config(node)).expect("it is free")
        });
        two.set_peer(NodeId(1), one.local_address());
        for address in addresses {
            one.try_set_peer(NodeId(2), address).expect("the addresses are well-formed");
            time.advance(Duration::from_millis(10));
        }
        time.run(one.send(NodeId(2), "hello".into()));
        assert_eq!(time.run(two.recv()), Ok((NodeId(1), "hello".into())));
        assert!(time.timer().now().as_nanos() < 300_000_000, "{addresses:?}: {}", time.now());
    }
}

fn config(node: u8) -> Config {
    let listen = SocketAddr::from(([10, 0, 0, node], 7000));
    Config::new(NodeId(node.into()), listen, [].into(), 1)
}
