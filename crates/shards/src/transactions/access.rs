//! The reads and writes of rows, at a node or from another process.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::future::join_all;
use quorate::internal::{decode_answer, decode_result, encode_request, write_bytes};
use quorate::{ClientError, Query};
use quorate_clocks::Timestamp;
use quorate_core::Wire;
use quorate_transactions::percolator::{self, Page, Response};
use quorate_transport::any_runtime::{AnyRuntime, ambient_runtime};

use super::protocol::{LeaderRequest, RangeCommand};
use super::rows::{Answer, AnswerKind, Command, CommandKind, Encoded, ReadRow, Rows};
use crate::client::COMMAND_PREFIX;
use crate::command::{SPAN_PREFIX, SpanCommand};
use crate::node::Checked;
use crate::page::{read_answer, read_page};
use crate::request::{Extent, Read};
use crate::{Client, Shards};

/// The futures of a remote client are large. They are boxed, because every caller would copy them.
#[derive(Clone, Debug)]
pub(super) enum Access {
    Node(Shards<Rows>),
    Remote(Client<Rows>),
    /// Takes keys as the ranges know them, so that the collector can scan a hashed layout.
    Placed(Shards<Rows>),
}

impl Access {
    pub(super) fn runtime(&self) -> &AnyRuntime {
        match self {
            Self::Node(shards) | Self::Placed(shards) => shards.node().runtime(),
            Self::Remote(_) => ambient_runtime(),
        }
    }

    pub(super) async fn query<Q: Query<Rows>>(
        &self,
        key: &Bytes,
        query: Q,
    ) -> Result<Q::Answer, ClientError> {
        decode_answer(&self.ask(key, Read::of(&query, Extent::Key)?).await?)
    }

    pub(super) async fn read(
        &self,
        key: &Bytes,
        read: percolator::Read,
    ) -> Result<Response, ClientError> {
        let query = Encoded(read).to_bytes();
        let read = Read { name: ReadRow::NAME.to_owned(), query, extent: Extent::Key };
        let Encoded(response) = decode_answer(&self.ask(key, read).await?)?;
        self.translate(response)
    }

    pub(super) async fn scan(
        &self,
        key: &Bytes,
        extent: Extent,
        read: percolator::Read,
    ) -> Result<Page, ClientError> {
        let read = Read::of(&ReadRow(Encoded(read)), extent)?;
        let (page, horizon) = read_page::<Rows, ReadRow>(self.ask(key, read).await?)?;

        let mut rows = Vec::new();
        for (key, Encoded(response)) in page.items {
            // A deleted key is no row.
            if response != Response::Nothing {
                rows.push((key, self.translate(response)?));
            }
        }
        Ok(Page { rows, next: page.next, horizon: Timestamp::from_u64(horizon) })
    }

    /// Returns a result for each write, or one error if none was begun.
    pub(super) async fn write(
        &self,
        writes: Vec<(Bytes, CommandKind)>,
    ) -> Result<Vec<Result<AnswerKind, ClientError>>, ClientError> {
        let writes = writes.into_iter().map(|(key, kind)| (key, Command(kind)));
        let answers = match self {
            Self::Node(shards) => shards.write_many(writes).await?,
            Self::Remote(client) => {
                join_all(writes.map(|(key, command)| Box::pin(client.write(key, command)))).await
            }
            Self::Placed(shards) => {
                let mut checked = Vec::new();
                for (key, command) in writes {
                    checked.push(Checked::new(key, encode_request(&command)?));
                }
                let answers = join_all(shards.node().write(checked)?).await;
                answers.into_iter().map(|answer| decode_answer(&answer?)).collect()
            }
        };
        Ok(answers.into_iter().map(|answer| answer.map(|Answer(kind)| kind)).collect())
    }

    /// Returns the key at which to continue.
    pub(super) async fn write_span(
        &self,
        key: Bytes,
        command: &SpanCommand,
    ) -> Result<Option<Bytes>, ClientError> {
        let write = Checked::new(key, prefixed(SPAN_PREFIX, command));
        read_answer(self.shards()?.node().write(vec![write])?.remove(0).await?)
    }

    /// Returns the encoded answer. `key` is a key of the user.
    pub(super) async fn write_range(
        &self,
        key: &Bytes,
        command: &RangeCommand,
    ) -> Result<Bytes, ClientError> {
        let command = prefixed(SPAN_PREFIX, command);
        match self {
            Self::Node(shards) | Self::Placed(shards) => shards.write_encoded(key, command).await,
            Self::Remote(client) => {
                let command = prefixed(COMMAND_PREFIX, &(key.clone(), command));
                decode_result(Box::pin(write_bytes(client.admin(), command)).await?)
            }
        }
    }

    /// Returns the encoded response.
    pub(super) async fn ask_leader(
        &self,
        key: &Bytes,
        request: &LeaderRequest,
    ) -> Result<Bytes, ClientError> {
        let name = LeaderRequest::NAME;
        let read = Read { name: name.to_owned(), query: request.to_bytes(), extent: Extent::Key };
        self.ask(key, read).await
    }

    pub(super) fn shards(&self) -> Result<&Shards<Rows>, ClientError> {
        match self {
            Self::Node(shards) | Self::Placed(shards) => Ok(shards),
            Self::Remote(_) => Err(ClientError::Refused {
                reason: "call this at a node of the cluster".to_owned(),
            }),
        }
    }

    /// Returns why the node has stopped, if it has.
    pub(super) fn stop_cause(&self) -> Option<String> {
        Some(match self.shards().ok()?.stopped().now_or_never()? {
            Ok(()) => "this node was stopped".to_owned(),
            Err(error) => format!("this node has stopped: {error}"),
        })
    }

    async fn ask(&self, key: &Bytes, read: Read) -> Result<Bytes, ClientError> {
        match self {
            Self::Node(shards) => shards.ask(key, read).await,
            Self::Remote(client) => Box::pin(client.ask(key, read)).await,
            Self::Placed(shards) => {
                shards.node().read_placed(key.clone(), read, Duration::MAX).await
            }
        }
    }

    /// A stored lock names its primary by the key of the user.
    fn translate(&self, mut response: Response) -> Result<Response, ClientError> {
        if let (Self::Placed(shards), Response::Locked(lock)) = (self, &mut response)
            && let Some(primary) = &mut lock.primary
        {
            *primary = shards.node().setup.layout.place(primary)?;
        }
        Ok(response)
    }
}

fn prefixed(prefix: &[u8], value: &impl Wire) -> Bytes {
    let mut out = BytesMut::from(prefix);
    value.encode(&mut out);
    out.freeze()
}

pub(super) fn unexpected_answer() -> ClientError {
    ClientError::UnreadableAnswer { reason: "it does not fit the request".to_owned() }
}
