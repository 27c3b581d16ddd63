//! Members that are started with the flags and the variables of etcd.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use mini_etcd::client::Client;
use mini_etcd::proto::*;
use quorate_harness::{Ports, Process};
use tempfile::TempDir;

use crate::kit::{PROGRAM, http, members, range, until};

/// A member with its directory and its ports: for peers, clients and metrics.
pub(crate) struct Server {
    pub(crate) name: String,
    pub(crate) directory: TempDir,
    pub(crate) peer_scheme: &'static str,
    ports: Ports,
    process: Option<Process>,
}

impl Server {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            directory: TempDir::new().unwrap(),
            peer_scheme: "http",
            ports: Ports::reserve(3).unwrap(),
            process: None,
        }
    }

    /// Returns the flags that place this member.
    pub(crate) fn flags(&self) -> String {
        format!(
            "--name={} --data-dir=data --initial-advertise-peer-urls={} \
             --listen-client-urls=http://{}",
            self.name,
            self.peer_url(),
            self.address()
        )
    }

    /// Starts the program in the directory of the member. `''` is an empty argument. The error is
    /// the output of the program.
    pub(crate) fn start(&mut self, flags: &str, variables: &[(&str, &str)]) -> Result<(), String> {
        self.kill();
        let mut command = Command::new(PROGRAM);
        command
            .arg("--child")
            .args(flags.split_whitespace().map(|word| word.trim_matches('\'')))
            .env_clear()
            .envs(variables.iter().copied())
            .current_dir(&self.directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(self.directory.path().join("log")).unwrap());

        let process = self.process.insert(Process::spawn(&mut command).unwrap());
        process.read_line().map(drop).map_err(|_| self.log())
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    pub(crate) fn peer_url(&self) -> String {
        format!("{}://{}", self.peer_scheme, self.ports.addresses()[0])
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.ports.addresses()[1]
    }

    pub(crate) async fn serving(&self) -> Client {
        let client = Client::new(self.address());
        until(async || members(&client).await.is_ok()).await;
        client
    }
}

pub(crate) fn initial_cluster(servers: &[&Server]) -> String {
    let entries: Vec<_> =
        servers.iter().map(|it| format!("{}={}", it.name, it.peer_url())).collect();
    format!("--initial-cluster={}", entries.join(","))
}

#[tokio::test]
async fn variables_start_a_member_that_keeps_its_data() {
    let mut server = Server::new("default");
    let [peer_url, metrics] = [server.peer_url(), server.ports.addresses()[2].to_string()];
    let variables = [
        ("ETCD_DATA_DIR", "lasting"),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer_url),
        ("ETCD_LISTEN_CLIENT_URLS", &format!("http://{}", server.address())),
        ("ETCD_LISTEN_METRICS_URLS", &format!("http://{metrics}")),
        ("ETCD_SNAPSHOT_COUNT", "10000"),
        ("ETCD_PORT", "tcp://etcd:2379"),
        ("ETCD_CERT_FILE", ""),
    ];
    server.start("--heartbeat-interval 100 --pre-vote", &variables).unwrap();
    server.serving().await.put("k", "v").await.unwrap();
    for remark in ["--snapshot-count has no", "--pre-vote has no", "ETCD_PORT is ignored"] {
        assert!(server.log().contains(remark), "{}", server.log());
    }

    server.start("", &variables).unwrap();
    assert_eq!(server.serving().await.range(range("k", "")).await.unwrap().count, 1);
    assert!(server.directory.path().join("lasting/SYSTEM").exists());

    // The port for metrics needs no certificate, so it must not serve the keys.
    let metrics = metrics.parse().unwrap();
    assert_eq!(http(metrics, "GET /readyz", "").await.0, 200);
    assert_eq!(http(metrics, "POST /v3/kv/range", r#"{"key":"aw=="}"#).await.0, 404);
}

#[tokio::test]
async fn each_flag_of_etcd_is_accepted_with_its_default() {
    let mut server = Server::new("n1");
    // Tests cannot share the default ports.
    let own = format!("{} --listen-peer-urls={}", server.flags(), server.peer_url());
    let mut defaults = Vec::from_iter(include_str!("vectors/defaults_of_etcd_3_5_16").lines());
    defaults.retain(|line| !own.contains(line.split_inclusive('=').next().unwrap()));

    let attached = defaults.join(" ");
    let separate = defaults.iter().map(|line| match line.split_once('=') {
        Some((flag, value)) => format!("{flag} '{value}'"),
        None => (*line).to_owned(),
    });
    for flags in [attached, Vec::from_iter(separate).join(" ")] {
        server.start(&format!("{own} {flags}"), &[]).unwrap();
        server.serving().await.put("k", "v").await.unwrap();
    }

    let variables = [("ETCD_QUOTA_BACKEND_BYTES", "0"), ("ETCD_AUTH_TOKEN", "simple")];
    server.start(&own, &variables).unwrap();
}

#[tokio::test]
async fn the_default_token_equals_no_token() {
    let [mut first, mut second] = ["n1", "n2"].map(Server::new);
    let all = initial_cluster(&[&first, &second]);
    let token = "--initial-cluster-token=etcd-cluster";
    first.start(&format!("{} {all}", first.flags()), &[]).unwrap();
    second.start(&format!("{} {all} {token}", second.flags()), &[]).unwrap();
    let client = first.serving().await;
    until(async || client.put("k", "v").await.is_ok()).await;
}

#[tokio::test]
async fn the_released_flags_ignore_the_variables_and_say_so() {
    let mut server = Server::new("n1");
    let flags = format!("--nodes 1 --listen {}", server.address());
    server.start(&flags, &[("ETCD_DATA_DIR", "d"), ("ETCD_AUTO_TLS", "true")]).unwrap();
    for remark in ["ETCD_DATA_DIR is ignored, because --nodes is set", "the data is temporary"] {
        assert!(server.log().contains(remark), "{}", server.log());
    }
}

#[test]
fn a_flag_that_cannot_keep_its_promise_is_refused_before_anything_is_written() {
    let mut server = Server::new("n1");
    let peer = server.peer_url();
    let other = "http://127.0.0.1:1";
    for (flags, reason) in [
        ("--client-crl-file=secret", "--client-crl-file: replace the CA"),
        ("--auth-token secret", "it has no users"),
        ("--peer-auto-tls", "--peer-auto-tls: pass"),
        ("--tls-min-version=TLS1.3", "TLS 1.2 and 1.3"),
        ("--force-new-cluster", "--recover"),
        ("--cors=https://secret", "--cors: authenticate"),
        ("--proxy=on", "--proxy: connect"),
        ("--peer-client-cert-file=secret", "both servers and clients"),
        ("--peer-cert-allowed-cn=a", "--peer-cert-file"),
        ("--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "cannot be used with"),
        ("--peer-cert-allowed-hostname=*", "pass DNS names"),
        ("--feature-gates=InitialCorruptCheck=true,Other=true", "may turn on only"),
        ("--client-cert-auth=true", "needs --trusted-ca-file"),
        ("--peer-client-cert-auth", "needs --peer-trusted-ca-file"),
        ("--cert-file=a --key-file=b", "needs an https URL"),
        ("--listen-peer-urls=https://127.0.0.1:1", "needs --peer-cert-file"),
        ("--peer-cert-file=a --peer-key-file=b --peer-trusted-ca-file=c", "must begin with https"),
        ("--tls-dir=a --tls-domain=b", "must begin with https"),
        ("--listen-metrics-urls=127.0.0.1:1", "pass a URL"),
        ("--listen-client-urls=https://127.0.0.1:0", "needs --cert-file"),
        ("--listen-client-urls=http://0.0.0.0:0", "--trust-network"),
        ("--listen-peer-urls=http://0.0.0.0:0", "--trust-network"),
        (&format!("--initial-cluster=n2={peer}"), "lacks n1"),
        (&format!("--initial-cluster=n1={other}"), "differs from the URL of n1"),
        (&format!("--initial-cluster=n1={peer},n2={peer}"), "one URL of its own"),
        ("--data=d", "cannot be used with"),
        ("--no-such-flag", "unexpected argument"),
    ] {
        let error = server.start(&format!("{} {flags}", server.flags()), &[]).unwrap_err();
        assert!(error.contains(reason) && !error.contains("secret"), "{flags}: {error}");
        assert!(!server.directory.path().join("data").exists(), "{flags}");
    }

    let error = server.start(&server.flags(), &[("ETCD_PEER_CRL_FILE", "a")]).unwrap_err();
    assert!(error.contains("--peer-crl-file"), "{error}");
}

#[tokio::test]
async fn members_join_and_are_replaced_as_kubeadm_does_it() {
    let mut first = Server::new("n1");
    first.start(&format!("{} --initial-cluster-token=a", first.flags()), &[]).unwrap();
    let client = first.serving().await;
    client.put("k", "v").await.unwrap();

    // The second round replaces the member at the same address.
    let mut second = Server::new("n2");
    let all = initial_cluster(&[&first, &second]);
    let joining = format!("{} {all} --initial-cluster-state=existing", second.flags());
    let id = add(&client, &mut second, &joining).await;
    client.call::<Empty>("MemberRemove", MemberId { id }).await.unwrap();
    second.kill();
    fs::remove_dir_all(second.directory.path().join("data")).unwrap();
    add(&client, &mut second, &joining).await;

    // The flags of the first member do not list the second one.
    first.start(&first.flags(), &[]).unwrap();
    second.start(&joining, &[]).unwrap();
    assert_eq!(members(&first.serving().await).await.unwrap().len(), 2);

    second.kill();
    first.kill();
    let wrong = point_at(&joining, &first.directory.path().join("data"));
    assert!(second.start(&wrong, &[]).unwrap_err().contains("has the data of n1"));
}

/// Adds `server` as a learner, starts it, and promotes it. Returns its id.
pub(crate) async fn add(client: &Client, server: &mut Server, flags: &str) -> u64 {
    let request = MemberAddRequest { peer_ur_ls: vec![server.peer_url()], is_learner: true };
    let added: MemberAddResponse = client.call("MemberAdd", request).await.unwrap();
    let Member { id, peer_ur_ls, .. } = added.member.unwrap();
    assert_eq!(peer_ur_ls, [server.peer_url()]);

    server.start(flags, &[]).unwrap();
    until(async || client.call::<Empty>("MemberPromote", MemberId { id }).await.is_ok()).await;
    assert_eq!(server.serving().await.range(range("k", "")).await.unwrap().count, 1);
    id
}

fn point_at(flags: &str, data: &Path) -> String {
    flags.replace("--data-dir=data", &format!("--data-dir={}", data.display()))
}

#[tokio::test]
async fn a_directory_that_has_begun_with_an_id_keeps_it() {
    let mut server = Server::new("n7");
    let own =
        format!("--id 7 --peers 7={} --listen {} --data data", server.peer_url(), server.address());
    server.start(&own, &[]).unwrap();
    server.serving().await.put("k", "v").await.unwrap();

    server.start(&server.flags(), &[]).unwrap();
    let found = server.serving().await.range(range("k", "")).await.unwrap();
    assert_eq!((found.count, found.header.unwrap().member_id), (1, 7));
    assert!(server.log().contains("keeps the id 7"));
}
