//! One node of a system, and the host on which it runs.

use std::fs::File;
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::host::{Founding, PartConfig};
use quorate::{Config, Host};
use quorate_transport::Tokio;
use quorate_wal::data_dir::DataDir;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::{Failure, System, resolve, with_causes};

/// The settings and the client port of one node.
#[derive(Debug)]
pub struct Site {
    /// The settings of its host.
    pub config: Config,
    /// Its directory, which contains that of the host.
    pub data: PathBuf,
    /// Its open port for clients.
    pub listener: TcpListener,
    pub(crate) system: System,
}

impl Site {
    /// Returns the settings of the part with Raft.
    pub fn main_part(&mut self) -> &mut PartConfig {
        self.config.parts.entry(self.system.main_part.to_owned()).or_default()
    }

    /// Starts the host on the present runtime, so that a request and its messages share a thread.
    ///
    /// # Errors
    ///
    /// If a port is in use, or the certificates are unusable.
    pub async fn start_host(&self) -> Result<Host, Failure> {
        let host = Host::builder(self.config.clone()).runtime(Tokio).start().await?;
        if self.system.founds_at_start && self.config.founding != Founding::Never {
            let host = host.clone();
            tokio::spawn(async move {
                // The status of the host reports the obstacle, such as a peer that is down.
                while host.init().await.is_err() {
                    sleep(INIT_PAUSE).await;
                }
            });
        }
        Ok(host)
    }

    /// Returns the settings for functions such as `recover_alone`, which repair the part `main`.
    #[must_use]
    pub fn repair_config(&self) -> Config {
        let mut config = self.config.clone();
        config.parts = [("main".to_owned(), config.parts[self.system.main_part].clone())].into();
        config
    }

    /// Notes whether this start has `flag`, which accepts a loss and is meant for one start.
    ///
    /// # Errors
    ///
    /// If the last start has had the flag too. It would otherwise excuse the next accident.
    pub fn consume_flag(&self, flag: &str, is_set: bool) -> Result<(), Failure> {
        let files = DataDir::create(&self.data)?;
        if !is_set {
            return Ok(files.remove(USED_FLAG)?);
        }
        if files.read(USED_FLAG)?.is_some() {
            let file = self.data.join(USED_FLAG);
            let remedy = format!("leave it out, or delete {} to use it again", file.display());
            return Err(format!("the last start has used {flag} already: {remedy}").into());
        }
        Ok(files.replace(USED_FLAG, flag.as_bytes())?)
    }

    /// `--restore`: stages a file of `quorate backup`, which the start of the host imports.
    ///
    /// # Errors
    ///
    /// If the directory has data, or cannot be written.
    pub fn restore(&self, file: &Path) -> Result<(), Failure> {
        self.check_empty()?;
        let backup = BufReader::new(File::open(file)?);
        let restored = Host::builder(self.config.clone()).restore(backup, &[]);
        restored.map(drop).map_err(|error| cannot_restore(file, &error))
    }

    /// Checks that `--restore` would overwrite nothing.
    ///
    /// # Errors
    ///
    /// If a node has run in the directory.
    pub fn check_empty(&self) -> Result<(), Failure> {
        let data = &self.data;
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

const USED_FLAG: &str = "USED_FLAG";
const INIT_PAUSE: Duration = Duration::from_secs(1);
