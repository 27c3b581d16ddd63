//! TLS for clients and between members.

use std::fs;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use crate::flags::{Server, add, initial_cluster};
use crate::kit::{bounded, http, until};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self) -> (rcgen::Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        (params.signed_by(&key, &self.0).unwrap(), key)
    }

    /// Gives `server` a certificate and its key, and makes it trust `trusted`.
    fn equip(&self, server: &Server, trusted: &Self) {
        let (certificate, key) = self.issue();
        let files =
            [("cert", certificate.pem()), ("key", key.serialize_pem()), ("ca", trusted.0.pem())];
        for (name, pem) in files {
            // As an editor on Windows saves it.
            let text = format!("\u{feff}{}", pem.replace('\n', " \r\n"));
            fs::write(server.directory.path().join(name), text).unwrap();
        }
    }
}

#[tokio::test]
async fn only_the_clients_of_the_present_authority_are_served() {
    let [old, new] = ["old", "new"].map(Authority::new);
    let mut server = Server::new("n1");
    old.equip(&server, &old);
    let flags = server.flags().replace("--listen-client-urls=http:", "--listen-client-urls=https:");
    let files = "--cert-file=cert --key-file=key --trusted-ca-file=ca --client-cert-auth=true";
    server.start(&format!("{flags} {files}"), &[]).unwrap();

    assert!(!is_served(&server, &old, Some(&new)).await);
    until(async || server.log().contains("has failed: invalid peer certificate")).await;
    assert!(!is_served(&server, &old, None).await);
    assert!(is_served(&server, &old, Some(&old)).await);

    // A certificate without its key must not lock the clients out.
    fs::write(server.directory.path().join("cert"), new.issue().0.pem()).unwrap();
    until(async || server.log().contains("the former certificates stay in use")).await;
    assert!(is_served(&server, &old, Some(&old)).await);

    new.equip(&server, &new);
    until(async || is_served(&server, &new, Some(&new)).await).await;
    assert!(!is_served(&server, &new, Some(&old)).await);
}

#[tokio::test]
async fn only_a_member_with_a_certificate_of_the_authority_gets_the_data() {
    let [trusted, foreign] = ["trusted", "foreign"].map(Authority::new);
    let [mut first, mut second] = ["n1", "n2"].map(Server::new);
    for server in [&mut first, &mut second] {
        server.peer_scheme = "https";
        trusted.equip(server, &trusted);
    }
    let files = "--peer-cert-file=cert --peer-key-file=key --peer-trusted-ca-file=ca";
    first.start(&format!("{} {files}", first.flags()), &[]).unwrap();
    let client = first.serving().await;
    client.put("k", "v").await.unwrap();

    let all = initial_cluster(&[&first, &second]);
    let joining = format!("{} {files} {all} --initial-cluster-state=existing", second.flags());
    add(&client, &mut second, &joining).await;

    // Without the second member, the first one has no majority.
    foreign.equip(&second, &trusted);
    second.start(&joining, &[]).unwrap();
    until(async || first.log().contains("certificate")).await;
    assert_eq!(http(first.address(), "GET /health", "").await.0, 503);
}

/// Returns whether a client that trusts `trusted`, with a certificate of `issuer`, gets an answer.
async fn is_served(server: &Server, trusted: &Authority, issuer: Option<&Authority>) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.0.der().clone()).unwrap();
    #[expect(deprecated, reason = "the crates use `ring` too, which builds without cmake")]
    let config = ClientConfig::builder_with_provider(crypto::ring::default_provider().into());
    let config =
        config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let config = match issuer.map(Authority::issue) {
        Some((certificate, key)) => {
            let key = key.serialize_der().try_into().unwrap();
            config.with_client_auth_cert(vec![certificate.der().clone()], key).unwrap()
        }
        None => config.with_no_client_auth(),
    };

    let stream = TcpStream::connect(server.address()).await.unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    let Ok(mut stream) = connector.connect("localhost".try_into().unwrap(), stream).await else {
        return false;
    };
    _ = stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await;
    let mut answer = Vec::new();
    _ = bounded(stream.read_to_end(&mut answer)).await;
    answer.ends_with(br#"{"etcdserver":"3.5.24","etcdcluster":"3.5.0"}"#)
}
