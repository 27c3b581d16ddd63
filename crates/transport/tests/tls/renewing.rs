//! With a domain, connections are made again after a renewal.

use std::cell::Cell;

use futures::FutureExt as _;
use futures::future::{join, join_all};
use quorate_core::{NodeId, Transport as _};
use quorate_sim::VirtualRuntime;
use quorate_transport::rpc::Request;
use quorate_transport::{Tls, TlsStage};

use super::domains::{Node, dial};
use super::{Authority, from_pem};
use crate::calls::{PATIENCE, Place, echo, simulate};

/// Returns the connected nodes n1 to n4. Node n2 has `second`, accepts n1, and dials the others.
async fn cluster(
    place: &Place<VirtualRuntime>,
    authority: &Authority,
    second: &Tls,
    has_gates: bool,
) -> [Node; 4] {
    let start = if has_gates { Node::start } else { Node::without_gate };
    let nodes = [1, 2, 3, 4].map(|id| {
        let tls = if id == 2 { second.clone() } else { authority.member(&[&format!("n{id}")]) };
        start(place, id, Some(tls))
    });
    for other in [0, 2, 3] {
        nodes[1].meet(&nodes[other]);
        nodes[other].meet(&nodes[1]);
    }
    place.sleep(3000).await;
    nodes
}

/// Returns the number of peers that a frame of n2 reaches within 10 ms of virtual time.
async fn reached(place: &Place<VirtualRuntime>, nodes: &[Node; 4]) -> usize {
    for id in [1, 3, 4] {
        nodes[1].tcp.send(NodeId(id), "beat".into()).await;
    }
    place.sleep(10).await;
    nodes.iter().filter(|node| node.tcp.recv().now_or_never().is_some()).count()
}

#[test]
fn a_renewal_keeps_the_domain_and_the_stage() {
    let authority = Authority::new();
    let tls = authority.member(&["n2"]).at_stage(TlsStage::Dial);
    let other = authority.member(&["n2"]).in_domain("other.test").expect("the domain is valid");
    tls.renew(other);
    assert_eq!(dial(None, Some(tls.clone())), None);
    assert_eq!(dial(Some(authority.member(&["n1"])), Some(tls.clone())), None);
    assert!(dial(Some(authority.member(&["n3"])), Some(tls)).is_some());
}

#[test]
fn links_are_made_again_one_at_a_time_while_frames_flow() {
    let authority = Authority::new();
    for has_gates in [false, true] {
        simulate(async |place| {
            let tls = authority.member(&["n2"]);
            let nodes = cluster(&place, &authority, &tls, has_gates).await;
            let sessions = || nodes[1].tcp.stats().sessions;
            let before = sessions();
            tls.renew(authority.member(&["n2"]));
            let mut lost = 0;
            for _ in 0..300 {
                let earlier = sessions();
                let count = reached(&place, &nodes).await;
                assert!(count >= 2 && sessions() <= earlier + 1, "gates: {has_gates}");
                lost += 3 - count;
            }
            assert!(lost <= 3, "each switch loses at most the frame in transit: {lost}");
            assert_eq!(sessions(), before + 3);
        });
    }
}

#[test]
fn a_wrong_certificate_shows_at_once_and_the_old_links_stay_until_it_is_corrected() {
    let authority = Authority::new();
    simulate(async |place| {
        let tls = authority.member(&["n2"]);
        let nodes = cluster(&place, &authority, &tls, true).await;
        let before = nodes[1].tcp.stats().sessions;
        tls.renew(authority.member(&["n7"]));
        // The links are idle, and this is less than the time between pings.
        place.sleep(1000).await;
        for dialer in &nodes[..2] {
            let cause = dialer.notes.failure.lock().clone();
            assert!(cause.contains("n2.shop.test") && cause.contains("n7.shop.test"), "{cause}");
        }
        place.sleep(10_000).await;
        assert_eq!((reached(&place, &nodes).await, nodes[1].tcp.stats().sessions), (3, before));

        tls.renew(authority.member(&["n2"]));
        place.sleep(5000).await;
        assert_eq!((reached(&place, &nodes).await, nodes[1].tcp.stats().sessions), (3, before + 3));
    });
}

#[test]
fn a_peer_that_is_no_longer_trusted_does_not_wait_for_its_turn() {
    let authority = Authority::new();
    simulate(async |place| {
        let tls = authority.member(&["n2"]);
        let nodes = cluster(&place, &authority, &tls, true).await;
        tls.renew(Authority::new().member(&["n2"]));
        assert_eq!(reached(&place, &nodes).await, 0);
    });
}

#[test]
fn a_server_renews_its_connections_one_at_a_time() {
    let authority = Authority::new();
    simulate(async |place| {
        let tls = authority.member(&["node"]);
        let server = place.with(|it| it.tls = Some(tls.clone())).server(echo);
        let place = place.with(|it| it.tls = Some(authority.member(&["reader"])));
        let clients = [(); 10].map(|()| place.client(server.address()));
        for round in 0..100 {
            let before = server.stats().connections;
            let outcomes = join_all(clients.iter().map(|it| it.call("tea", PATIENCE))).await;
            assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
            if round == 0 {
                tls.renew(authority.member(&["node"]));
            } else {
                assert!(server.stats().connections <= before + 2);
            }
        }
        assert_eq!(server.stats().connections, 20);
    });
}

#[test]
fn replacing_the_authority_in_three_steps_loses_no_call() {
    let [old, new] = [(); 2].map(|()| Authority::new());
    let both = old.0.pem() + &new.0.pem();
    let steps = [(both.clone(), &old), (both, &new), (new.0.pem(), &new)];
    for order in [[0, 1], [1, 0]] {
        let labels = ["node", "writer"];
        let sides = labels.map(|label| old.member(&[label]));
        simulate(async |place| {
            let inner = place.clone();
            let server = place.with(|it| it.tls = Some(sides[0].clone()));
            let server = server.server(move |request: Request| {
                let place = inner.clone();
                async move { place.sleep(request.body.len() as u64).map(|()| "done").await }
            });
            let client = place.with(|it| it.tls = Some(sides[1].clone())).client(server.address());
            let is_done = Cell::new(false);
            let call = async |millis| {
                while !is_done.get() {
                    client.call(vec![7; millis], PATIENCE).await.expect("no call is lost");
                }
            };
            let replace = async {
                for (bundle, issuer) in &steps {
                    for side in order {
                        place.sleep(300).await;
                        let (certificate, key) = issuer.sign_labels(&[labels[side]]);
                        let texts = [bundle.clone(), certificate.pem(), key.serialize_pem()];
                        sides[side].renew(from_pem(&texts).expect("they are valid"));
                    }
                }
                place.sleep(300).await;
                is_done.set(true);
            };
            join(join_all([0, 3, 70].map(&call)), replace).await;
            assert_eq!((client.stats().connections, server.stats().refused), (7, 0));
        });
    }
}
