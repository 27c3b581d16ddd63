//! Runs Kubernetes on the store, with client certificates, while members are killed.

mod control_plane;
pub(super) mod kubeadm;

use std::path::PathBuf;

use quorate_harness::wait;
use serde_json::{Value, json};

use self::control_plane::{ControlPlane, SETTLE_SECONDS};
use super::cluster::{Cluster, FOUNDERS, Setup};
use crate::http;
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let bin = install(setup)?;
    control_plane::create_certificates(setup.directory)?;
    let mut cluster = Cluster::new(setup, "store")?;
    cluster.has_tls = true;
    cluster.start(&FOUNDERS)?;
    report.case("a client without a certificate is refused", check_anonymous(setup, &cluster));

    let store = format!("--etcd-servers={} {STORE_FILES}", cluster.endpoints(&FOUNDERS));
    let mut plane = ControlPlane::start(&bin, setup.directory, &store)?;
    report.case("a stale update of a ConfigMap of nearly 1 MiB conflicts", check_conflict(&plane));
    report.case("all pages of a list show one revision", check_pages(&plane));

    plane.run("create namespace shop")?;
    wait::until(SETTLE_SECONDS, || plane.run("get serviceaccount default -n shop"))?;
    let mut watch = PodWatch::start(&plane)?;
    let leader = cluster.leader()?;
    plane.run(&format!("create deployment web -n shop --image=none --replicas={POD_COUNT}"))?;
    watch.process.wait_for("ADDED")?;
    cluster.processes.kill(&[leader])?;
    let pods = wait::until(SETTLE_SECONDS, || all_pods(&plane))?;
    cluster.start(&[leader])?;
    report.case("a Deployment gets its 30 pods while the leader is killed", Ok(()));

    cluster.crash(&FOUNDERS)?;
    plane.wait_until_ready()?;
    let result = wait::until(SETTLE_SECONDS, || ensure_equal(&all_pods(&plane)?, &pods));
    report.case("the pods remain after all members are killed", result);

    let result = delete_namespace(&plane, &mut cluster, &mut watch);
    report.case("the namespace is deleted while the leader is killed", result);
    let result = wait::until(COMMAND_SECONDS, || watch.check(&pods));
    report.case("a watch has the creation and the deletion of each pod once", result);
    plane.wait_until_ready()?;
    cluster.processes.ensure_running()
}

/// Installs Kubernetes, and returns the directory with its programs.
fn install(setup: Setup<'_>) -> Result<PathBuf, String> {
    setup.installer.conda("kubernetes", &["kubernetes-server=1.34.3", "kubernetes-client=1.34.3"])
}

fn check_anonymous(setup: Setup<'_>, cluster: &Cluster<'_>) -> Result<(), String> {
    let mut command = process::isolated(setup.original.join("etcdctl"), setup.directory);
    command.args(["--endpoints", &cluster.endpoints(&[1]), "--cacert=ca.crt"]);
    command.args(["get", "health", "--command-timeout=2s"]);
    ensure(process::run("etcdctl", &mut command).is_err(), "the read succeeds")?;
    process::run("etcdctl", command.args(["--cert=client.crt", "--key=client.key"])).map(drop)
}

fn check_conflict(plane: &ControlPlane<'_>) -> Result<(), String> {
    let data = |letter: &str| json!({ "text": letter.repeat(CONFIG_MAP_BYTES) });
    let metadata = json!({ "name": "large" });
    let new =
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data("a") });
    let mut object = plane.submit("create", &new)?;
    object["data"] = data("b");
    plane.submit("replace", &object)?;
    object["data"] = data("c");
    let refusal = plane.submit("replace", &object).err();
    ensure_contains(&refusal.ok_or("the stale update succeeds")?, "(Conflict)")?;

    // The API server finds that conflict by itself. Concurrent patches conflict in the store,
    // whose transaction then returns the whole object.
    let labels = (0..6).map(|label| plane.spawn(&format!("label configmap large l{label}=x")));
    for process in labels.collect::<Result<Vec<_>, _>>()? {
        process.finish(COMMAND_SECONDS)?.success()?;
    }
    let stored = plane.json("get configmap large -o json")?;
    ensure_equal(stored["metadata"]["labels"].as_object().map(|labels| labels.len()), Some(6))?;
    ensure(stored["data"] == data("b"), "the ConfigMap has other data")
}

fn check_pages(plane: &ControlPlane<'_>) -> Result<(), String> {
    let expected: Vec<_> = (0..10).map(|number| format!("secret-{number}")).collect();
    for name in &expected {
        plane.run(&format!("create secret generic {name}"))?;
    }
    let list = "get --raw /api/v1/namespaces/default/secrets?limit=3";
    let mut page = plane.json(list)?;
    plane.run("delete secret secret-7")?;
    plane.run("create secret generic secret-later")?;
    let mut found = names(http::elements(&page["items"]));
    for remaining in [7, 4, 1] {
        ensure_equal(page["metadata"]["remainingItemCount"].as_u64(), Some(remaining))?;
        let token = page["metadata"]["continue"].as_str().ok_or("the list ends early")?;
        page = plane.json(&format!("{list}&continue={token}"))?;
        found.extend(names(http::elements(&page["items"])));
    }
    ensure(page["metadata"]["continue"].is_null(), "the list does not end")?;
    ensure_equal(found, expected)
}

/// Returns the names of the pods, if the Deployment is complete.
fn all_pods(plane: &ControlPlane<'_>) -> Result<Vec<String>, String> {
    let list = plane.json("get pods -n shop --chunk-size=7 -o json")?;
    let pods = names(http::elements(&list["items"]));
    ensure(pods.len() == POD_COUNT, &format!("the Deployment has {} pods", pods.len()))?;
    Ok(pods)
}

fn delete_namespace(
    plane: &ControlPlane<'_>,
    cluster: &mut Cluster<'_>,
    watch: &mut PodWatch,
) -> Result<(), String> {
    let leader = cluster.leader()?;
    plane.run("delete namespace shop --wait=false")?;
    wait::until(SETTLE_SECONDS, || {
        ensure(!watch.pods("DELETED")?.is_empty(), "no pod is deleted")
    })?;
    cluster.crash(&[leader])?;
    wait::until(SETTLE_SECONDS, || {
        ensure_equal(plane.run("get namespace shop --ignore-not-found")?.as_str(), "")
    })?;
    ensure_equal(cluster.run(&[leader], "get /registry/pods/ --prefix --keys-only")?.as_str(), "")
}

/// One watch of the pods, which must stay open during all faults.
struct PodWatch {
    process: Process,
}

impl PodWatch {
    fn start(plane: &ControlPlane<'_>) -> Result<Self, String> {
        let line = "get --raw /api/v1/namespaces/shop/pods";
        let list = plane.json(line)?;
        let version =
            list["metadata"]["resourceVersion"].as_str().ok_or("a list has no version")?;
        Ok(Self { process: plane.spawn(&format!("{line}?watch=1&resourceVersion={version}"))? })
    }

    fn check(&mut self, pods: &[String]) -> Result<(), String> {
        let mut added = self.pods("ADDED")?;
        ensure_equal(&self.pods("DELETED")?, &added)?;
        // After a creation with an unknown outcome, the controller may make a surplus pod.
        added.retain(|name| pods.contains(name));
        ensure_equal(added.as_slice(), pods)
    }

    /// Returns the names in the events of one kind.
    fn pods(&mut self, kind: &str) -> Result<Vec<String>, String> {
        self.process.ensure_running()?;
        let events = http::complete_messages(self.process.stdout()?.as_bytes());
        Ok(names(events.iter().filter(|event| event["type"] == kind).map(|event| &event["object"])))
    }
}

/// Returns the sorted names of objects.
fn names<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
    let names = objects.into_iter().filter_map(|object| object["metadata"]["name"].as_str());
    let mut names: Vec<_> = names.map(str::to_owned).collect();
    names.sort();
    names
}

const STORE_FILES: &str =
    "--etcd-cafile=ca.crt --etcd-certfile=client.crt --etcd-keyfile=client.key";

const POD_COUNT: usize = 30;

/// Just below the limit of Kubernetes. With its metadata, the stored object exceeds 1 MiB.
const CONFIG_MAP_BYTES: usize = (1 << 20) - 16;
