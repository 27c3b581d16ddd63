//! The admin client of the `quorate` command-line tool. It calls one host, which calls the others.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::time::Duration;

use futures::future::join_all;
use futures::{AsyncWrite, AsyncWriteExt as _};
use quorate_core::{NodeId, Runtime as _};
use quorate_transport::any_runtime::{AnyRuntime, background_runtime};
use quorate_transport::rpc;

use super::{AdminError, Request, Selection, Statuses, call, connect};
use crate::server::backup::{CHUNK_BYTES, fetch_chunk};
use crate::server::bootstrap::Survey;
use crate::server::dial::ChannelNetwork;
use crate::server::preamble::Route;
use crate::server::restore::RestoreStep;
use crate::server::security::Security;
use crate::server::{HostStatus, Init, MemberChange, Role, check_address};

#[doc(hidden)]
#[derive(Debug)]
pub struct AdminClient {
    runtime: AnyRuntime,
    client: rpc::Client,
    timeout: Duration,
}

#[doc(hidden)]
impl AdminClient {
    /// Connects to one of the hosts that answer within `timeout`. Fails if they belong to different
    /// clusters, or if `identity` is given and is not the id of their cluster.
    pub async fn connect(
        addresses: &[String],
        security: &Security,
        identity: Option<u64>,
        timeout: Duration,
    ) -> Result<Self, AdminError> {
        // The background runtime keeps answering pings even if the caller blocks on its output.
        let runtime = background_runtime()?;
        let mut clients = Vec::new();
        for address in addresses {
            check_address(address)
                .map_err(|why| AdminError::failed(format!("an address is wrong: {why}")))?;
            clients.push(connect(&runtime, address, security.rpc_config()));
        }

        let request = Request::Survey { has_news: false, invitation: None };
        let surveys =
            join_all(clients.iter().map(|client| call::<Survey>(client, &request, timeout))).await;

        let identities = surveys.iter().flatten().filter_map(|survey| survey.catalog.identity);
        if identities.chain(identity).collect::<BTreeSet<_>>().len() > 1 {
            let found = addresses.iter().zip(&surveys).filter_map(|(address, survey)| {
                Some(format!("{address} has {:016x}", survey.as_ref().ok()?.catalog.identity?))
            });
            let found = Vec::from_iter(found).join(", ");
            return Err(AdminError::failed(format!("{SEVERAL_CLUSTERS}: {found}")));
        }

        // Prefer the host with the most running parts, to avoid an empty or removed one.
        // `max_by_key` returns the last maximum, so `rev` breaks ties in favor of the first
        // address.
        let answers = clients.into_iter().zip(&surveys).rev();
        let answers = answers.filter_map(|(client, survey)| Some((client, survey.as_ref().ok()?)));
        if let Some((client, _)) = answers.max_by_key(|(_, survey)| survey.active.len()) {
            return Ok(Self { runtime, client, timeout });
        }

        let errors = surveys.into_iter().filter_map(Result::err).zip(addresses);
        let errors: Vec<_> = errors.map(|(error, address)| format!("{address}: {error}")).collect();
        Err(AdminError::failed(format!("no host answers: {}", errors.join("; "))))
    }

    /// Returns whether a host listens at `address`. Needs no certificate.
    pub async fn is_host(address: &str, timeout: Duration) -> bool {
        let Ok(runtime) = background_runtime() else { return false };
        let runtime = runtime.with_network(ChannelNetwork::of_client(&runtime, Route::ADMIN));
        matches!(runtime.within(timeout, runtime.connect(address)).await, Some(Ok(_)))
    }

    /// Returns the status of every host, or the reason why it did not answer.
    pub async fn statuses(
        &self,
    ) -> Result<BTreeMap<NodeId, Result<HostStatus, String>>, AdminError> {
        let within = self.timeout.saturating_add(COLLECT_WITHIN);
        let statuses = call::<Statuses>(&self.client, &Request::Statuses, within).await;
        Ok(statuses.map_err(AdminError::failed)?.0)
    }

    /// See `Host::init`.
    pub async fn init(&self, is_forced: bool) -> Result<Init, AdminError> {
        let request = Request::Init { is_forced };
        call(&self.client, &request, Duration::MAX).await.map_err(AdminError::failed)
    }

    /// See `Host::restore`. Without a `backup`, see `Host::restore_last`.
    pub async fn restore(&self, backup: Option<impl Read>) -> Result<String, AdminError> {
        let request = Request::Restore { is_staged: backup.is_some() };
        if let Some(backup) = backup {
            self.upload(backup).await?;
        }
        call(&self.client, &request, Duration::MAX).await.map_err(AdminError::failed)
    }

    /// See `Host::add`. Has no time limit, because the parts copy their data.
    pub async fn change(
        &self,
        change: MemberChange,
        role: Role,
        selection: Selection,
    ) -> Result<String, AdminError> {
        let request = Request::Change { change, role, selection };
        call(&self.client, &request, Duration::MAX).await.map_err(AdminError::failed)
    }

    /// See `Host::retire`.
    pub async fn retire(&self, part: String) -> Result<(), AdminError> {
        call(&self.client, &Request::Retire { part }, Duration::MAX)
            .await
            .map_err(AdminError::failed)
    }

    /// Returns the status of the called host.
    pub async fn status(&self) -> Result<HostStatus, AdminError> {
        let within = self.timeout.saturating_add(COLLECT_WITHIN);
        call(&self.client, &Request::Status, within).await.map_err(AdminError::failed)
    }

    /// See `Host::backup`.
    pub async fn backup(
        &self,
        selection: Selection,
        out: impl AsyncWrite + Unpin,
    ) -> Result<(), AdminError> {
        let begun = call(&self.client, &Request::Backup { selection }, self.timeout).await;
        let session = begun.map_err(AdminError::failed)?;
        let downloaded = self.download(session, out).await;

        // If this call fails, the session expires on its own.
        _ = call::<()>(&self.client, &Request::Close { session }, self.timeout).await;
        downloaded
    }

    async fn upload(&self, mut backup: impl Read) -> Result<(), AdminError> {
        let copy = self.runtime.random();
        let mut offset = 0;
        loop {
            let mut data = Vec::new();
            let length = backup.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut data)?;
            let step = RestoreStep::Write { copy, offset, data: data.into() };
            let written =
                call::<u64>(&self.client, &Request::RestoreStep { step }, Duration::MAX).await;
            written.map_err(AdminError::failed)?;
            if length == 0 {
                return Ok(());
            }
            offset += length as u64;
        }
    }

    /// Writes the chunks of a backup to `out`. An empty chunk marks the end.
    async fn download(
        &self,
        session: u64,
        mut out: impl AsyncWrite + Unpin,
    ) -> Result<(), AdminError> {
        for number in 0.. {
            let request = Request::Chunk { session, number };
            let fetch = || call(&self.client, &request, Duration::MAX);
            let chunk = fetch_chunk(&self.runtime, fetch).await.map_err(AdminError::failed)?;
            if chunk.is_empty() {
                break;
            }
            out.write_all(&chunk).await?;
        }
        Ok(out.flush().await?)
    }
}

const SEVERAL_CLUSTERS: &str = "the addresses belong to several clusters, or do not match \
                                `identity`; name those of one, and start a host with the \
                                directory of a former cluster on an empty one";

/// The extra time that the called host may need to collect the statuses of its peers.
const COLLECT_WITHIN: Duration = Duration::from_secs(20);
