//! The client of a sharded cluster, for processes that are no members.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate::internal::{
    ADMIN_QUERY, decode_answer, decode_result, encode_command, read_bytes, settle_echoes,
    write_bytes,
};
use quorate::{ClientConfig, ClientError, ConfigError, Index, Machine, NodeId, Query};
use quorate_core::Wire;

use crate::admin::AdminRequest;
use crate::form::List;
use crate::layout::{KEY_BYTES_MAX, check_size};
use crate::page::{read_answer, read_page};
use crate::recovery::{RecoveryPlan, wait_for_end};
use crate::request::{Extent, Read};
use crate::{KeyRange, Page, RangeId, RangeInfo, RangeStatus};

/// Calls a cluster of [`Shards`](crate::Shards) from another process. Its requests have the same
/// meaning and errors.
///
/// The client needs the [address](quorate::Config::client_address) of only a few nodes, which pass
/// its requests on. Its batches, repeats, rights and TLS are those of [`quorate::Client`]. Clones
/// share their connections.
///
/// # Examples
///
/// ```no_run
/// use quorate::{ClientConfig, Machine};
/// use quorate_shards::Client;
///
/// async fn vote<S: Machine<Command = String>>() -> Result<(), Box<dyn std::error::Error>> {
///     let client = Client::<S>::new(ClientConfig::new(["db-1:7200", "db-2:7200"]))?;
///     client.write("room 7", "tea".to_owned()).await?;
///     Ok(())
/// }
/// ```
pub struct Client<S> {
    inner: quorate::Client<()>,
    state: PhantomData<fn() -> S>,
}

#[expect(clippy::missing_errors_doc, reason = "the contract of `Shards` holds")]
impl<S: Machine> Client<S> {
    /// Like [`Shards::write`](crate::Shards::write). Concurrent writes share their calls.
    pub async fn write(
        &self,
        key: impl AsRef<[u8]>,
        command: S::Command,
    ) -> Result<S::Answer, ClientError> {
        let key = owned(key.as_ref())?;
        let send = |command: Bytes| {
            let mut out = BytesMut::from(COMMAND_PREFIX);
            (key.clone(), command).encode(&mut out);
            write_bytes(&self.inner, out.freeze())
        };
        let result = settle_echoes::<S::Command, _, _>(encode_command(&command)?, send).await?;
        decode_answer(&decode_result(result)?)
    }

    /// Like [`Shards::read`](crate::Shards::read).
    pub async fn read<Q: Query<S>>(
        &self,
        key: impl AsRef<[u8]>,
        query: Q,
    ) -> Result<Q::Answer, ClientError> {
        let read = Read::of(&query, Extent::Key)?;
        decode_answer(&self.ask(key.as_ref(), read).await?)
    }

    /// Like [`Shards::read_stale`](crate::Shards::read_stale).
    pub async fn read_stale<Q: Query<S>>(
        &self,
        key: impl AsRef<[u8]>,
        max_age: Duration,
        query: Q,
    ) -> Result<Q::Answer, ClientError> {
        let read = Read::of(&query, Extent::stale(max_age))?;
        decode_answer(&self.ask(key.as_ref(), read).await?)
    }

    /// Like [`Shards::scan`](crate::Shards::scan).
    pub async fn scan<Q: Query<S>>(
        &self,
        keys: KeyRange,
        max_keys: usize,
        query: Q,
    ) -> Result<Page<Q::Answer>, ClientError> {
        let read = Read::of(&query, Extent::Scan { end: keys.end, max_keys: max_keys as u64 })?;
        let (page, _) = read_page::<S, Q>(self.ask(&keys.start, read).await?)?;
        Ok(page)
    }
}

/// These methods need no type of the state: a tool for any application uses `Client<()>`.
#[expect(clippy::missing_errors_doc, reason = "the contract of `Shards` holds")]
impl<S> Client<S> {
    /// Makes a client, which connects with its first request. Fails for invalid addresses.
    pub fn new(config: ClientConfig) -> Result<Self, ConfigError> {
        Ok(Self { inner: quorate::Client::new(config)?, state: PhantomData })
    }

    /// Like [`Shards::ranges`](crate::Shards::ranges).
    pub async fn ranges(&self) -> Result<Vec<RangeInfo>, ClientError> {
        self.list(Extent::Ranges, |range| range).await
    }

    /// Like [`Shards::range_statuses`](crate::Shards::range_statuses).
    pub async fn range_statuses(&self) -> Result<Vec<RangeStatus>, ClientError> {
        self.list(Extent::Statuses, |status: &RangeStatus| &status.range).await
    }

    /// Like [`Shards::skip`](crate::Shards::skip). Needs the right `Admin`.
    pub async fn skip(&self, range: RangeId, index: Index) -> Result<Vec<NodeId>, ClientError> {
        let request = AdminRequest::Skip { range: range.0, index: index.0, is_forced: false };
        let List(nodes) =
            read_answer(read_bytes(&self.inner, ADMIN_QUERY, request.to_bytes()).await?)?;
        Ok(nodes)
    }

    /// Like [`Shards::force_skip`](crate::Shards::force_skip). Needs the right `Admin`.
    pub async fn force_skip(
        &self,
        range: RangeId,
        index: Index,
    ) -> Result<Vec<NodeId>, ClientError> {
        let request = AdminRequest::Skip { range: range.0, index: index.0, is_forced: true };
        let List(nodes) =
            read_answer(read_bytes(&self.inner, ADMIN_QUERY, request.to_bytes()).await?)?;
        Ok(nodes)
    }

    /// Like [`Shards::backup`](crate::Shards::backup). Needs the right `Admin`.
    pub async fn backup(&self) -> Result<crate::Backup, crate::BackupError> {
        self.inner.backup().await
    }

    /// Like [`Shards::plan_recovery`](crate::Shards::plan_recovery). Needs the right `Admin`.
    pub async fn plan_recovery(&self) -> Result<RecoveryPlan, ClientError> {
        read_answer(
            read_bytes(&self.inner, ADMIN_QUERY, AdminRequest::PlanRecovery.to_bytes()).await?,
        )
    }

    /// Like [`Shards::recover`](crate::Shards::recover). Needs the right `Admin`.
    pub async fn recover(&self, plan: &RecoveryPlan) -> Result<(), ClientError> {
        let request = AdminRequest::Recover { code: plan.code };
        read_bytes(&self.inner, ADMIN_QUERY, request.to_bytes()).await?;
        wait_for_end(plan, quorate_transport::any_runtime::ambient_runtime(), || {
            self.plan_recovery()
        })
        .await
    }

    /// Returns a client on the same connections for `status`, `health`, `add` and `remove`.
    #[must_use]
    pub const fn admin(&self) -> &quorate::Client<()> {
        &self.inner
    }

    pub(crate) async fn ask(&self, key: &[u8], read: Read) -> Result<Bytes, ClientError> {
        read_bytes(&self.inner, QUERY_NAME, (owned(key)?, read).to_bytes()).await
    }

    /// Reads all pages of a list with one item for each range.
    async fn list<T: Wire>(
        &self,
        extent: Extent,
        range_of: fn(&T) -> &RangeInfo,
    ) -> Result<Vec<T>, ClientError> {
        let mut items = Vec::new();
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let read = Read::without_query(extent.clone());
            let List::<T>(page) = read_answer(self.ask(&start, read).await?)?;

            let end = page.last().and_then(|item| range_of(item).keys.end.clone());
            next = end.filter(|end| *end > start);
            items.extend(page);
        }
        Ok(items)
    }
}

impl<S> Clone for Client<S> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), state: PhantomData }
    }
}

impl<S> fmt::Debug for Client<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

fn owned(key: &[u8]) -> Result<Bytes, ClientError> {
    check_size(key, KEY_BYTES_MAX).map(|()| Bytes::copy_from_slice(key))
}

pub(crate) const COMMAND_PREFIX: &[u8] = &[0xc1, 0xc1];
pub(crate) const QUERY_NAME: &str = "quorate-shards";
