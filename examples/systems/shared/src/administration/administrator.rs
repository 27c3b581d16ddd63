//! The calls of the tool `quorate`, whose program this workspace does not build.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::host::{HostStatus, Init, MemberChange};
use quorate::internal::{AdminClient, Role, Security, Selection};
use quorate::{NodeId, TlsConfig};

use crate::{Cluster, Failure};

/// A connection to the host of one node.
#[derive(Debug)]
pub struct Administrator(AdminClient);

#[expect(clippy::missing_errors_doc, reason = "each call fails with the text of the tool")]
impl Administrator {
    /// Connects to the node `id`.
    pub async fn connect(
        cluster: &Cluster,
        id: u64,
        tls: Option<&TlsConfig>,
    ) -> Result<Self, Failure> {
        let security = tls.map(|tls| Security::load(tls, &[])).transpose()?.unwrap_or_default();
        let addresses = [cluster.peer_address(id).to_string()];
        Ok(Self(AdminClient::connect(&addresses, &security, None, TIMEOUT).await?))
    }

    /// `quorate init`.
    pub async fn init(&self) -> Result<Init, Failure> {
        Ok(self.0.init(false).await?)
    }

    /// `quorate status`.
    pub async fn statuses(&self) -> Result<BTreeMap<NodeId, Result<HostStatus, String>>, Failure> {
        Ok(self.0.statuses().await?)
    }

    /// `quorate add`.
    pub async fn add(&self, cluster: &Cluster, id: u64) -> Result<String, Failure> {
        let address = cluster.peer_address(id).to_string();
        self.change(MemberChange::Add { node: NodeId(id), address }).await
    }

    /// `quorate remove`.
    pub async fn remove(&self, id: u64) -> Result<String, Failure> {
        self.change(MemberChange::Remove { node: NodeId(id), is_forced: false }).await
    }

    /// `quorate backup`.
    pub async fn backup(&self) -> Result<Vec<u8>, Failure> {
        let mut backup = Vec::new();
        self.0.backup(Selection::default(), &mut backup).await?;
        Ok(backup)
    }

    async fn change(&self, change: MemberChange) -> Result<String, Failure> {
        Ok(self.0.change(change, Role::Voter, Selection::default()).await?)
    }
}

const TIMEOUT: Duration = Duration::from_secs(10);
