//! Identities below a domain, and the refusals of peers without the right one.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_sim::VirtualRuntime;
use quorate_transport::rpc::Request;
use quorate_transport::tcp::{self, Config, Gate, Tcp};
use quorate_transport::{Runtime as _, Tls, TlsError};
use rcgen::{Certificate, CertificateParams, DnType, KeyPair};

use super::{Authority, HOST, from_pem, refusal};
use crate::calls::{PATIENCE, Place, simulate};

pub(super) const DOMAIN: &str = "shop.test";

impl Authority {
    /// Signs a certificate with the given labels below the domain. Its common name is that of n1.
    pub(super) fn sign_labels(&self, labels: &[&str]) -> (Certificate, KeyPair) {
        let names: Vec<_> = labels.iter().map(|label| format!("{label}.{DOMAIN}")).collect();
        self.sign_with(HOST, |params| {
            let named = CertificateParams::new(names).expect("the names are ASCII");
            params.subject_alt_names.extend(named.subject_alt_names);
            params.distinguished_name.push(DnType::CommonName, format!("n1.{DOMAIN}"));
        })
    }

    pub(super) fn member(&self, labels: &[&str]) -> Tls {
        in_domain(self.trusting(&self.sign_labels(labels)))
    }
}

pub(super) fn in_domain(tls: Tls) -> Tls {
    tls.in_domain(DOMAIN).expect("the domain is valid")
}

/// A node whose gate admits all peers, and notes what it learns.
pub(super) struct Node {
    id: NodeId,
    pub(super) tcp: Tcp,
    pub(super) notes: Arc<Notes>,
}

#[derive(Debug, Default)]
pub(super) struct Notes {
    admitted: Mutex<Vec<NodeId>>,
    pub(super) failure: Mutex<String>,
}

impl Node {
    pub(super) fn start(place: &Place<VirtualRuntime>, id: u64, tls: Option<Tls>) -> Self {
        let notes = Arc::<Notes>::default();
        let started = tcp::gated(place.runtime.clone(), config(id, tls), notes.clone());
        let (tcp, sockets) = started.expect("there are free ports");
        place.runtime.spawn(sockets);
        Self { id: NodeId(id), tcp, notes }
    }

    pub(super) fn without_gate(place: &Place<VirtualRuntime>, id: u64, tls: Option<Tls>) -> Self {
        let tcp = Tcp::start(place.runtime.clone(), config(id, tls)).expect("there are free ports");
        Self { id: NodeId(id), tcp, notes: Arc::default() }
    }

    pub(super) fn meet(&self, peer: &Self) {
        self.tcp.set_peer(peer.id, peer.tcp.local_address());
    }
}

fn config(id: u64, tls: Option<Tls>) -> Config {
    let mut config = Config::new(NodeId(id), ([0; 4], 0).into(), [].into(), 1);
    config.tls = tls;
    config
}

impl Gate for Notes {
    fn credentials(&self) -> Bytes {
        // The greatest length, which gives the longest hello.
        vec![7; 160].into()
    }

    fn admits(&self, peer: NodeId, _: Option<Bytes>, _: bool) -> bool {
        self.admitted.lock().push(peer);
        true
    }

    fn dial_failed(&self, _: NodeId, _: &str, cause: &dyn Display) {
        *self.failure.lock() = cause.to_string();
    }
}

/// Lets n1 dial n2, which does not know it. Returns the cause of the failure and the refusals of
/// both nodes, or `None` if they connect.
pub(super) fn dial(first: Option<Tls>, second: Option<Tls>) -> Option<(String, [u64; 2])> {
    let mut result = None;
    simulate(async |place| {
        let nodes = [Node::start(&place, 1, first), Node::start(&place, 2, second)];
        nodes[0].meet(&nodes[1]);
        place.sleep(300).await;
        let sessions = nodes.each_ref().map(|node| node.tcp.stats().sessions);
        if sessions != [1, 1] {
            assert_eq!(sessions, [0, 0]);
            assert!(nodes.iter().all(|node| node.notes.admitted.lock().is_empty()));
            let refused = nodes.each_ref().map(|node| node.tcp.stats().refused);
            result = Some((nodes[0].notes.failure.lock().clone(), refused));
        }
    });
    result
}

#[test]
fn nodes_with_their_names_connect_in_any_case_of_letters() {
    let authority = Authority::new();
    let second = authority.member(&["node", "N2"]).in_domain("Shop.TEST");
    assert_eq!(dial(Some(authority.member(&["n1"])), second.ok()), None);
}

/// All certificates are signed, valid for the host, and have the common name of n1. The rows are:
/// another node, the signature alone (etcd#8262), a wildcard (etcd#22026), and similar names.
#[test]
fn a_node_without_its_exact_name_is_refused_before_any_gate_learns_of_it() {
    let authority = Authority::new();
    let wrong: [&[&str]; 4] = [&["n3", "node"], &[], &["*"], &["n01", "n12", "a.n1", "n2.a"]];
    for labels in wrong {
        let outcome = dial(Some(authority.member(labels)), Some(authority.member(&["n2"])));
        let (cause, refused) = outcome.expect("the dialer is refused");
        let expected =
            "the peer has refused this side: the certificate lacks the name n1.shop.test";
        assert!(cause.starts_with(expected) && !refused.contains(&0), "{cause}: {refused:?}");

        let outcome = dial(Some(authority.member(&["n1"])), Some(authority.member(labels)));
        let (cause, refused) = outcome.expect("the acceptor is refused");
        assert!(cause.contains("n2.shop.test") && refused[0] > 0, "{cause}: {refused:?}");
    }
}

#[test]
fn nodes_without_gates_check_names_too() {
    let authority = Authority::new();
    for (label, sessions) in [("n1", 1), ("n3", 0)] {
        simulate(async |place| {
            let first = Node::without_gate(&place, 1, Some(authority.member(&[label])));
            let second = Node::without_gate(&place, 2, Some(authority.member(&["n2"])));
            first.meet(&second);
            // With a domain, the host in the table does not count.
            second.tcp.set_peer(NodeId(1), "elsewhere.test:7100");
            place.sleep(300).await;
            assert_eq!(second.tcp.stats().sessions, sessions);
        });
    }
}

#[test]
fn a_reason_with_many_long_names_still_reaches_the_dialer() {
    let authority = Authority::new();
    let long = "a".repeat(60);
    let first = authority.member(&[long.as_str(); 10]);
    let (cause, _) = dial(Some(first), Some(authority.member(&["n2"]))).expect("it is refused");
    assert!(cause.contains("lacks the name n1.shop.test"), "{cause}");
}

#[test]
fn a_refusal_is_counted_and_its_dialer_learns_the_likely_mistake() {
    let authority = Authority::new();
    let foreign = in_domain(authority.trusting(&Authority::new().sign_labels(&["n1"])));
    let good = authority.member(&["n2", "node"]);
    for (dialer, mistake) in [(Some(foreign), "authority"), (None, "the peer may expect TLS")] {
        let (cause, refused) = dial(dialer.clone(), Some(good.clone())).expect("it is refused");
        assert!(cause.contains(mistake) && refused[1] > 0, "{cause}: {refused:?}");
        // `refusal` also checks that the call is not sent.
        let (cause, _, server) = refusal(Some(good.clone()), dialer);
        assert!(cause.contains(mistake) && server.refused == 1, "{cause}: {server:?}");
    }
    let (cause, ..) = refusal(Some(Authority::new().member(&["node"])), Some(good.clone()));
    assert!(cause.ends_with("an authority that this side does not trust"), "{cause}");
    let (cause, ..) = refusal(None, Some(good));
    assert!(cause.contains("not use TLS"), "{cause}");
}

#[test]
fn a_client_requires_the_exact_name_of_a_server() {
    let authority = Authority::new();
    let wrong: [&[&str]; 3] = [&["n1", "admin"], &[], &["*"]];
    for labels in wrong {
        let client = authority.member(&["reader"]);
        let (cause, client, _) = refusal(Some(authority.member(labels)), Some(client));
        assert!(cause.contains("node.shop.test") && client.refused == 1, "{cause}: {client:?}");
    }
}

#[test]
fn a_service_sees_only_the_exact_names_of_its_client() {
    let authority = Authority::new();
    let cases: [(&[&str], &str); 3] =
        [(&["Writer", "*", "n7"], "writer.shop.test n7.shop.test"), (&["*"], ""), (&[], "")];
    for (labels, expected) in cases {
        simulate(async |place| {
            let service = async |request: Request| request.names.join(" ");
            let server = place.with(|it| it.tls = Some(authority.member(&["node"])));
            let server = server.server(service);
            let place = place.with(|it| it.tls = Some(authority.member(labels)));
            let response = place.client(server.address()).call("", PATIENCE).await;
            assert_eq!(response.expect("the authority is trusted").body, expected);
        });
    }
}

#[cfg(feature = "rustls-0_23")]
#[test]
#[expect(deprecated, reason = "`builder` takes the only provider, which is ring")]
fn a_server_with_a_domain_refuses_a_client_without_a_certificate() {
    use futures_rustls::pki_types::PrivateKeyDer;
    use futures_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

    let authority = Authority::new();
    let mut roots = RootCertStore::empty();
    roots.add(authority.0.der().clone()).expect("the certificate is valid");
    let (certificate, key) = authority.sign_labels(&["node"]);
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let server = ServerConfig::builder().with_no_client_auth();
    let server = server.with_single_cert(vec![certificate.into()], key).expect("the key fits");
    let anonymous = in_domain(Tls::from_rustls_0_23(client.into(), server.into()));
    assert_eq!((anonymous.names(), anonymous.expires_at()), (Vec::new(), None));
    for server in [authority.member(&["node"]), anonymous.clone()] {
        let (cause, _, server) = refusal(Some(server), Some(anonymous.clone()));
        assert!(cause.contains("certificate") && server.refused == 1, "{cause}: {server:?}");
    }
}

#[test]
fn an_invalid_domain_is_an_error_that_says_what_to_write() {
    let tls = Authority::new().issue(HOST);
    let longest = vec!["a".repeat(57); 4].join(".");
    assert!(tls.clone().in_domain(&longest).is_ok());
    let too_long = longest + "a";
    for domain in ["", "*.a", ".a", "a.", "a..b", "a b", "a:7100", "10.0.0.1", "\u{e4}", &too_long]
    {
        let error = tls.clone().in_domain(domain).expect_err(domain);
        assert!(
            matches!(error, TlsError::Domain) && error.to_string().contains("write a DNS name")
        );
    }
}

#[test]
fn settings_show_their_own_names_and_the_earliest_end_of_their_chain() {
    let root = Authority::new();
    let end = rcgen::date_time_ymd(3000, 1, 1);
    let intermediate = super::loading::intermediate(&root, |params| params.not_after = end);
    let (certificate, key) = intermediate.sign_labels(&["N1", "*", "node"]);
    let chain = certificate.pem() + &intermediate.0.pem();
    let tls = from_pem(&[root.0.pem(), chain, key.serialize_pem()]).expect("they are valid");
    assert_eq!(tls.names(), ["n1.shop.test", "node.shop.test"]);
    let seconds = Duration::from_secs(end.unix_timestamp().unsigned_abs());
    assert_eq!(tls.expires_at(), Some(SystemTime::UNIX_EPOCH + seconds));

    tls.renew(root.member(&["n2"]));
    assert_eq!(tls.names(), ["n2.shop.test"]);
    assert!(tls.expires_at() > Some(SystemTime::UNIX_EPOCH + seconds));
}
