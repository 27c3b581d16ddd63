//! Nodes with certificates.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::host::{Config, StartError};
use quorate::{NodeId, TlsConfig};
use quorate_harness::Site;
use quorate_harness::wait_async::until;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::server::notes::{all, send, start};
use crate::server::site::node_config;
use crate::server::world::{World, config};

pub(crate) type Authority = CertifiedIssuer<'static, KeyPair>;

pub(crate) fn authority() -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Writes the files of `config`, with a certificate for the node `name`.
fn secured(mut config: Config, authority: &Authority, name: &str) -> Config {
    config.tls = Some(issue(&config.data, authority, &[name, "node"]));
    config
}

/// Writes a certificate with these `labels`, into files beside `stem`.
pub(crate) fn issue(stem: &Path, authority: &Authority, labels: &[&str]) -> TlsConfig {
    let path = |extension| stem.with_extension(extension);
    let mut tls = TlsConfig::new("notes.example", path("ca"), path("pem"), path("key"));
    tls.reload_interval = Duration::from_millis(20);
    let key = KeyPair::generate().unwrap();
    let names: Vec<String> = labels.iter().map(|label| tls.name_of(label)).collect();
    let params = CertificateParams::new(names).unwrap();
    fs::write(&tls.authorities, authority.pem()).unwrap();
    fs::write(&tls.certificate, params.signed_by(&key, authority).unwrap().pem()).unwrap();
    fs::write(&tls.key, key.serialize_pem()).unwrap();
    tls
}

#[tokio::test]
async fn only_a_peer_with_its_own_certificate_is_heard() {
    let site = Site::new();
    let ours = authority();
    let first = start(secured(node_config(&site, 1, &[1, 2]), &ours, "n1")).await.unwrap();
    let plain = node_config(&site, 2, &[1, 2]);
    let founder = start(secured(plain.clone(), &ours, "n2")).await.unwrap();
    tokio::join!(all(&first), all(&founder));
    founder.stop().await;

    let borrowed = start(secured(plain.clone(), &ours, "n1")).await;
    assert!(matches!(borrowed, Err(StartError::Invalid { key: "tls.certificate", .. })));

    let foreign = secured(plain.clone(), &authority(), "n2");
    for config in [plain.clone(), foreign.clone()] {
        let before = first.status().refused_connections;
        let second = start(config).await.unwrap();
        send(&second, 1, "forged");
        let is_refused = || first.status().refused_connections > before + 1;
        until(async || is_refused() || !all(&first).await.is_empty()).await;
        assert!(all(&first).await.is_empty());
    }

    // The files are corrected while the node runs.
    let second = start(foreign.clone()).await.unwrap();
    fs::write(foreign.tls.unwrap().key, "half a file").unwrap();
    until(async || second.status().to_string().contains("former certificates stay")).await;
    secured(plain, &ours, "n2");
    until(async || {
        send(&second, 1, "tea");
        !all(&first).await.is_empty() && second.status().warnings.is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_start_warns_of_a_certificate_that_peers_refuse() {
    let site = Site::new();
    let mut config = secured(node_config(&site, 1, &[1, 2]), &authority(), "n1");
    let tls = config.tls.as_mut().unwrap();
    tls.reload_interval = Duration::MAX;
    fs::write(&tls.authorities, authority().pem()).unwrap();

    let status = start(config).await.unwrap().status();
    assert!(status.warnings.concat().contains("none of `tls.authorities`"), "{status}");
}

#[test]
fn a_transport_of_the_user_admits_only_hosts_of_the_same_authority() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::new(1);
    let start_host = |id: u64, authority: &Authority| {
        let name = format!("n{id}");
        let mut config = config(id);
        let mut tls = issue(&directory.path().join(&name), authority, &[&name, "node"]);
        tls.reload_interval = Duration::MAX;
        config.tls = Some(tls);

        let builder = world.builder(config).transport(world.network.join(NodeId(id)));
        let host = world.start_with(builder);
        world.open(&host, "notes").unwrap()
    };

    let ours = authority();
    let [first, _second, third] = [1, 2, 3].map(|id| start_host(id, &ours));
    world.pass(10);
    send(&third, 1, "tea");
    world.pass(1);

    world.crash(3);
    drop(third);
    let foreign = start_host(3, &authority());
    world.pass(10);
    send(&foreign, 1, "forged");
    world.pass(1);
    assert_eq!(world.time.run(all(&first)), ["tea"]);
}
