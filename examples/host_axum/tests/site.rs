//! Three processes of the shop, and perhaps nginx, with their files in one directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_harness::{Ports, Process, Signal, wait};
use tempfile::TempDir;

pub(crate) const NODES: [usize; 3] = [1, 2, 3];

/// The processes are killed when this value is dropped.
pub(crate) struct Site {
    shops: BTreeMap<usize, Process>,
    proxy: Option<Process>,
    ports: Ports,
    root: TempDir,
}

impl Site {
    /// Writes the settings and the certificates, and starts the proxy.
    pub(crate) fn new(nginx: Option<&Path>) -> Self {
        let root = tempfile::tempdir().unwrap();
        let ports = Ports::for_test(EXAMPLE_PORTS.len());
        let mut site = Self { shops: BTreeMap::new(), proxy: None, ports, root };

        site.quorate("certs --domain shop.example --nodes 1,2,3 --out certs").unwrap();
        site.write("client.toml", include_str!("../client.toml"));
        for id in NODES {
            let settings = include_str!("../node.toml").replace("n1", &format!("n{id}"));
            site.write(&format!("n{id}.toml"), &settings);
        }

        if let Some(nginx) = nginx {
            site.write("nginx.conf", include_str!("../nginx.conf"));
            let mut command = site.command(nginx, "-c nginx.conf -e stderr -p");
            site.proxy = Some(Process::spawn(command.arg(site.root.path())).unwrap());
        }
        site
    }

    /// Starts all hosts, and founds their cluster.
    pub(crate) fn found(&mut self) {
        for id in NODES {
            self.start(id);
        }
        wait::until(60, || self.quorate("init")).unwrap();
    }

    pub(crate) fn start(&mut self, id: usize) {
        let arguments = format!("n{id}.toml {}", self.own_address(id));
        let mut command = self.command(Path::new(SHOP), &arguments);
        self.shops.insert(id, Process::spawn(&mut command).unwrap());
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.shops.remove(&id).unwrap().kill().unwrap();
    }

    /// Sends SIGTERM to one process after the other, and checks that each ends with success.
    pub(crate) fn terminate_all(&mut self) {
        for (id, shop) in &mut self.shops {
            shop.signal(Signal::Terminate).unwrap();
            let status = shop.wait_within(60).unwrap();
            assert!(status.success(), "n{id}: {status}");
        }
    }

    /// Returns the address for peers and clients, which is that of the proxy if there is one.
    pub(crate) fn address(&self, id: usize) -> SocketAddr {
        self.ports.addresses()[id - 1]
    }

    /// Returns the address at which the process listens.
    pub(crate) fn own_address(&self, id: usize) -> SocketAddr {
        if self.proxy.is_some() { self.ports.addresses()[id + 2] } else { self.address(id) }
    }

    pub(crate) fn process(&self, id: usize) -> &Process {
        &self.shops[&id]
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns the output of `quorate`, which `cargo test --workspace` builds beside the shop.
    pub(crate) fn quorate(&self, arguments: &str) -> Result<String, String> {
        let program = Path::new(SHOP).with_file_name("quorate");
        assert!(program.exists(), "build it first: cargo build -p quorate-cli");

        let ended = self.command(&program, arguments).stderr(Stdio::piped()).output().unwrap();
        let text = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
        if ended.status.success() { Ok(text) } else { Err(text) }
    }

    /// Writes a file of the example, with the reserved ports.
    fn write(&self, name: &str, text: &str) {
        let mut text = text.to_owned();
        for (port, address) in EXAMPLE_PORTS.iter().zip(self.ports.addresses()) {
            text = text.replace(&format!("127.0.0.1:{port}"), &address.to_string());
        }
        fs::write(self.path(name), text).unwrap();
    }

    fn command(&self, program: &Path, arguments: &str) -> Command {
        let log = File::options().create(true).append(true).open(self.path("log"));
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(self.root.path());
        command.stdin(Stdio::null()).stderr(log.unwrap());
        command
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        #[expect(clippy::print_stderr, reason = "the log explains the failure")]
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.path("log")).unwrap_or_default());
        }
    }
}

const EXAMPLE_PORTS: [u16; 6] = [8081, 8082, 8083, 9091, 9092, 9093];

const SHOP: &str = env!("CARGO_BIN_EXE_host_axum");
