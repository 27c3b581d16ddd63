//! Connections with TLS, if the configuration asks for it.

use std::sync::{Arc, Mutex, PoisonError};

use quorate_core::{Instant, Timer as _};
use quorate_transport::{Certificates, CertificatesError, TlsStage, Tokio, rpc, tcp};
use tokio::task::spawn_blocking;

use crate::admin::status::Status;
use crate::client::{ClientConfig, Right};
use crate::config::{Config, ConfigError};

/// The certificates of a process, if it has some. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Security {
    certificates: Option<Arc<Certificates>>,
    /// When a client has last read its files.
    read_at: Arc<Mutex<Instant>>,
}

/// Decides what the caller of a request may do.
#[derive(Debug)]
pub(crate) struct Access {
    /// The name that gives each right, the greatest right first.
    names: Vec<(Right, String)>,
    requires_tls: bool,
}

impl Security {
    /// Reads the files of a node. Blocks.
    pub(crate) fn of_node(config: &Config) -> Result<Self, ConfigError> {
        let Some(tls) = &config.tls else { return Ok(Self::new(None)) };
        let mut names = vec![tls.name_of(config.node)];
        if config.client_address.is_some() {
            names.push(tls.name_of("node"));
        }
        Ok(Self::new(Some(Certificates::load(tls.clone(), names).map_err(config_error)?)))
    }

    /// Reads the files of a client. Blocks.
    pub(crate) fn of_client(config: &ClientConfig) -> Result<Self, ConfigError> {
        let loaded = config.tls.clone().map(|tls| Certificates::load(tls, Vec::new()));
        let security = Self::new(loaded.transpose().map_err(config_error)?);

        #[cfg(feature = "tracing")]
        if let Some(problem) = security.warning() {
            crate::admin::events::report_problem_of_client(&problem);
        }
        Ok(security)
    }

    fn new(certificates: Option<Certificates>) -> Self {
        Self { certificates: certificates.map(Arc::new), read_at: Arc::default() }
    }

    pub(crate) fn secure(&self, mut config: tcp::Config) -> tcp::Config {
        config.tls = self.certificates.as_ref().map(|it| it.tls.clone());
        config
    }

    pub(crate) fn rpc_config(&self) -> rpc::Config {
        let mut config = rpc::Config::default();
        config.tls = self.certificates.as_ref().map(|it| it.tls.clone());
        config
    }

    /// Reads the files again and again. Ends at once without TLS.
    pub(crate) async fn keep_reloading(self) {
        let Some(certificates) = self.certificates else { return };
        loop {
            tokio::time::sleep(certificates.interval()).await;
            reload(Arc::clone(&certificates)).await;
        }
    }

    /// Begins a reload if one is due. A client calls this in each attempt, so it needs no task.
    pub(crate) fn reload_if_due(&self) {
        let Some(certificates) = &self.certificates else { return };
        let now = Tokio.now();
        let mut read_at = self.read_at.lock().unwrap_or_else(PoisonError::into_inner);
        if now >= *read_at + certificates.interval() {
            *read_at = now;
            tokio::spawn(reload_for_client(Arc::clone(certificates)));
        }
    }

    /// Returns why the present files are not in use, or why peers refuse the certificate.
    pub(crate) fn warning(&self) -> Option<String> {
        self.certificates.as_ref()?.warning()
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        status.warnings.extend(self.warning());
        status.certificate_expires_at =
            self.certificates.as_ref().and_then(|it| it.tls.expires_at());
    }
}

impl Access {
    pub(crate) fn new(config: &Config) -> Self {
        let Some(tls) = &config.tls else { return Self { names: Vec::new(), requires_tls: false } };
        let rights = [Right::Admin, Right::Writer, Right::Reader];
        Self {
            names: rights.map(|right| (right, tls.name_of(right))).into(),
            requires_tls: tls.stage == TlsStage::Require,
        }
    }

    pub(crate) const fn requires_tls(&self) -> bool {
        self.requires_tls
    }

    /// Returns the greatest right of the caller.
    pub(crate) fn right_of(&self, request: &rpc::Request) -> Option<Right> {
        // A node without TLS trusts the server that has passed it the request.
        if self.names.is_empty() {
            return Some(Right::Admin);
        }
        if request.certificate.is_none() {
            return if self.requires_tls { None } else { Some(Right::Admin) };
        }
        let found = self.names.iter().find(|(_, name)| request.names.contains(name));
        found.map(|(right, _)| *right)
    }
}

/// A client has no status, so only an event shows a mistake before its certificate expires.
async fn reload_for_client(certificates: Arc<Certificates>) {
    #[cfg(feature = "tracing")]
    let before = certificates.warning();
    reload(Arc::clone(&certificates)).await;
    #[cfg(feature = "tracing")]
    if let Some(problem) = certificates.warning().filter(|it| before.as_ref() != Some(it)) {
        crate::admin::events::report_problem_of_client(&problem);
    }
}

/// Reads the files again, on a thread that may block.
async fn reload(certificates: Arc<Certificates>) {
    let reload = move || {
        if certificates.reload() {
            #[cfg(feature = "tracing")]
            crate::admin::events::report_renewal(&certificates.config.certificate);
        }
    };
    _ = spawn_blocking(reload).await;
}

fn config_error(error: CertificatesError) -> ConfigError {
    match error {
        CertificatesError::Invalid { key, reason } => ConfigError::Invalid { key, reason },
        CertificatesError::File { path, source } => ConfigError::File { path, source },
    }
}
