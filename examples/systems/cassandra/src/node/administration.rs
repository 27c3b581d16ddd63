//! Answers the tools, and refuses the requests that would lose data or stall.

use std::sync::Arc;

use quorate_core::NodeId;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{Node, RETRY_PAUSE, list};
use crate::admin::{CONNECTING_MAX, MAGIC, Overview, REQUEST_BYTES_MAX, Request, receive, send};
use crate::connection;
use crate::consensus::RECOVERY;
use crate::error::{Error, Result, Shortfall, invalid};
use crate::metadata::{Applicant, Metadata, Phase, Removal};

/// Serves a driver or a tool, depending on the first byte.
pub(super) async fn serve(node: Arc<Node>, mut stream: TcpStream) {
    let mut first = [0];
    if stream.peek(&mut first).await.is_ok() && first == [MAGIC] {
        // Boxed, so that the rare tool does not enlarge the task of every driver.
        _ = Box::pin(node.serve_tool(&mut stream)).await;
    } else {
        connection::serve(node, stream).await;
    }
}

impl Node {
    /// `quorate remove`: decommissions a node that runs, or removes a dead one without losing rows.
    /// Returns once the node has left.
    pub(crate) async fn remove(&self, id: NodeId) -> Result<()> {
        self.wait_until_serving().await?;
        self.greet_peers().await;
        if !self.metadata()?.is_gone(id) {
            let request = if self.is_up(id) {
                Request::Decommission(id)
            } else {
                Request::Remove(Removal { id, accepts_loss: false })
            };
            self.answer_tool(request).await?;
        }

        while !self.metadata()?.has_left(id)? {
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Refuses to give up a node that runs, or whose rows a rebuilding node still needs.
    pub(super) fn check_removal(&self, metadata: &Metadata, removal: Removal) -> Result<()> {
        let id = removal.id;
        let sees_it = |peer| self.read_card(peer, |it| it.live_peers.contains(&id)) == Some(true);
        if self.is_up(id) || self.live_peers().into_iter().any(sees_it) {
            return Err(invalid(format!("{id} is up: run `decommission {:x}`, or stop it", id.0)));
        }

        let mut rebuilding = metadata.members_that(Phase::votes);
        rebuilding.retain(|id| self.is_up(*id) && !self.is_available(*id));
        let mut layout = metadata.layout.clone();
        for lost in rebuilding.iter().chain([&id]) {
            layout.expel(*lost);
        }
        if !rebuilding.is_empty() && layout.may_lose_writes() && !removal.accepts_loss {
            return Err(invalid(format!(
                "the rebuild of {} may need rows that only {id} has: start it again, or pass \
                 --accept-data-loss",
                list(rebuilding)
            )));
        }
        Ok(())
    }

    /// Answers a caller that may change the ring.
    pub(super) async fn answer_tool(&self, request: Request) -> Result<Overview> {
        self.administer(request).await.map_err(|error| match error {
            Error::Unavailable(Shortfall { needed, found, .. }) => Error::Overloaded(format!(
                "the change needs a majority of {needed} nodes, and {found} are up; {RECOVERY}"
            )),
            Error::Overloaded(problem) if !self.is_confirmed() => {
                Error::Overloaded(format!("{problem}; {RECOVERY}"))
            }
            other => other,
        })
    }

    async fn serve_tool(&self, stream: &mut TcpStream) -> std::io::Result<()> {
        let _magic = stream.read_u8().await?;
        let request = timeout(CONNECTING_MAX, receive(stream, REQUEST_BYTES_MAX)).await??;
        let response = match request {
            Request::Locate => {
                let address: Result<&str> = Ok(&self.own.addresses.peers);
                return timeout(CONNECTING_MAX, send(stream, &address)).await?;
            }
            // Any client can read the same from the system tables.
            Request::Status => self.answer_tool(request).await,
            _ if self.requires_tls => {
                let caller = stream.peer_addr()?;
                self.report(format_args!(
                    "refused to change the ring for {caller}, which has no certificate"
                ));
                Err(invalid(NEEDS_CERTIFICATE))
            }
            _ => self.answer_tool(request).await,
        };
        timeout(CONNECTING_MAX, send(stream, &response)).await?
    }

    async fn administer(&self, request: Request) -> Result<Overview> {
        if !matches!(request, Request::Status) {
            self.wait_until_serving().await?;
            // The verdicts of the peers may be a heartbeat old.
            self.greet_peers().await;
        }

        match request {
            Request::Status => {}
            Request::Locate => return Err(invalid("this is the peer port already")),
            Request::Introduce { cluster_name, applicant } => {
                self.check_applicant(&cluster_name, &applicant)?;
            }
            Request::Decommission(id) => self.amend(|it| self.decommission(it, id)).await?,
            Request::Remove(removal) => {
                let removing = self.amend(|metadata| {
                    self.check_removal(metadata, removal)?;
                    metadata.remove_dead(removal)
                });
                removing.await?;
            }
            Request::Cancel => self.amend(Metadata::cancel).await?,
        }

        let metadata = self.metadata().map_err(|_| self.starting_error())?;
        let up = self.live_peers().into_iter().chain([self.id]).collect();
        let own = self.problem().into_iter().chain(self.warnings());
        let mut remarks: Vec<_> = own.map(|remark| format!("{}: {remark}", self.id)).collect();
        remarks.extend(self.describe_move(&metadata));
        for id in self.live_peers().into_iter().filter(|id| self.has_full_disk(*id)) {
            remarks.push(format!("{id}: the disk is full"));
        }

        let nodes = metadata.members.len();
        for (name, _) in metadata.schema.keyspaces().filter(|(_, it)| it.factor() > nodes) {
            remarks.push(format!("{name} has fewer replicas than its factor: add nodes"));
        }
        Ok(Overview { metadata, up, remarks })
    }

    fn check_applicant(&self, cluster_name: &str, applicant: &Applicant) -> Result<()> {
        let own_name = &self.options.cluster_name;
        if cluster_name != own_name {
            return Err(invalid(format!(
                "the seed belongs to the cluster {own_name:?}, and this node to {cluster_name:?}: \
                 correct --seed or --cluster-name"
            )));
        }

        match self.admit(&mut Metadata::clone(&*self.metadata()?), applicant) {
            // The applicant starts, and waits for its turn.
            Err(Error::Overloaded(_)) => Ok(()),
            outcome => outcome,
        }
    }

    fn decommission(&self, metadata: &mut Metadata, id: NodeId) -> Result<()> {
        let down = self.down_members(metadata);
        if metadata.phase(id) == Some(Phase::Normal) && !down.is_empty() {
            let remedy = "start them, or run `removenode` for a dead node";
            return Err(invalid(format!("{} must be up: {remedy}", list(down))));
        }
        metadata.decommission(id)
    }
}

const NEEDS_CERTIFICATE: &str = "with TLS, a change of the ring needs the certificate of a node or \
    an administrator: pass --tls-dir and --tls-domain, or use `quorate remove`";
