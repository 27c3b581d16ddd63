//! One node of a system, and the host on which it runs.

use std::fs::File;
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::Path;

use quorate::host::PartConfig;
use quorate::{Config, Host, HostConfig};
use quorate_transport::Tokio;
use tokio::net::TcpListener;

use crate::{Failure, System, resolve, with_causes};

/// The settings and the client port of one node.
#[derive(Debug)]
pub struct Site {
    /// Its id, directory, peers and certificates, as a `Node` without a host would have them.
    pub config: Config,
    /// Its open port for clients.
    pub listener: TcpListener,
    pub(crate) system: System,
    /// The address of `--http`.
    pub(crate) http: Option<SocketAddr>,
}

impl Site {
    /// Starts the host of a system whose main part has the directory of the node.
    ///
    /// # Errors
    ///
    /// If a port is in use, or the certificates are unusable.
    pub async fn start_host(&self) -> Result<Host, Failure> {
        start_host(self.host_config(&self.config)).await
    }

    /// Returns the settings of a host whose main part has the directory, the peers and the initial
    /// members of `main`. That is `config`, or a copy for a part with its own subdirectory.
    #[must_use]
    pub fn host_config(&self, main: &Config) -> HostConfig {
        let System { name, main_part, .. } = self.system;
        let mut host = HostConfig::new(main.node, self.config.data.join(HOST), main.peers.clone());
        host.cluster = name.to_owned();
        host.listen.clone_from(&main.listen);
        host.tls.clone_from(&main.tls);
        host.trusts_network = main.trusts_network;
        host.http_address = self.http.map(|address| address.to_string());

        let mut part = PartConfig::default();
        part.data = Some(main.data.clone());
        host.bootstrap = !main.founders.is_empty();
        if host.bootstrap {
            part.members = Some(main.founders.clone());
        }
        host.main_part = Some(main_part.to_owned());
        host.parts.insert(main_part.to_owned(), part);
        host
    }

    /// `--restore`: stages a file of `quorate backup`, which the start of the host imports.
    ///
    /// # Errors
    ///
    /// If the directory has data, or cannot be written.
    pub fn restore(&self, file: &Path) -> Result<(), Failure> {
        self.check_empty()?;
        let backup = BufReader::new(File::open(file)?);
        let restored = Host::builder(self.host_config(&self.config)).restore(backup, &[]);
        restored.map(drop).map_err(|error| cannot_restore(file, &error))
    }

    /// Checks that `--restore` would overwrite nothing.
    ///
    /// # Errors
    ///
    /// If a node has run in the directory.
    pub fn check_empty(&self) -> Result<(), Failure> {
        let data = &self.config.data;
        if data.join("NODE").exists() {
            let remedy = "leave out --restore, or empty the directory to restore it";
            return Err(format!("{} has data already: {remedy}", data.display()).into());
        }
        Ok(())
    }

    /// Returns whether peers and administrators must show a certificate.
    #[must_use]
    pub fn requires_tls(&self) -> bool {
        self.config.tls.as_ref().is_some_and(|tls| tls.stage == quorate::TlsStage::Require)
    }

    /// Returns the address for clients. For `0.0.0.0`, it has the name or IP address in `--peers`.
    ///
    /// # Errors
    ///
    /// If the address of the listener cannot be read.
    pub fn reachable_address(&self) -> Result<String, Failure> {
        let listen = self.listener.local_addr()?;
        Ok(match self.config.peers[&self.config.node].rsplit_once(':') {
            Some((host, _)) if listen.ip().is_unspecified() => format!("{host}:{}", listen.port()),
            _ => listen.to_string(),
        })
    }

    /// Returns the address at which the node listens for its peers.
    ///
    /// # Errors
    ///
    /// If its name cannot be resolved.
    pub fn peer_address(&self) -> Result<SocketAddr, Failure> {
        resolve(&self.config.peers[&self.config.node])
    }
}

/// Starts a host on the present runtime, so that a request and its messages share a thread.
///
/// # Errors
///
/// If a port is in use, or the certificates are unusable.
pub async fn start_host(config: HostConfig) -> Result<Host, Failure> {
    Ok(Host::builder(config).runtime(Tokio).start().await?)
}

/// Reads all of the file of `--restore`. Call it before a directory is touched.
///
/// # Errors
///
/// If the file is cut or corrupt, or is no backup of `system`.
pub fn check_backup(file: &Path, system: System) -> Result<(), Failure> {
    let opened = File::open(file).map_err(|error| cannot_restore(file, &error))?;
    let info = quorate::host::verify_backup(BufReader::new(opened))
        .map_err(|error| cannot_restore(file, &error))?;

    let has_only_main_part = info.parts.len() == 1 && info.parts.contains_key(system.main_part);
    if !has_only_main_part {
        let file = file.display();
        return Err(format!("cannot restore {file}: it is no backup of {}", system.name).into());
    }
    Ok(())
}

/// Returns the error of `--restore` that has `cause`.
#[must_use]
pub fn cannot_restore(file: &Path, cause: &dyn std::error::Error) -> Failure {
    format!("cannot restore {}: {}", file.display(), with_causes(cause)).into()
}

/// The directory of the host, inside that of its node.
pub(crate) const HOST: &str = "_host";
