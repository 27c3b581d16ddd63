//! The stages in which a running cluster turns TLS on.

use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use quorate_core::Runtime as _;
use quorate_transport::TlsStage::{Accept, Dial, Require};
use quorate_transport::rpc::Request;

use super::domains::{Node, dial, in_domain};
use super::{Authority, HOST, refusal};
use crate::calls::{PATIENCE, echo, simulate};

#[test]
fn nodes_connect_if_the_acceptor_takes_what_the_dialer_sends() {
    let authority = Authority::new();
    let stages = [None, Some(Accept), Some(Dial), Some(Require)];
    // A row for each stage of the dialer, and a column for each stage of the acceptor.
    let connects = [
        [true, true, true, false],
        [true, true, true, false],
        [false, true, true, true],
        [false, true, true, true],
    ];
    for (dialer, row) in stages.into_iter().zip(connects) {
        for (acceptor, expected) in stages.into_iter().zip(row) {
            let first = dialer.map(|stage| authority.member(&["n1"]).at_stage(stage));
            let second = acceptor.map(|stage| authority.member(&["n2"]).at_stage(stage));
            assert_eq!(dial(first, second).is_none(), expected, "{dialer:?} to {acceptor:?}");
        }
    }
}

#[test]
fn a_peer_with_tls_is_checked_in_every_stage_and_never_falls_back() {
    let authority = Authority::new();
    let foreign = in_domain(authority.trusting(&Authority::new().sign_labels(&["n1"])));
    for stage in [Accept, Dial, Require] {
        let good = authority.member(&["n2", "node"]).at_stage(stage);
        for wrong in [foreign.clone(), authority.member(&["n3"])] {
            let outcome = dial(Some(wrong.at_stage(Dial)), Some(good.clone()));
            assert!(outcome.is_some_and(|(_, refused)| refused[1] > 0), "{stage:?}");
        }
        assert_eq!(refusal(Some(good), Some(foreign.clone().at_stage(stage))).2.refused, 1);
    }
}

#[test]
fn without_a_domain_only_callers_with_tls_need_their_host() {
    let authority = Authority::new();
    for (stage, sessions) in [(Accept, 1), (Dial, 0)] {
        simulate(async |place| {
            let first = Node::without_gate(&place, 1, Some(authority.issue("a").at_stage(stage)));
            let second = Node::without_gate(&place, 2, Some(authority.issue(HOST).at_stage(stage)));
            first.meet(&second);
            second.meet(&first);
            place.sleep(300).await;
            assert_eq!(second.tcp.stats().sessions, sessions);
        });
    }
}

#[test]
fn a_service_tells_plain_clients_from_those_with_tls() {
    let authority = Authority::new();
    for stage in [Accept, Dial] {
        simulate(async |place| {
            let service =
                async |it: Request| format!("{} {:?}", it.certificate.is_some(), it.names);
            let tls = authority.member(&["node"]).at_stage(stage);
            let server = place.with(|it| it.tls = Some(tls.clone())).server(service);
            for (tls, seen) in [(None, "false []"), (Some(tls), r#"true ["node.shop.test"]"#)] {
                let client = place.with(|it| it.tls = tls).client(server.address());
                assert_eq!(client.call("", PATIENCE).await.expect("both are taken").body, seen);
            }
        });
    }
}

#[test]
fn a_caller_that_sends_nothing_or_one_byte_is_closed_without_an_answer() {
    let tls = Authority::new().member(&["node"]).at_stage(Accept);
    simulate(async |place| {
        let server = place.with(|it| it.tls = Some(tls)).server(echo);
        let address = server.address().to_string();
        for (count, sent) in [(1, &[][..]), (2, &[22])] {
            let mut stream = place.runtime.connect(&address).await.expect("it listens");
            stream.write_all(sent).await.expect("the connection is open");
            place.sleep(30_000).await;
            assert_eq!(server.stats().refused, count);
            assert_eq!(stream.read(&mut [0]).await.unwrap_or(0), 0);
        }
    });
}

#[test]
fn a_plain_dialer_sends_first_and_begins_with_the_length_of_its_hello() {
    simulate(async |place| {
        let nodes = [Node::without_gate(&place, 1, None), Node::start(&place, 1, None)];
        for (node, length) in nodes.iter().zip([68, 244]) {
            let (listener, address) = place.runtime.listen(([0; 4], 0).into()).expect("a port");
            node.tcp.set_peer(quorate_core::NodeId(2), address);
            let (mut stream, _) = place.runtime.accept(&listener).await.expect("the node dials");
            let mut first = [0];
            stream.read_exact(&mut first).await.expect("the node sends its hello");
            assert_eq!(first, [length]);
        }
    });
}
