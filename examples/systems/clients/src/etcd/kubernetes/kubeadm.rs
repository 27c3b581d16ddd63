//! Starts three members with the certificates and the unchanged arguments that kubeadm writes. Then
//! backs up the data of an API server, and restores it.

use std::path::Path;
use std::process::Command;

use quorate_harness::{Nodes, free_port, wait};
use serde_json::json;

use super::control_plane::{self, ControlPlane, SETTLE_SECONDS};
use crate::etcd::cluster::{FOUNDERS, Setup};
use crate::process::{self, COMMAND_SECONDS};
use crate::report::{Report, ensure, ensure_contains};
use crate::{files, http};

struct Member {
    number: u64,
    peer_url: String,
    client_url: String,
    metrics_port: u16,
}

pub(in crate::etcd) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let bin = super::install(setup)?;
    let kubeadm = Kubeadm { bin: &bin, directory: setup.directory };
    let members = FOUNDERS.map(Member::new);

    let arguments = members.iter().map(|member| kubeadm.write_member(member, &members));
    let arguments = arguments.collect::<Result<Vec<_>, _>>()?;

    let mut processes = start(setup, &members, &arguments, &[])?;
    report.case("three members pass the probe of their manifests", Ok(()));

    control_plane::create_certificates(setup.directory)?;
    let urls = members.each_ref().map(|member| member.client_url.as_str()).join(",");
    let store = format!("--etcd-servers={urls} {STORE_FILES}");
    let mut plane = ControlPlane::start(&bin, setup.directory, &store)?;
    plane.run("create configmap before")?;

    let leader = wait::until(COMMAND_SECONDS, || find_leader(&members))?;
    processes.kill(&[leader])?;
    let result = wait::until(SETTLE_SECONDS, || plane.run("label configmap before after=kill"));
    report.case("the API server reads and writes after the leader is killed", result.map(drop));
    plane.wait_until_ready()?;

    let saved = back_up(setup, &members, &plane)?;
    processes.ensure_running()?;
    drop((plane, processes));
    for member in &members {
        files::create_empty(&setup.directory.join(format!("n{}/data", member.number)))?;
    }

    let mut processes = start(setup, &members, &arguments, &["--restore", "backup"])?;
    let plane = ControlPlane::start(&bin, setup.directory, &store)?;
    let restored = plane.run(LIST)?;
    let result = saved.lines().try_for_each(|name| ensure_contains(&restored, name));
    report.case("a backup under load restores all objects, including leased events", result);
    processes.ensure_running()
}

/// Starts each member with its `arguments` and the `further` ones, and waits for its probe.
fn start(
    setup: Setup<'_>,
    members: &[Member],
    arguments: &[Vec<String>],
    further: &[&str],
) -> Result<Nodes, String> {
    let mut processes = Nodes::new(setup.directory);
    for (member, arguments) in members.iter().zip(arguments) {
        let mut command = process::isolated(setup.mini_etcd, setup.directory);
        processes.start(member.number, command.args(arguments).args(further))?;
    }

    for member in members {
        wait::until(COMMAND_SECONDS, || {
            processes.ensure_running()?;
            ensure_contains(&http::text(member.metrics_port, "GET /readyz")?, "200 OK")
        })?;
    }
    Ok(processes)
}

/// Writes the file `backup` while objects are created. Returns the names of the earlier objects.
fn back_up(
    setup: Setup<'_>,
    members: &[Member],
    plane: &ControlPlane<'_>,
) -> Result<String, String> {
    // The API server stores events with a lease.
    let event = json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": { "name": "leased" },
        "involvedObject": { "namespace": "default" },
    });
    plane.submit("create", &event)?;
    let saved = plane.run(LIST)?;
    ensure_contains(&saved, "event/leased")?;

    let addresses = members.iter().map(|it| it.peer_url.trim_start_matches("https://"));
    let settings = format!("addresses = {:?}\n{TOOL_TLS}", Vec::from_iter(addresses));
    files::write(&setup.directory.join("client.toml"), &settings)?;

    let load = (0..8).map(|number| plane.spawn(&format!("create configmap during-{number}")));
    let load = load.collect::<Result<Vec<_>, _>>()?;
    let mut command = process::isolated(setup.tool, setup.directory);
    process::run("quorate", command.args(["backup", "backup"]))?;
    for creation in load {
        creation.finish(COMMAND_SECONDS)?.success()?;
    }
    Ok(saved)
}

fn find_leader(members: &[Member]) -> Result<u64, String> {
    for member in members {
        if http::text(member.metrics_port, "GET /metrics")?.contains("\netcd_server_is_leader 1") {
            return Ok(member.number);
        }
    }
    Err("no member is the leader".to_owned())
}

impl Member {
    fn new(number: u64) -> Self {
        let url = || format!("https://127.0.0.1:{}", free_port());
        Self { number, peer_url: url(), client_url: url(), metrics_port: free_port() }
    }
}

struct Kubeadm<'a> {
    bin: &'a Path,
    directory: &'a Path,
}

impl Kubeadm<'_> {
    /// Writes the certificates and the manifest of `member`, and returns the arguments in it.
    fn write_member(&self, member: &Member, all: &[Member]) -> Result<Vec<String>, String> {
        let home = self.directory.join(format!("n{}", member.number));
        files::create_empty(&home.join("pki/etcd"))?;
        files::write(&home.join("kubeadm.yaml"), &configuration(member, all, &home))?;

        // The first member gets a new authority, and the others get copies of it.
        if member.number != FOUNDERS[0] {
            for file in ["pki/etcd/ca.crt", "pki/etcd/ca.key"] {
                let text = files::read(&self.directory.join("n1").join(file))?;
                files::write(&home.join(file), &text)?;
            }
        }
        for name in ["etcd-ca", "etcd-server", "etcd-peer", "apiserver-etcd-client"] {
            process::run("kubeadm", &mut self.phase(&home, &["certs", name]))?;
        }

        // A dry run writes the manifest here, and not into the directory of a real kubelet.
        let mut command = self.phase(&home, &["etcd", "local", "--dry-run"]);
        command.env("KUBEADM_INIT_DRYRUN_DIR", &home);
        process::run("kubeadm", &mut command)?;

        let manifest = files::read(&home.join("etcd.yaml"))?;
        let items = manifest.lines().filter_map(|line| line.trim().strip_prefix("- "));
        let arguments: Vec<_> = items.filter(|it| it.starts_with("--")).map(String::from).collect();
        let has_peer_tls = arguments.iter().any(|it| it == "--peer-client-cert-auth=true");
        ensure(has_peer_tls, "the manifest lacks the flags for TLS between members")?;
        Ok(arguments)
    }

    fn phase(&self, home: &Path, words: &[&str]) -> Command {
        let mut command = process::isolated(self.bin.join("kubeadm"), home);
        command.args(["init", "phase"]).args(words).arg("--config=kubeadm.yaml");
        command
    }
}

/// Gives each member ports of its own. kubeadm refuses a loopback address for the machine, so the
/// machine gets one that is reserved for documentation. It appears only in the certificates.
fn configuration(member: &Member, all: &[Member], home: &Path) -> String {
    let peers: Vec<_> = all.iter().map(|it| format!("n{}={}", it.number, it.peer_url)).collect();
    let urls = [
        ("initial-cluster", &peers.join(",")),
        ("initial-advertise-peer-urls", &member.peer_url),
        ("listen-peer-urls", &member.peer_url),
        ("advertise-client-urls", &member.client_url),
        ("listen-client-urls", &member.client_url),
        ("listen-metrics-urls", &format!("http://127.0.0.1:{}", member.metrics_port)),
    ];
    let urls = urls.map(|(name, value)| json!({ "name": name, "value": value }));

    let no_runtime = format!("unix://{}/none.sock", home.display());
    let node = json!({
        "apiVersion": API_VERSION,
        "kind": "InitConfiguration",
        "localAPIEndpoint": { "advertiseAddress": "192.0.2.1" },
        "nodeRegistration": { "name": format!("n{}", member.number), "criSocket": no_runtime },
    });
    let cluster = json!({
        "apiVersion": API_VERSION,
        "kind": "ClusterConfiguration",
        "kubernetesVersion": "v1.34.3",
        "certificatesDir": home.join("pki"),
        "etcd": { "local": { "dataDir": home.join("data"), "extraArgs": urls } },
    });
    format!("{node}\n---\n{cluster}\n")
}

const LIST: &str = "get configmaps,events,namespaces -o name";

/// The members accept every certificate of their CA as an administrator.
const TOOL_TLS: &str = r#"
[tls]
domain = "mini-etcd.internal"
authorities = "n1/pki/etcd/ca.crt"
certificate = "n1/pki/apiserver-etcd-client.crt"
key = "n1/pki/apiserver-etcd-client.key"
identities = { "*" = "all" }
"#;

const API_VERSION: &str = "kubeadm.k8s.io/v1beta4";

const STORE_FILES: &str = "--etcd-cafile=n1/pki/etcd/ca.crt \
                           --etcd-certfile=n1/pki/apiserver-etcd-client.crt \
                           --etcd-keyfile=n1/pki/apiserver-etcd-client.key";
