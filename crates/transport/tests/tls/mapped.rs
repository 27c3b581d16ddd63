//! Identities that the settings map.

use std::fs;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_core::{NodeId, Transport as _};
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::rpc::Request;
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Certificates, TlsConfig};
use rcgen::SanType;
use tempfile::TempDir;

use super::revoking::pem;
use super::{Authority, refusal};
use crate::calls::{PATIENCE, simulate};

pub(super) struct Files {
    pub(super) authority: Authority,
    folder: TempDir,
}

pub(super) const ONE: &str = "spiffe://corp/one";
pub(super) const TWO: &str = "spiffe://corp/two";

impl Files {
    pub(super) fn new() -> Self {
        Self { authority: Authority::new(), folder: TempDir::new().expect("there is room") }
    }

    pub(super) fn config(&self, issuer: &Authority, name: &str, serial: u64) -> TlsConfig {
        let (certificate, key) = issuer.sign_with(name, |params| {
            params.serial_number = Some(serial.into());
            params.distinguished_name = rcgen::DistinguishedName::new();
            if name.contains("://") {
                params.subject_alt_names =
                    vec![SanType::URI(name.try_into().expect("it is ASCII"))];
            }
        });
        let write = |kind, text| {
            let path = self.folder.path().join(format!("{serial}.{kind}"));
            fs::write(&path, text).expect("there is room");
            path
        };

        let mut config = TlsConfig::new(
            "q.test",
            write("ca", self.authority.0.pem()),
            write("pem", certificate.pem()),
            write("key", key.serialize_pem()),
        );
        config.revocations = Some(write("crl", pem(&self.authority, 99)));
        let labels = [
            (ONE, "n1"),
            (TWO, "2"),
            ("n2.q.test", "n2"),
            ("Ops.corp", "admin"),
            ("10.1.1.1", "reader"),
        ];
        config.identities = labels.map(|(name, label)| (name.into(), label.into())).into();
        config
    }

    pub(super) fn issue(&self, name: &str, serial: u64) -> Certificates {
        load(self.config(&self.authority, name, serial))
    }
}

pub(super) fn load(config: TlsConfig) -> Certificates {
    Certificates::load(config, Vec::new()).expect("the files are valid")
}

#[test]
fn only_mapped_names_give_rights() {
    let files = Files::new();
    let own = Certificates::load(files.config(&files.authority, ONE, 1), vec!["n1.q.test".into()])
        .unwrap();
    assert_eq!(own.warning(), None);
    simulate(async |place| {
        let service = async |request: Request| request.names.join(" ");
        let server = place.with(|it| it.tls = Some(own.tls.clone())).server(service);
        for (name, names) in [
            (TWO, "n2.q.test node.q.test"),
            ("ops.corp", "admin.q.test ops.corp"),
            ("10.1.1.1", "reader.q.test"),
            ("admin.q.test", ""),
            ("*.corp", ""),
            ("spiffe://corp/TWO", ""),
        ] {
            let place = place.with(|it| it.tls = Some(files.issue(name, 2).tls));
            assert_eq!(
                place.client(server.address()).call("", PATIENCE).await.unwrap().body,
                names
            );
        }
    });
}

#[test]
fn a_server_needs_a_mapped_name_and_a_trusted_chain() {
    let files = Files::new();
    let foreign = load(files.config(&Authority::new(), ONE, 1));
    for (server, reason) in [(foreign, "not trust"), (files.issue("node.q.test", 1), "lacks")] {
        let (error, ..) = refusal(Some(server.tls), Some(files.issue(TWO, 2).tls));
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn nodes_connect_only_as_their_label() {
    let files = Files::new();
    for (names, is_linked) in
        [([ONE, TWO], true), ([ONE, "n2.q.test"], true), ([ONE, ONE], false), ([TWO, TWO], false)]
    {
        assert_eq!(are_linked(&names.map(|name| files.issue(name, 1))), is_linked, "{names:?}");
    }
}

#[test]
fn a_name_with_the_label_node_is_any_node_and_no_administrator() {
    let files = Files::new();
    let pod = |name, node: u8| {
        let mut config = files.config(&files.authority, name, 1);
        config.identities.insert("spiffe://corp/ns/shop/sa/shop".into(), "node".into());
        Certificates::load(config, vec![format!("n{node}.q.test"), "node.q.test".into()])
    };
    let pods = [1, 2].map(|node| pod("spiffe://corp/ns/shop/sa/shop", node).unwrap());
    assert_eq!(pods[0].warning(), None);
    assert_eq!(pods[0].tls.names(), ["*", "node.q.test"]);
    assert!(are_linked(&pods));

    let stranger = "spiffe://corp/ns/shop/sa/other";
    assert!(pod(stranger, 1).is_err());
    let [_, second] = pods;
    assert!(!are_linked(&[files.issue(stranger, 1), second]));
}

#[test]
fn a_star_gives_all_rights_to_the_certificates_of_the_authority_and_to_no_other() {
    let files = Files::new();
    let starred = |issuer, name| {
        let mut config = files.config(issuer, name, 1);
        config.identities = [("*".into(), "all".into())].into();
        Certificates::load(config, vec!["n7.q.test".into()]).unwrap()
    };
    let own = || starred(&files.authority, "db.corp");
    assert_eq!(own().warning(), None);
    assert_eq!(own().tls.names(), ["node.q.test", "admin.q.test", "*"]);
    assert!(are_linked(&[own(), own()]));

    let foreign = Authority::new();
    assert!(!are_linked(&[own(), starred(&foreign, "db.corp")]));
    assert!(!are_linked(&[starred(&foreign, "db.corp"), own()]));

    // The entry is a setting of the verifier. A certificate cannot claim it.
    assert!(!are_linked(&[starred(&files.authority, "*"), files.issue(TWO, 2)]));
}

#[test]
fn a_member_needs_an_allowed_name_and_the_host_of_its_address() {
    let files = Files::new();
    let member = |host, allowed: &[&str]| {
        let mut config = files.config(&files.authority, host, 1);
        config.identities = allowed.iter().map(|name| ((*name).into(), "member".into())).collect();
        Certificates::load(config, vec!["n7.q.test".into()]).unwrap()
    };

    // Node 1 dials, and node 2 accepts.
    let right = ["10.0.0.1", "10.0.0.2"];
    for (hosts, allowed, is_linked) in [
        (right, &["*"][..], true),
        (["10.0.0.1", "10.0.0.1"], &["*"], false),
        (["10.0.0.2", "10.0.0.2"], &["*"], false),
        (right, &right, true),
        (right, &["10.0.0.1"], false),
        (right, &["10.0.0.2"], false),
        (right, &["CN=db"], false),
    ] {
        let members = hosts.map(|host| member(host, allowed));
        assert_eq!(are_linked(&members), is_linked, "{hosts:?} {allowed:?}");
    }
}

/// Returns whether node 1 reaches node 2.
fn are_linked(certificates: &[Certificates; 2]) -> bool {
    let time = VirtualTime::new();
    let network = Network::new(&time, 2, 7, &Knobs::calm());
    let address = |node: u8| ([10, 0, 0, node], 7000).into();
    let nodes = [1, 2].map(|node: u8| {
        let peers = [1, 2].map(|node: u8| (NodeId(node.into()), address(node))).into();
        let mut config = tcp::Config::new(NodeId(node.into()), address(node), peers, 1);
        config.tls = Some(certificates[usize::from(node) - 1].tls.clone());
        Tcp::start(network.runtime(config.node), config).expect("the address is free")
    });
    time.run(nodes[0].send(NodeId(2), "tea".into()));
    time.advance(Duration::from_secs(1));
    nodes[1].recv().now_or_never().is_some()
}

#[test]
fn an_invalid_entry_is_an_error() {
    let files = Files::new();
    for (name, label) in [
        ("*.corp", "n1"),
        ("*", "admin"),
        ("a", "all"),
        ("spiffe://corp/*", "n1"),
        ("", "n1"),
        ("a:70", "n1"),
        ("ops.corp", "reader"),
        ("*", "node"),
        ("*", "member"),
        ("a", "n+1"),
        ("a", ""),
    ] {
        let mut config = files.config(&files.authority, ONE, 1);
        config.identities.insert(name.into(), label.into());
        let error = Certificates::load(config, Vec::new()).unwrap_err().to_string();
        assert!(error.contains("`tls.identities`"), "{error}");
    }
}
