//! Mutual TLS on both ports of real nodes.

use std::fs;
use std::time::Duration;

use quorate::{Client, ClientError, Config, Node, NodeId, Right, StartError, TlsConfig, TlsStage};
use quorate_harness::wait_async;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, date_time_ymd,
};

use crate::load::Load;
use crate::site::{Count, Site, Words, stop_all, until, until_voter};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("there are random numbers");
        Self(CertifiedIssuer::self_signed(params, key).expect("the parameters are valid"))
    }

    /// Writes a certificate with the names `labels`, its key, and a bundle with this authority.
    fn issue(&self, site: &Site, labels: &[&str]) -> TlsConfig {
        let path = |extension| site.path(format!("{}.{extension}", labels[0].replace('*', "any")));
        let mut tls = TlsConfig::new(DOMAIN, path("ca"), path("pem"), path("key"));
        tls.reload_interval = Duration::from_millis(50);
        trust(&tls, &[self]);
        self.renew(&tls, labels, 4000);
        tls
    }

    fn renew(&self, tls: &TlsConfig, labels: &[&str], last_year: i32) {
        self.renew_with(tls, labels, |params| params.not_after = date_time_ymd(last_year, 1, 1));
    }

    fn renew_with(&self, tls: &TlsConfig, labels: &[&str], edit: impl Fn(&mut CertificateParams)) {
        let names: Vec<String> = labels.iter().map(|label| format!("{label}.{DOMAIN}")).collect();
        let mut params = CertificateParams::new(names).expect("the names are valid");
        edit(&mut params);
        let key = KeyPair::generate().expect("there are random numbers");
        let certificate = params.signed_by(&key, &self.0).expect("the parameters are valid");
        fs::write(&tls.certificate, certificate.pem()).expect("there is room");
        fs::write(&tls.key, key.serialize_pem()).expect("there is room");
    }

    fn node(&self, site: &Site, mut config: Config) -> Config {
        config.tls = Some(self.issue(site, &[&config.node.to_string(), "node"]));
        config
    }
}

fn trust(tls: &TlsConfig, authorities: &[&Authority]) {
    let bundle: String = authorities.iter().map(|authority| authority.0.pem()).collect();
    let temporary = tls.authorities.with_extension("new");
    fs::write(&temporary, bundle).expect("there is room");
    fs::rename(temporary, &tls.authorities).expect("the file is there");
}

fn client(site: &Site, ids: &[u64], tls: Option<TlsConfig>) -> Client<Words> {
    let mut config = site.client_config(ids);
    config.tls = tls;
    Client::new(config).expect("the files are valid")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_has_the_certificates_and_the_rights_of_its_host() {
    let site = Site::new();
    let authority = Authority::new("root");
    let mut config = crate::parts::host_config(&site, 1, &[1]);
    config.tls = Some(authority.issue(&site, &["n1", "node"]));
    let host = quorate::Host::start(config).await.unwrap();
    Node::<Words>::on(&host, "words").await.unwrap();

    let client = |label: Option<&str>, part: Option<&str>| {
        let mut config = quorate::ClientConfig::new([site.address(4)]);
        config.part = part.map(str::to_owned);
        config.tls = label.map(|label| authority.issue(&site, &[label]));
        Client::<Words>::new(config).unwrap()
    };
    assert_eq!(client(Some("writer"), Some("words")).write("tea".into()).await, Ok(1));
    let refused = client(Some("reader"), Some("words")).write("tea".into()).await;
    assert_eq!(refused, Err(ClientError::Forbidden { needed: Right::Writer }));
    assert!(client(None, Some("words")).status().await.is_err());

    let error = client(Some("reader"), None).status().await.unwrap_err();
    assert!(error.to_string().contains("runs no part `main`"), "{error}");
    host.stop().await;
}

#[cfg(feature = "serde")]
#[test]
fn identities_and_revocations_round_trip() {
    let mut tls = TlsConfig::new(DOMAIN, "ca.pem", "n1.pem", "n1.key");
    tls.identities.insert("spiffe://shop/db-1".into(), "n1".into());
    tls.revocations = Some("revoked.pem".into());
    let mut config = quorate::ClientConfig::new(["db-1:7100"]);
    config.part = Some("words".into());
    config.tls = Some(tls);

    let text = serde_json::to_string(&config).unwrap();
    assert_eq!(serde_json::from_str::<quorate::ClientConfig>(&text).unwrap(), config);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_exact_name_gives_a_right() {
    let site = Site::new();
    let authority = Authority::new("root");
    let node = site.serve(authority.node(&site, site.config_among(1, &[1]))).await;
    let rights = [Right::Reader, Right::Writer, Right::Admin];
    let mut refusals = 0;
    for (label, right) in [
        ("reader", Some(Right::Reader)),
        ("writer", Some(Right::Writer)),
        ("admin", Some(Right::Admin)),
        ("n2", None),
        ("*", None),
        ("admin.other", None),
    ] {
        let client = client(&site, &[1], Some(authority.issue(&site, &[label])));
        let errors = [
            client.read(Count(0)).await.err(),
            client.write(label.to_owned()).await.err(),
            client.transfer(Some(NodeId(1))).await.err(),
        ];
        for (needed, error) in rights.into_iter().zip(errors) {
            let is_forbidden = matches!(error, Some(ClientError::Forbidden { .. }));
            assert_eq!(is_forbidden, right < Some(needed), "{label}, {needed}: {error:?}");
            assert_eq!(is_forbidden, error.is_some(), "{label}, {needed}: {error:?}");
            refusals += u64::from(is_forbidden);
        }
        assert_eq!(client.backup().await.is_ok(), right == Some(Right::Admin), "{label}");
        refusals += u64::from(right != Some(Right::Admin));
    }
    assert_eq!(crate::site::words(&node).await, "writer admin");
    assert_eq!(until_voter(&node).await.refused_calls, refusals);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_without_a_certificate_of_the_authority_are_refused_and_counted() {
    let site = Site::new();
    let authority = Authority::new("root");
    let node = site.serve(authority.node(&site, site.config_among(1, &[1]))).await;
    let other = Authority::new("other");
    let foreign = other.issue(&site, &["admin"]);
    trust(&foreign, &[&authority, &other]);
    for tls in [None, Some(foreign)] {
        let before = until_voter(&node).await.refused_connections;
        let refused = client(&site, &[1], tls).status().await;
        assert!(matches!(refused, Err(ClientError::Unreachable { .. })), "{refused:?}");
        until(&node, |status| status.refused_connections > before).await;
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_files_prevent_a_start_and_leave_a_running_node_as_it_is() {
    let site = Site::new();
    let authority = Authority::new("root");
    let mut config = site.config_among(3, &[3]);
    config.tls = Some(authority.issue(&site, &["n2", "node"]));
    let refused = Node::<Words>::start(config.clone()).await.expect_err("it has another name");
    assert!(matches!(refused, StartError::Config(_)) && !config.data.exists());
    assert!(refused.to_string().contains("lacks the DNS name n3.poll.example"), "{refused}");

    let config = authority.node(&site, config);
    let tls = config.tls.clone().expect("it has TLS");
    let node = site.serve(config).await;
    authority.renew(&tls, &["n2", "node"], 4000);
    until(&node, |status| status.warnings.concat().contains("lacks the DNS name")).await;
    let writer = client(&site, &[3], Some(authority.issue(&site, &["writer"])));
    assert_eq!(writer.write("tea".to_owned()).await, Ok(1));
    authority.renew(&tls, &["n3", "node"], 4000);
    until(&node, |status| status.warnings.is_empty()).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_would_lock_a_node_out_are_not_taken() {
    let site = Site::new();
    let [authority, other] = ["root", "other"].map(Authority::new);
    let config = authority.node(&site, site.config_among(1, &[1]));
    let tls = config.tls.clone().expect("it has TLS");
    let writer = authority.issue(&site, &["writer"]);
    let node = site.serve(config).await;
    let labels = &["n1", "node"];
    let only_for = |purpose: ExtendedKeyUsagePurpose| {
        authority.renew_with(&tls, labels, |it| it.extended_key_usages = vec![purpose.clone()]);
    };
    let mistakes: [&dyn Fn(); 5] = [
        &|| other.renew(&tls, labels, 4000),
        &|| trust(&tls, &[&other]),
        &|| authority.renew_with(&tls, labels, |it| it.not_before = date_time_ymd(3000, 1, 1)),
        &|| only_for(ExtendedKeyUsagePurpose::ClientAuth),
        &|| only_for(ExtendedKeyUsagePurpose::ServerAuth),
    ];
    for make in mistakes {
        make();
        // A reload between the writes of two files gives another warning.
        until(&node, |status| status.warnings.iter().any(|it| !it.contains("private key"))).await;
        let client = client(&site, &[1], Some(writer.clone()));
        client.write("tea".to_owned()).await.expect("the former files are in use");
        authority.issue(&site, labels);
        until(&node, |status| status.warnings.is_empty()).await;
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "campaign"]
async fn tls_is_turned_on_and_its_authority_replaced_without_a_failed_write() {
    let site = Site::new();
    let old = Authority::new("old");
    let mut configs = [1, 2, 3].map(|id| old.node(&site, site.config(id)));
    let client_tls = old.issue(&site, &["writer"]);
    let mut nodes = site.serve_three().await;
    let mut load = Load::start(&client(&site, &[1, 2, 3], None));
    let mut written = Vec::new();
    for stage in [TlsStage::Accept, TlsStage::Dial, TlsStage::Require] {
        for (node, config) in nodes.iter_mut().zip(&mut configs) {
            config.tls.as_mut().expect("it has TLS").stage = stage;
            node.stop().await;
            *node = site.serve(config.clone()).await;
            until_voter(node).await;
            load.progress().await;
        }
        if stage == TlsStage::Accept {
            let secured = Load::start(&client(&site, &[1, 2, 3], Some(client_tls.clone())));
            written = std::mem::replace(&mut load, secured).stop().await;
        }
    }

    let new = Authority::new("new");
    let node_files = configs.map(|config| config.tls.expect("it has TLS"));
    let all_files = || node_files.iter().chain([&client_tls]);
    // The processes read their files within milliseconds, and make their connections again.
    let settle = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        load.progress().await;
    };
    for tls in all_files() {
        trust(tls, &[&old, &new]);
    }
    settle().await;
    new.renew(&client_tls, &["writer"], 3000);
    for ((id, node), tls) in (1..).zip(&nodes).zip(&node_files) {
        let before = until_voter(node).await.certificate_expires_at;
        new.renew(tls, &[&format!("n{id}"), "node"], 3000);
        until(node, |status| status.certificate_expires_at < before).await;
    }
    settle().await;
    for tls in all_files() {
        trust(tls, &[&new]);
    }
    settle().await;

    written.extend(load.stop().await);
    written.sort();
    let mut words = nodes[0].read(|words| words.0.clone()).await.expect("there is a leader");
    words.sort();
    assert_eq!(words, written);
    let stolen = old.issue(&site, &["admin"]);
    trust(&stolen, &[&old, &new]);
    // On a busy machine, a node may not have read its last bundle yet.
    let thief = || client(&site, &[1, 2, 3], Some(stolen.clone()));
    wait_async::until(async || thief().status().await.is_err()).await;
    stop_all(&nodes).await;
}

#[cfg(feature = "tracing")]
#[tokio::test]
async fn a_client_logs_files_that_it_cannot_use_while_its_calls_succeed() {
    let (log, _guard) = crate::events::Log::begin();
    let site = Site::new();
    let authority = Authority::new("root");
    let node = site.serve(authority.node(&site, site.config_among(1, &[1]))).await;
    let tls = authority.issue(&site, &["writer"]);
    let client = client(&site, &[1], Some(tls.clone()));
    fs::write(&tls.key, "").expect("the file is there");
    tokio::time::sleep(2 * tls.reload_interval).await;
    assert_eq!(client.write("tea".to_owned()).await, Ok(1));
    log.expect(&["WARN", "problem found", "former certificates stay in use", "tls.key"]).await;
    node.stop().await;
}

const DOMAIN: &str = "poll.example";
