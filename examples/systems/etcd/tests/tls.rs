//! TLS for clients and between members.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use mini_etcd::proto::{Empty, MemberAddRequest, MemberId, MoveLeaderRequest};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

use crate::flags::{Server, add, initial_cluster};
use crate::kit::{bounded, http, range, until};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self) -> (rcgen::Certificate, KeyPair) {
        self.issue_for("db localhost 127.0.0.1")
    }

    /// `names` has the common name, and then the subject alternative names.
    fn issue_for(&self, names: &str) -> (rcgen::Certificate, KeyPair) {
        let (common_name, hosts) = names.split_once(' ').unwrap();
        let key = KeyPair::generate().unwrap();
        let hosts = Vec::from_iter(hosts.split(' ').map(str::to_owned));
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        (params.signed_by(&key, &self.0).unwrap(), key)
    }

    /// Gives `server` a certificate and its key, and makes it trust `trusted`.
    fn equip(&self, server: &Server, trusted: &Self) {
        trusted.install(server, &self.issue());
    }

    /// Gives `server` a certificate of any authority, and makes it trust this one.
    fn install(&self, server: &Server, (certificate, key): &(rcgen::Certificate, KeyPair)) {
        let files =
            [("cert", certificate.pem()), ("key", key.serialize_pem()), ("ca", self.0.pem())];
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
    first.start(&format!("{} {PEER_FILES}", first.flags()), &[]).unwrap();
    let client = first.serving().await;
    client.put("k", "v").await.unwrap();

    let all = initial_cluster(&[&first, &second]);
    let joining = format!("{} {PEER_FILES} {all} --initial-cluster-state=existing", second.flags());
    add(&client, &mut second, &joining).await;

    // Without the second member, the first one has no majority.
    foreign.equip(&second, &trusted);
    second.start(&joining, &[]).unwrap();
    until(async || first.log().contains("certificate")).await;
    assert_eq!(http(first.address(), "GET /health", "").await.0, 503);

    // The member calls with its own directory, but with the certificate of another host.
    trusted.install(&second, &trusted.issue_for("db 127.0.0.2"));
    second.start(&joining, &[]).unwrap();
    until(async || first.log().contains(NO_HOST)).await;
    assert_eq!(http(first.address(), "GET /health", "").await.0, 503);
}

#[tokio::test]
async fn a_peer_needs_the_host_of_its_url_and_an_allowed_name() {
    let authority = Authority::new("peers");

    // The flag of the first member, wrong and right names of the second one, and the refusal.
    for (flag, wrong, right, reason) in [
        ("", "n2 127.0.0.2 localhost", "n2 127.0.0.1", NO_HOST),
        ("--peer-cert-allowed-cn=n2", "n2 127.0.0.2", "n2 127.0.0.1", NO_HOST),
        ("--peer-cert-allowed-cn=n3,n2", "n22 n2 127.0.0.1", "n2 127.0.0.1", NO_NAME),
        (
            "--peer-cert-allowed-hostname=a.db.test,b.db.test",
            "b.db.test c.db.test 127.0.0.1",
            "n2 *.db.test 127.0.0.1",
            NO_NAME,
        ),
        (
            "--peer-cert-allowed-hostname=*.db.test",
            "n2 a.db.test 127.0.0.1",
            "n2 *.db.test 127.0.0.1",
            NO_NAME,
        ),
    ] {
        let [mut first, mut second] = ["n1", "n2"].map(Server::new);
        first.peer_scheme = "https";
        second.peer_scheme = "https";
        let all = format!("{} {PEER_FILES}", initial_cluster(&[&first, &second]));
        authority.equip(&first, &authority);
        first.start(&format!("{} {all} {flag}", first.flags()), &[]).unwrap();

        authority.install(&second, &authority.issue_for(wrong));
        second.start(&format!("{} {all}", second.flags()), &[]).unwrap();
        until(async || first.log().contains(reason)).await;
        assert_eq!(http(first.address(), "GET /health", "").await.0, 503, "{flag}");

        authority.install(&second, &authority.issue_for(right));
        second.start(&format!("{} {all}", second.flags()), &[]).unwrap();
        let client = first.serving().await;
        until(async || client.put("k", "v").await.is_ok()).await;
    }
}

#[tokio::test]
async fn a_member_follows_a_leader_that_has_joined_while_it_was_down() {
    let authority = Authority::new("peers");
    let [(first, _), (mut absent, flags), (newest, _)] = with_missed_addition(&authority).await;
    let client = first.serving().await;
    let target_id =
        newest.serving().await.range(range("k", "")).await.unwrap().header.unwrap().member_id;
    until(async || client.call::<Empty>("MemberPromote", MemberId { id: target_id }).await.is_ok())
        .await;
    client.call::<Empty>("MoveLeader", MoveLeaderRequest { target_id }).await.unwrap();

    absent.start(&flags, &[]).unwrap();
    let client = absent.serving().await;
    until(async || client.put("k", "v").await.is_ok()).await;
}

#[tokio::test]
async fn an_unknown_caller_is_checked_once_its_url_is_known() {
    let authority = Authority::new("peers");
    let [(mut first, first_flags), (mut absent, absent_flags), (mut newest, newest_flags)] =
        with_missed_addition(&authority).await;
    first.kill();
    absent.start(&absent_flags, &[]).unwrap();
    authority.install(&newest, &authority.issue_for("db 127.0.0.2"));
    newest.start(&newest_flags, &[]).unwrap();

    // A slow machine may not connect in this time. The first handshake then refuses the caller.
    sleep(Duration::from_secs(2)).await;
    first.start(&first_flags, &[]).unwrap();
    until(async || absent.log().contains(NO_HOST)).await;
}

/// Returns a voter and two learners, each with its flags. The first learner is down, and has missed
/// the addition of the second one.
async fn with_missed_addition(authority: &Authority) -> [(Server, String); 3] {
    let mut servers = ["n1", "n2", "n3"].map(Server::new);
    for server in &mut servers {
        server.peer_scheme = "https";
        authority.equip(server, authority);
    }
    let [mut first, mut absent, mut newest] = servers;
    let first_flags = format!("{} {PEER_FILES}", first.flags());
    first.start(&first_flags, &[]).unwrap();
    let client = first.serving().await;

    let join = async |server: &mut Server, cluster: String| {
        let request = MemberAddRequest { peer_ur_ls: vec![server.peer_url()], is_learner: true };
        client.call::<Empty>("MemberAdd", request).await.unwrap();
        let flags =
            format!("{} {PEER_FILES} {cluster} --initial-cluster-state=existing", server.flags());
        server.start(&flags, &[]).unwrap();
        let own = server.serving().await;
        until(async || own.put("k", "v").await.is_ok()).await;
        flags
    };
    let two = initial_cluster(&[&first, &absent]);
    let absent_flags = join(&mut absent, two).await;
    absent.kill();
    let all = initial_cluster(&[&first, &absent, &newest]);
    let newest_flags = join(&mut newest, all).await;
    [(first, first_flags), (absent, absent_flags), (newest, newest_flags)]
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

const PEER_FILES: &str = "--peer-cert-file=cert --peer-key-file=key --peer-trusted-ca-file=ca";

const NO_HOST: &str = "the certificate is not valid for 127.0.0.1";
const NO_NAME: &str = "none of the names that are allowed";
