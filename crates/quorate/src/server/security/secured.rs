//! Loads and reloads TLS certificates, and maps the names in a caller's certificate to its rights.

use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use quorate_core::{Instant, Runtime as _, Timer as _};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::{Certificates, CertificatesError, TlsConfig, TlsStage, rpc, tcp};

use super::Right;

/// The certificates of a process. The default has none. Clones share them.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Security {
    certificates: Option<Arc<Certificates>>,
    /// When `reload_if_due` last started a reload.
    read_at: Arc<Mutex<Instant>>,
}

/// Decides what the caller of a request may do. The default allows everything.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The certificate name that grants each right, highest right first. Empty without TLS.
    names: Vec<(Right, String)>,
    /// The name that the certificate of every node contains.
    node_name: String,
    requires_tls: bool,
}

#[doc(hidden)]
impl Security {
    /// Reads the certificate files. The certificate must contain `LABEL.DOMAIN` for each of
    /// `labels`. Clients pass no labels. Blocks on disk I/O.
    pub fn load(tls: &TlsConfig, labels: &[&str]) -> Result<Self, CertificatesError> {
        let names = labels.iter().map(|label| tls.name_of(label)).collect();
        let certificates = Certificates::load(tls.clone(), names)?;
        if labels.is_empty() {
            report_problem_of_client(certificates.warning());
        }
        Ok(Self { certificates: Some(Arc::new(certificates)), read_at: Arc::default() })
    }

    /// Adds the certificates, if any, to the settings of a transport.
    #[must_use]
    pub fn secure(&self, mut config: tcp::Config) -> tcp::Config {
        config.tls = self.certificates.as_ref().map(|loaded| loaded.tls.clone());
        config
    }

    #[must_use]
    pub fn rpc_config(&self) -> rpc::Config {
        let mut config = rpc::Config::default();
        config.tls = self.certificates.as_ref().map(|loaded| loaded.tls.clone());
        config
    }

    /// Returns the settings for calls to another node. In the first stage of a TLS rollout, these
    /// calls use plain text, because the peer may not have certificates yet.
    pub(crate) fn peer_rpc_config(&self) -> rpc::Config {
        match &self.certificates {
            Some(certificates) if certificates.config.stage != TlsStage::Accept => {
                self.rpc_config()
            }
            _ => rpc::Config::default(),
        }
    }

    #[must_use]
    pub fn access(&self) -> Access {
        self.certificates.as_ref().map(|loaded| Access::new(&loaded.config)).unwrap_or_default()
    }

    /// Reloads the files periodically, forever. Returns at once without TLS.
    pub async fn keep_reloading(self, runtime: AnyRuntime) {
        let Some(certificates) = self.certificates else { return };
        loop {
            runtime.sleep(certificates.interval()).await;
            reload(Arc::clone(&certificates), &runtime).await;
        }
    }

    /// Begins a reload if one is due. A client calls this in each attempt, so it needs no task.
    pub fn reload_if_due(&self, runtime: &AnyRuntime) {
        let Some(certificates) = &self.certificates else { return };
        let now = runtime.now();
        let mut read_at = self.read_at.lock();
        if now >= *read_at + certificates.interval() {
            *read_at = now;
            runtime.spawn(reload_for_client(Arc::clone(certificates), runtime.clone()));
        }
    }

    /// Returns why the present files are not in use, or why peers refuse the certificate.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        self.certificates.as_ref()?.warning()
    }

    #[must_use]
    pub fn expires_at(&self) -> Option<SystemTime> {
        self.certificates.as_ref()?.tls.expires_at()
    }
}

#[doc(hidden)]
impl Access {
    #[must_use]
    pub fn new(tls: &TlsConfig) -> Self {
        let labels =
            [(Right::Admin, "admin"), (Right::Writer, "writer"), (Right::Reader, "reader")];
        Self {
            names: labels.map(|(right, label)| (right, tls.name_of(label))).into(),
            node_name: tls.name_of("node"),
            requires_tls: tls.stage == TlsStage::Require,
        }
    }

    #[must_use]
    pub fn requires_tls(&self) -> bool {
        self.requires_tls
    }

    /// Returns the greatest right of the caller.
    #[must_use]
    pub fn right_of(&self, request: &rpc::Request) -> Option<Right> {
        // This node has no TLS settings, so it leaves authentication to the server in front of it.
        if self.names.is_empty() {
            return Some(Right::Admin);
        }

        // During a TLS rollout, plain-text callers keep the rights that they had before.
        if request.certificate.is_none() {
            return if self.requires_tls { None } else { Some(Right::Admin) };
        }
        let found = self.names.iter().find(|(_, name)| request.names.contains(name));
        found.map(|(right, _)| *right)
    }

    /// Returns whether the caller has shown the certificate of a node.
    pub(crate) fn is_node(&self, request: &rpc::Request) -> bool {
        request.names.contains(&self.node_name)
    }
}

async fn reload_for_client(certificates: Arc<Certificates>, runtime: AnyRuntime) {
    let before = certificates.warning();
    reload(Arc::clone(&certificates), &runtime).await;
    report_problem_of_client(
        certificates.warning().filter(|warning| before.as_ref() != Some(warning)),
    );
}

async fn reload(certificates: Arc<Certificates>, runtime: &AnyRuntime) {
    let reload = move || {
        if certificates.reload() {
            #[cfg(feature = "tracing")]
            tracing::info!(
                target: "quorate",
                certificate = %certificates.config.certificate.display(),
                "certificates renewed"
            );
        }
    };
    // A failure is retried in the next interval.
    _ = runtime.blocking(reload).await;
}

/// Logs a certificate problem of a client, which has no status in which to show it.
fn report_problem_of_client(problem: Option<String>) {
    #[cfg(feature = "tracing")]
    if let Some(problem) = &problem {
        tracing::warn!(target: "quorate", problem, "problem found");
    }
    _ = problem;
}
