//! Identities that the settings map, and revocation lists.

use std::fs;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_core::{NodeId, Transport as _};
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::rpc::Request;
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Certificates, TlsConfig};
use rcgen::{
    CertificateRevocationList, CertificateRevocationListParams, RevokedCertParams, SanType,
};
use tempfile::TempDir;

use super::{Authority, refusal};
use crate::calls::{PATIENCE, echo, simulate};

struct Files {
    authority: Authority,
    folder: TempDir,
}

const ONE: &str = "spiffe://corp/one";
const TWO: &str = "spiffe://corp/two";

impl Files {
    fn new() -> Self {
        Self { authority: Authority::new(), folder: TempDir::new().expect("there is room") }
    }

    fn config(&self, issuer: &Authority, name: &str, serial: u64) -> TlsConfig {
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

    fn issue(&self, name: &str, serial: u64) -> Certificates {
        load(self.config(&self.authority, name, serial))
    }
}

fn load(config: TlsConfig) -> Certificates {
    Certificates::load(config, Vec::new()).expect("the files are valid")
}

fn list(authority: &Authority, serial: u64) -> CertificateRevocationList {
    let date = rcgen::date_time_ymd(2020, 1, 1);
    let params = CertificateRevocationListParams {
        this_update: date,
        next_update: rcgen::date_time_ymd(2021, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: date,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    params.signed_by(&authority.0).expect("the parameters are valid")
}

fn pem(authority: &Authority, serial: u64) -> String {
    list(authority, serial).pem().expect("the list is valid")
}

/// Replaces the file of lists, and returns the warning.
fn publish(to: &Certificates, lists: impl AsRef<[u8]>) -> String {
    fs::write(to.config.revocations.as_ref().expect("it is set"), lists).expect("there is room");
    to.reload();
    to.warning().unwrap_or_default()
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
        ("a", "node"),
        ("a", "n+1"),
        ("a", ""),
    ] {
        let mut config = files.config(&files.authority, ONE, 1);
        config.identities.insert(name.into(), label.into());
        let error = Certificates::load(config, Vec::new()).unwrap_err().to_string();
        assert!(error.contains("`tls.identities`"), "{error}");
    }
}

#[test]
fn a_revoked_peer_is_shut_out_by_servers_and_by_clients() {
    let files = Files::new();
    for (side, serial) in [(0, 2), (1, 1)] {
        let both = [files.issue(ONE, 1), files.issue(TWO, 2)];
        simulate(async |place| {
            let server = place.with(|it| it.tls = Some(both[0].tls.clone())).server(echo);
            let dial =
                || place.with(|it| it.tls = Some(both[1].tls.clone())).client(server.address());
            let open = dial();
            assert!(open.call("tea", PATIENCE).await.is_ok());

            let lists = pem(&files.authority, 99) + &pem(&files.authority, serial);
            assert_eq!(publish(&both[side], lists), "");
            assert!(open.call("tea", PATIENCE).await.is_err());
            assert!(dial().call("tea", PATIENCE).await.is_err());

            assert_eq!(publish(&both[side], pem(&files.authority, 99)), "");
            assert!(dial().call("tea", PATIENCE).await.is_ok());
        });
    }
}

#[test]
fn a_list_loads_despite_the_own_certificate_and_outlasts_bad_files() {
    let files = Files::new();
    let own = files.issue(ONE, 1);
    fs::write(&own.config.key, "").unwrap();
    assert!(publish(&own, list(&files.authority, 1).der()).contains("it is revoked"));

    let good = pem(&files.authority, 99);
    let cut = good.clone() + &good[..100];
    for bad in [String::new(), cut, files.authority.0.pem(), pem(&Authority::new(), 99)] {
        let warning = publish(&own, bad);
        assert!(warning.contains("lists stay") && warning.contains("it is revoked"), "{warning}");
    }
}

#[test]
fn a_list_does_not_affect_another_authority_of_the_same_name() {
    let files = Files::new();
    let other = Authority::new();
    let own = files.issue(ONE, 1);
    fs::write(&own.config.authorities, files.authority.0.pem() + &other.0.pem()).unwrap();
    assert_eq!(publish(&own, pem(&other, 1)), "");
}
