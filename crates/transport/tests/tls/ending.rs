//! Open connections end with the trust in their peer, and end with `close_notify`.

use std::time::Duration;

use futures::future::join;
use quorate_core::{NodeId, Timer as _, Transport as _};
use quorate_sim::VirtualRuntime;
use quorate_transport::Tls;
use quorate_transport::rpc::{Cause, Client, Request, RequestError, Server};
use quorate_transport::tcp::{Config, Tcp};

use super::{Authority, HOST, from_pem, valid_for};
use crate::calls::{PATIENCE, Place, echo, simulate};

const HOUR: Duration = Duration::from_secs(3600);

/// Returns a server, and a client with an open connection to it.
async fn connected(place: &Place<VirtualRuntime>, server: &Tls, client: &Tls) -> (Server, Client) {
    let server = place.with(|it| it.tls = Some(server.clone())).server(echo);
    let client = place.with(|it| it.tls = Some(client.clone())).client(server.address());
    client.call("tea", PATIENCE).await.expect("both certificates are valid");
    (server, client)
}

/// Returns two nodes with an open connection.
async fn nodes(place: &Place<VirtualRuntime>, tls: [&Tls; 2]) -> [Tcp; 2] {
    let nodes = [0, 1].map(|index| {
        let mut config = Config::new(NodeId(index as u64), ([0; 4], 0).into(), [].into(), 1);
        config.tls = Some(tls[index].clone());
        Tcp::start(place.runtime.clone(), config).expect("there are free ports")
    });
    nodes[1].set_peer(NodeId(0), nodes[0].local_address());
    nodes[0].set_peer(NodeId(1), nodes[1].local_address());
    place.eventually("they connect", || nodes[1].stats().sessions == 1).await;
    nodes
}

/// Pings are rare here, so only the alarm of the certificate can end the request in time.
#[test]
fn a_running_request_ends_when_the_certificate_of_either_side_expires() {
    let authority = Authority::new();
    for is_server_short in [false, true] {
        let long = authority.issue(HOST);
        let short = authority.trusting(&authority.sign_with(HOST, valid_for(HOUR)));
        let [server, client] = if is_server_short { [short, long] } else { [long, short] };
        simulate(async |place| {
            let place = place.with(|it| it.ping_interval = 5 * HOUR);
            let (server, client) = connected(&place, &server, &client).await;
            let outcome = client.call("", 2 * HOUR).await;
            let is_ended = matches!(outcome, Err(RequestError::Unknown(Cause::Disconnected)));
            assert!(is_ended, "{outcome:?}");
            // The real time of this test has also passed for the certificate.
            let seconds = place.runtime.now().as_nanos() / 1_000_000_000;
            assert!((3570..=3601).contains(&seconds), "{seconds} s");
            let checker = if is_server_short { client.stats() } else { server.stats() };
            assert_eq!(checker.refused, 1);
        });
    }
}

#[test]
fn no_call_fails_if_a_certificate_is_renewed_before_it_expires() {
    let authority = Authority::new();
    // It expires in the middle of a request.
    let ten_minutes = Duration::from_secs(605);
    for is_server_short in [false, true] {
        let long = authority.issue(HOST);
        let short = authority.trusting(&authority.sign_with(HOST, valid_for(ten_minutes)));
        let [server, client] = if is_server_short { [&short, &long] } else { [&long, &short] };
        simulate(async |place| {
            let inner = place.clone();
            let server =
                place.with(|it| it.tls = Some(server.clone())).server(move |_: Request| {
                    let place = inner.clone();
                    async move {
                        place.sleep(10_000).await;
                        "done"
                    }
                });
            let client = place.with(|it| it.tls = Some(client.clone())).client(server.address());
            client.call("tea", PATIENCE).await.expect("both certificates are valid");
            short.renew(authority.issue(HOST));
            for _ in 1..100 {
                client.call("tea", PATIENCE).await.expect("a request is always running");
            }
            assert_eq!((client.stats().connections, server.stats().responses), (2, 100));
        });
    }
}

#[test]
fn nodes_connect_again_before_a_certificate_expires() {
    let authority = Authority::new();
    let short = authority.trusting(&authority.sign_with(HOST, valid_for(HOUR)));
    simulate(async |place| {
        let [one, _two] = nodes(&place, [&short, &authority.issue(HOST)]).await;
        short.renew(authority.issue(HOST));
        place.sleep(3_400_000).await;
        assert_eq!(one.stats().sessions, 1);
        place.sleep(400_000).await;
        assert_eq!(one.stats().sessions, 2);
    });
}

/// The process keeps its own certificate, and first trusts a second authority, then only that one.
#[test]
fn connections_end_when_a_renewal_removes_the_authority_of_their_peer() {
    let [old, new] = [(); 2].map(|()| Authority::new());
    let (certificate, key) = old.sign(HOST, 4000);
    let trusting = |authorities: String| {
        from_pem(&[authorities, certificate.pem(), key.serialize_pem()]).expect("they are valid")
    };
    for renewing in 0..2 {
        let sides = [(); 2].map(|()| old.issue(HOST));
        simulate(async |place| {
            let (server, client) = connected(&place, &sides[0], &sides[1]).await;
            let (idle_server, _idle_client) = connected(&place, &sides[0], &sides[1]).await;
            let [one, two] = nodes(&place, sides.each_ref()).await;
            sides[renewing].renew(trusting(new.0.pem() + &old.0.pem()));
            place.sleep(10_000).await;
            client.call("tea", PATIENCE).await.expect("the old authority is still trusted");
            assert_eq!((client.stats().connections, one.stats().sessions), (1, 1));

            sides[renewing].renew(trusting(new.0.pem()));
            join(one.send(NodeId(1), "late".into()), two.send(NodeId(0), "late".into())).await;
            client.call("tea", PATIENCE).await.expect_err("the peer is no longer trusted");
            let renewed_at = place.runtime.now();
            idle_server.close(HOUR).await;
            assert!(place.runtime.now() <= renewed_at + place.config.ping_interval);
            place.sleep(10_000).await;
            assert_eq!(server.stats().responses, 2);
            assert_eq!((one.stats().received, two.stats().received), (0, 0));
        });
    }
}

#[cfg(feature = "rustls-0_23")]
#[test]
fn a_renewal_with_configurations_of_rustls_checks_each_peer_in_a_new_handshake() {
    let [old, new] = [(); 2].map(|()| Authority::new());
    let own = old.sign(HOST, 4000);
    for renewing in 0..2 {
        let sides = [(); 2].map(|()| old.configured(&own));
        simulate(async |place| {
            let (server, client) = connected(&place, &sides[0], &sides[1]).await;
            sides[renewing].renew(sides[renewing].clone());
            client.call("tea", PATIENCE).await.expect("nothing has changed");
            assert_eq!(client.stats().connections, 1);
            sides[renewing].renew(old.configured(&own));
            client.call("tea", PATIENCE).await.expect("the call moves to a new connection");
            assert_eq!(client.stats().connections, 2);

            let remove_authority = async {
                place.eventually("the request runs", || server.stats().open == 1).await;
                sides[renewing].renew(new.configured(&own));
                client.call("tea", PATIENCE).await.expect_err("the peer is no longer trusted");
            };
            let (outcome, ()) = join(client.call("", HOUR), remove_authority).await;
            let is_ended = matches!(outcome, Err(RequestError::Unknown(Cause::Disconnected)));
            assert!(is_ended && place.runtime.now().as_nanos() < 62_000_000_000, "{outcome:?}");
            assert_eq!(server.stats().responses, 3);
        });
    }
}

/// The peer is plain rustls, whose reads fail if a stream ends without `close_notify`.
#[tokio::test]
async fn clients_servers_and_nodes_end_with_close_notify() {
    use futures::AsyncReadExt as _;
    use futures_rustls::{TlsAcceptor, TlsConnector};
    use quorate_core::Runtime as _;
    use quorate_transport::Tokio;

    let authority = Authority::new();
    let (dialing, accepting) = authority.configurations(&authority.sign("127.0.0.1", 4000));
    let place = Place::new(Tokio).with(|it| it.tls = Some(authority.issue("127.0.0.1")));
    let any_port = ([127, 0, 0, 1], 0).into();
    let server = place.server(echo);
    let mut config = Config::new(NodeId(1), any_port, [].into(), 1);
    config.tls = place.config.tls.clone();
    let node = Tcp::start(Tokio, config).expect("there are free ports");
    let owners: [(_, Box<dyn Send>); 2] =
        [(server.address(), Box::new(server)), (node.local_address(), Box::new(node))];
    for (address, owner) in owners {
        let plain = Tokio.connect(&address.to_string()).await.expect("it listens");
        let handshake = TlsConnector::from(dialing.clone()).connect(address.ip().into(), plain);
        let mut stream = handshake.await.expect("both certificates are valid");
        stream.read_exact(&mut [0; 76]).await.expect("it sends its hello");
        drop(owner);
        stream.read_to_end(&mut Vec::new()).await.expect("the stream is not truncated");
    }

    let (listener, address) = Tokio.listen(any_port).expect("there are free ports");
    let client = place.client(address);
    let accept = async {
        let (plain, _) = Tokio.accept(&listener).await.expect("the client dials");
        let stream = TlsAcceptor::from(accepting).accept(plain).await;
        let mut stream = stream.expect("both certificates are valid");
        stream.read_exact(&mut [0; 76]).await.expect("it sends its hello");
        stream
    };
    let mut stream = tokio::select! {
        stream = accept => stream,
        outcome = client.call("tea", PATIENCE) => panic!("{outcome:?}"),
    };
    drop(client);
    stream.read_to_end(&mut Vec::new()).await.expect("the stream is not truncated");
}
