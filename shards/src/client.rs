//! The client of a sharded cluster, for processes that are no members.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate::internal::{
    decode_answer, decode_result, encode_request, read_bytes, settle_echoes, write_bytes,
};
use quorate::{ClientConfig, ClientError, ConfigError, Machine, Query};

use crate::form::Form as _;
use crate::layout::{KEY_BYTES_MAX, check_size};
use crate::page::{read_answer, read_page};
use crate::request::{Extent, Read};
use crate::{KeyRange, Page, RangeInfo};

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
    /// Makes a client, which connects with its first request. Fails for invalid addresses.
    pub fn new(config: ClientConfig) -> Result<Self, ConfigError> {
        Ok(Self { inner: quorate::Client::new(config)?, state: PhantomData })
    }

    /// Like [`Shards::write`](crate::Shards::write). Concurrent writes share their calls.
    pub async fn write(
        &self,
        key: impl AsRef<[u8]>,
        command: S::Command,
    ) -> Result<S::Answer, ClientError> {
        let key = owned(key.as_ref())?;
        let send = |command: Bytes| {
            let mut out = BytesMut::from(COMMAND_PREFIX);
            (key.clone(), command).write(&mut out);
            write_bytes(&self.inner, out.freeze())
        };
        let result = settle_echoes::<S::Command, _, _>(encode_request(&command)?, send).await?;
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

    /// Like [`Shards::ranges`](crate::Shards::ranges).
    pub async fn ranges(&self) -> Result<Vec<RangeInfo>, ClientError> {
        let mut ranges = Vec::new();
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let page: Vec<RangeInfo> =
                read_answer(self.ask(&start, Read::without_query(Extent::Ranges)).await?)?;
            next = page.last().and_then(|range| range.keys.end.clone()).filter(|end| *end > start);
            ranges.extend(page);
        }
        Ok(ranges)
    }

    /// Returns a client on the same connections for `status`, `health`, `add` and `remove`.
    #[must_use]
    pub const fn admin(&self) -> &quorate::Client<()> {
        &self.inner
    }

    pub(crate) async fn ask(&self, key: &[u8], read: Read) -> Result<Bytes, ClientError> {
        read_bytes(&self.inner, QUERY_NAME, (owned(key)?, read).to_bytes()).await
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
