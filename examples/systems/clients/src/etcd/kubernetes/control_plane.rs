//! Runs an API server and the controllers of Kubernetes, without nodes.

use std::path::Path;

use quorate_harness::{free_port, wait};
use serde_json::{Value, json};

use crate::process::{self, COMMAND_SECONDS, Process};
use crate::{files, install};

/// The processes of Kubernetes. Dropping kills them.
pub(super) struct ControlPlane<'a> {
    bin: &'a Path,
    directory: &'a Path,
    processes: Vec<Process>,
}

impl<'a> ControlPlane<'a> {
    /// Starts the programs of `bin`. `directory` has the files of `create_certificates`, and
    /// `store` the flags by which the API server reaches etcd.
    pub(super) fn start(bin: &'a Path, directory: &'a Path, store: &str) -> Result<Self, String> {
        let port = free_port();
        let server = format!("https://127.0.0.1:{port}");
        let cluster = json!({ "server": server, "certificate-authority": "ca.crt" });
        let user = json!({ "client-certificate": "client.crt", "client-key": "client.key" });
        let configuration = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": "test", "cluster": cluster }],
            "users": [{ "name": "test", "user": user }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
            "current-context": "test",
        });
        files::write(&directory.join("kubeconfig"), &configuration.to_string())?;

        let mut plane = Self { bin, directory, processes: Vec::new() };
        let flags = format!(
            "{API_SERVER_FLAGS} --secure-port={port} {store} --service-account-issuer={server}"
        );
        plane.processes.push(plane.launch("kube-apiserver", &flags)?);
        plane.wait_until_ready()?;
        plane.processes.push(plane.launch("kube-controller-manager", CONTROLLER_FLAGS)?);
        Ok(plane)
    }

    pub(super) fn wait_until_ready(&mut self) -> Result<(), String> {
        wait::until(SETTLE_SECONDS, || {
            self.processes.iter_mut().try_for_each(Process::ensure_running)?;
            self.run("get --raw /readyz").map(drop)
        })
    }

    /// Starts `kubectl` with the words of `line`.
    pub(super) fn spawn(&self, line: &str) -> Result<Process, String> {
        self.launch("kubectl", &format!("--kubeconfig=kubeconfig {line}"))
    }

    /// Returns the output of a `kubectl` that must succeed.
    pub(super) fn run(&self, line: &str) -> Result<String, String> {
        let output = self.spawn(line)?.finish(COMMAND_SECONDS)?;
        output.success().map_err(|why| format!("kubectl {line}: {why}"))
    }

    pub(super) fn json(&self, line: &str) -> Result<Value, String> {
        serde_json::from_str(&self.run(line)?).map_err(|error| format!("kubectl {line}: {error}"))
    }

    /// Creates or replaces `object`, and returns the stored one.
    pub(super) fn submit(&self, verb: &str, object: &Value) -> Result<Value, String> {
        files::write(&self.directory.join("object.json"), &object.to_string())?;
        self.json(&format!("{verb} --validate=false -f object.json -o json"))
    }

    fn launch(&self, program: &str, line: &str) -> Result<Process, String> {
        let mut command = process::isolated(self.bin.join(program), self.directory);
        Process::start(program, command.args(line.split_whitespace()))
    }
}

/// Writes `ca`, `server` and `client`, each as `.crt` and `.key`.
pub(super) fn create_certificates(directory: &Path) -> Result<(), String> {
    install::require("openssl", "version", "openssl")?;
    let leaf = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
                -addext subjectAltName=IP:127.0.0.1 -addext extendedKeyUsage=serverAuth,clientAuth";
    for (name, flags) in [("ca", ""), ("server", leaf), ("client", leaf)] {
        let line = format!(
            "req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN={name} \
             -keyout {name}.key -out {name}.crt {flags}"
        );
        let mut command = process::isolated("openssl", directory);
        process::run("openssl", command.args(line.split_whitespace()))?;
    }
    Ok(())
}

/// The time limit for a start or for the work of controllers, which back off after errors.
pub(super) const SETTLE_SECONDS: u64 = 120;

/// Secrets bypass the watch cache, so that the store itself serves their lists and watches.
const API_SERVER_FLAGS: &str = "\
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \
    --tls-cert-file=server.crt --tls-private-key-file=server.key --client-ca-file=ca.crt \
    --service-account-key-file=server.key --service-account-signing-key-file=server.key \
    --service-cluster-ip-range=10.0.0.0/24 --anonymous-auth=false --watch-cache-sizes=secrets#0";

/// The low request rate spreads the creation of pods over the outage of a member.
const CONTROLLER_FLAGS: &str = "\
    --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false \
    --controllers=deployment,replicaset,namespace,serviceaccount,garbagecollector \
    --kube-api-qps=10 --kube-api-burst=5";
