//! Writes the settings and the certificates for the program in `benches/peers/secured`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::build;

/// One build of the program.
pub struct Secured {
    pub path: PathBuf,
    /// The directory that `quorate certs` has filled. `None` for the build without TLS and metrics.
    certificates: Option<PathBuf>,
}

impl Secured {
    pub fn with_features() -> io::Result<Self> {
        Ok(Self { path: build::secured(true)?, certificates: Some(build::certificates(DOMAIN)?) })
    }

    pub fn without_features() -> io::Result<Self> {
        Ok(Self { path: build::secured(false)?, certificates: None })
    }

    /// Writes the settings of the member with the directory `data`, and returns their file.
    pub fn node_settings(
        &self,
        index: usize,
        peers: &[String],
        client: &str,
        data: &Path,
    ) -> io::Result<PathBuf> {
        let node = index + 1;
        let mut text = format!("node = {node}\ndata = {data:?}\nclient_address = {client:?}\n");
        if self.certificates.is_some() {
            text += "http_address = \"127.0.0.1:0\"\n";
        }
        text += "[peers]\n";
        for (node, peer) in (1..).zip(peers) {
            text += &format!("{node} = {peer:?}\n");
        }
        let path = data.with_extension("toml");
        fs::write(&path, text + &self.tls_section(&format!("n{node}")))?;
        Ok(path)
    }

    /// Writes the settings of the clients into `directory`, and returns their file.
    pub fn client_settings(&self, clients: &[String], directory: &Path) -> io::Result<PathBuf> {
        let path = directory.join("client.toml");
        fs::write(&path, format!("addresses = {clients:?}\n{}", self.tls_section("writer")))?;
        Ok(path)
    }

    fn tls_section(&self, name: &str) -> String {
        let Some(directory) = &self.certificates else { return String::new() };
        format!(
            "[tls]\ndomain = {DOMAIN:?}\nauthorities = {:?}\ncertificate = {:?}\nkey = {:?}\n",
            directory.join("ca.pem"),
            directory.join(format!("{name}.pem")),
            directory.join(format!("{name}.key")),
        )
    }
}

const DOMAIN: &str = "peers.example";
