//! Takes a backup: one node pages through all keys, by reads that are routed like any other. So
//! splits, merges, moves and elections do not concern it.
//!
//! | module | task |
//! |---|---|
//! | `records` | the content of a backup |
//! | `pages`, `state/backups` | the reads, and their answers at the leader of a range |
//! | `transactions/handle/backup`, `state/pins` | the snapshot of a cluster with transactions |
//! | `state/restore` | a new cluster from the records |

mod pages;
mod records;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, StreamExt as _};
use quorate::ClientError;
use quorate::internal::BackupContent;
use quorate_core::Timer as _;

use crate::node::Node;

pub(crate) use pages::{PAGE_QUERY, PageRequest, PageResponse};
pub(crate) use records::{Header, Record, Snapshot};

/// A position in the keys of a cluster.
pub(crate) trait Cursor: Send + 'static {
    /// Returns the next encoded records, which may be none, or `None` after the last key.
    fn next_page(&mut self) -> impl Future<Output = Result<Option<Bytes>, ClientError>> + Send;
}

pub(crate) async fn begin(node: Arc<Node>) -> Result<BackupContent, ClientError> {
    #[cfg(feature = "transactions")]
    if node.setup.layout.has_transactions() {
        let cursor = crate::transactions::RowCursor::begin(Arc::clone(&node)).await?;
        return content(&node, Some(cursor.snapshot), cursor).await;
    }
    content(&node, None, pages::StateCursor::new(Arc::clone(&node))).await
}

async fn content(
    node: &Arc<Node>,
    snapshot: Option<Snapshot>,
    mut cursor: impl Cursor,
) -> Result<BackupContent, ClientError> {
    let mut first = BytesMut::new();
    Header { layout: node.setup.layout, snapshot }.append_to(&mut first);
    // A node that is cut off fails here, where its client can still try another one.
    first.extend_from_slice(&next_page(node, &mut cursor).await?.unwrap_or_default());

    let node = Arc::clone(node);
    let rest = stream::try_unfold(cursor, move |mut cursor| {
        let node = Arc::clone(&node);
        async move {
            let runtime = node.runtime();
            let began_at = runtime.now();
            let page = next_page(&node, &mut cursor).await?;

            // A page takes longer in a busy cluster, so the backup yields to the load.
            let work = runtime.now().saturating_duration_since(began_at);
            runtime.sleep((work * PAUSE_FACTOR).min(PAUSE_MAX)).await;
            Ok(page.map(|page| (page, cursor)))
        }
    });
    Ok(stream::iter([Ok(first.freeze())]).chain(rest).boxed())
}

/// Names a halted range as the cause of a failure, because it looks like one without a leader.
async fn next_page(node: &Node, cursor: &mut impl Cursor) -> Result<Option<Bytes>, ClientError> {
    let page = cursor.next_page().await;
    if page == Err(ClientError::NoLeader)
        && let Some(range) =
            node.inspect(|relay| Some(relay.reported_halts().next()?.1.range)).await?
    {
        return Err(ClientError::Refused {
            reason: format!("range {range} has halted: see `quorate ranges`"),
        });
    }
    page
}

/// A backup works for a quarter of the time.
const PAUSE_FACTOR: u32 = 3;
/// A slower page has waited for an election or a distant node, which is no load.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use quorate_core::Wire;

    use super::*;
    use crate::Layout;
    use crate::command::SpanCommand;

    #[test]
    fn records_and_requests_keep_their_format() {
        let [key, name, value] = ["k", "n", "v"].map(Bytes::from);
        let snapshot = Some(Snapshot { at: 7, is_bound: true });
        check(&Header { layout: Layout::hashed(4), snapshot }, &[1, 1, 4, 3, 0, 1, 7, 1]);
        check(
            &Record::Cell { key: key.clone(), name, value: value.clone() },
            b"\x01\x01k\x01n\x01v",
        );
        check(&Record::Retract { key: key.clone() }, b"\x02\x01k");
        check(&Record::Row { key: key.clone(), value: value.clone() }, b"\x03\x01k\x01v");
        check(&SpanCommand::Pin { backup: 5, at: 6, lease_millis: 7 }, &[30, 5, 6, 7]);

        let view = 9_u128.to_le_bytes();
        assert_eq!(PAGE_QUERY, "quorate-shards backup 1");
        check(&PageRequest::Keys { backup: 5 }, &[1, 5]);
        check(
            &PageRequest::Piece { backup: 5, view: 9, offset: 6 },
            &[&[2, 5], &view[..], &[6]].concat(),
        );
        check(&PageResponse::Keys { records: value.clone(), next: None }, b"\x01\x01v\0");
        check(&PageResponse::Large { key, view: 9 }, &[b"\x02\x01k", &view[..]].concat());
        check(&PageResponse::Piece { fields: value, is_last: true }, b"\x03\x01v\x01");
        check(&PageResponse::Gone, &[4]);
    }

    #[track_caller]
    fn check<T: Wire + PartialEq + std::fmt::Debug>(value: &T, stored: &[u8]) {
        assert_eq!(value.to_bytes(), stored);
        assert_eq!(T::from_bytes(Bytes::copy_from_slice(stored)).as_ref(), Ok(value));
    }
}
