//! Chooses the certificates and the rights of a node or a client.

use crate::server::{Access, Security};
use crate::{ClientConfig, Config, ConfigError};

impl Config {
    /// Reads the certificates. A part has those of its host, also without the feature `tls`.
    pub(crate) fn load_security(&self) -> Result<Security, ConfigError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let node = self.node.to_string();
            let mut labels = vec![node.as_str()];
            if self.client_address.is_some() {
                labels.push("node");
            }
            return load(tls, &labels);
        }
        Ok(self.part.as_ref().map(|part| part.security().clone()).unwrap_or_default())
    }

    pub(crate) fn access(&self) -> Access {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            return Access::new(tls);
        }
        self.part.as_ref().map(|part| part.security().access()).unwrap_or_default()
    }
}

impl ClientConfig {
    pub(crate) fn load_security(&self) -> Result<Security, ConfigError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            return load(tls, &[]);
        }
        Ok(Security::default())
    }
}

#[cfg(feature = "tls")]
fn load(tls: &crate::TlsConfig, labels: &[&str]) -> Result<Security, ConfigError> {
    use quorate_transport::CertificatesError;

    Security::load(tls, labels).map_err(|error| match error {
        CertificatesError::Invalid { key, reason } => ConfigError::Invalid { key, reason },
        CertificatesError::File { path, source } => ConfigError::File { path, source },
    })
}
