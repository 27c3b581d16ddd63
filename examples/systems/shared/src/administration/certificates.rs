//! Certificates for tests, in the files and with the names that `quorate certs` gives them.

use std::fs;

use quorate::TlsConfig;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

use crate::Failure;

/// A new authority, with certificates for the nodes 1 to 4, `admin` and `reader`.
#[derive(Debug)]
pub struct Certificates {
    directory: TempDir,
    path: String,
}

impl Certificates {
    /// Writes the files into a temporary directory.
    ///
    /// # Errors
    ///
    /// If they cannot be written.
    pub fn issue() -> Result<Self, Failure> {
        let directory = TempDir::with_prefix("quorate-certs")?;
        let path = directory.path().to_str().ok_or("the path is not UTF-8")?.to_owned();

        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, &path);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        fs::write(directory.path().join("ca.pem"), authority.pem())?;

        for label in ["n1", "n2", "n3", "n4", "admin", "reader"] {
            let mut names = vec![format!("{label}.{DOMAIN}")];
            if label.starts_with('n') {
                names.push(format!("node.{DOMAIN}"));
            }
            let key = KeyPair::generate()?;
            let certificate = CertificateParams::new(names)?.signed_by(&key, &authority)?;
            fs::write(directory.path().join(format!("{label}.pem")), certificate.pem())?;
            fs::write(directory.path().join(format!("{label}.key")), key.serialize_pem())?;
        }
        Ok(Self { directory, path })
    }

    /// Like [`issue`](Self::issue), for holders that trust the authority of `trusted`, although it
    /// has not signed their certificates.
    ///
    /// # Errors
    ///
    /// If the files cannot be written.
    pub fn forge(trusted: &Self) -> Result<Self, Failure> {
        let forged = Self::issue()?;
        let [own, other] = [&forged, trusted].map(|it| it.directory.path().join("ca.pem"));
        fs::write(&own, fs::read_to_string(&own)? + &fs::read_to_string(other)?)?;
        Ok(forged)
    }

    /// Returns the flags of a node.
    #[must_use]
    pub fn arguments(&self) -> [&str; 4] {
        ["--tls-dir", &self.path, "--tls-domain", DOMAIN]
    }

    /// Returns the settings of the client `label`, such as `admin`.
    #[must_use]
    pub fn client(&self, label: &str) -> TlsConfig {
        let file = |name: &str| self.directory.path().join(name);
        let [certificate, key] = ["pem", "key"].map(|kind| file(&format!("{label}.{kind}")));
        TlsConfig::new(DOMAIN, file("ca.pem"), certificate, key)
    }
}

const DOMAIN: &str = "cluster.example";
