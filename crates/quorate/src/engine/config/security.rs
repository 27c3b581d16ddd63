//! Chooses the certificates and the rights of a node or a client.

use crate::engine::config::NodeConfig;
use crate::server::{Access, Security};
use crate::{ClientConfig, ConfigError};

impl NodeConfig {
    pub(crate) fn access(&self) -> Access {
        self.part.as_ref().map(|part| part.security().access()).unwrap_or_default()
    }
}

impl ClientConfig {
    pub(crate) fn load_security(&self) -> Result<Security, ConfigError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            return load(tls);
        }
        Ok(Security::default())
    }
}

#[cfg(feature = "tls")]
fn load(tls: &crate::TlsConfig) -> Result<Security, ConfigError> {
    use quorate_transport::CertificatesError;

    Security::load(tls, &[]).map_err(|error| match error {
        CertificatesError::Invalid { key, reason } => ConfigError::Invalid { key, reason },
        CertificatesError::File { path, source } => ConfigError::File { path, source },
    })
}
