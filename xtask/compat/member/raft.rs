//! Requests to the entry points that run Raft: `status`, `add ID ADDRESS`, `remove ID`, `report`.

use quorate::{NodeId, Status};
use serde_json::json;

/// Answers the request `words` with the methods that `Node` and `Shards` both have. This is no
/// generic function, because the bound of `Node` has another name in 0.1.0.
macro_rules! answer {
    ($node:expr, $words:expr) => {
        match *$words {
            ["status"] => Ok($crate::raft::describe(&$node.status().await?)),
            ["add", id, address] => {
                $node.add($crate::raft::parse_id(id)?, address).await?;
                Ok(String::new())
            }
            ["remove", id] => {
                $node.remove($crate::raft::parse_id(id)?).await?;
                Ok(String::new())
            }
            _ => {
                let status = async { Ok($crate::raft::problems(&$node.status().await?)) };
                $crate::adapter::report($words, $node.stopped(), status).await
            }
        }
    };
}
pub(crate) use answer;

/// Like `answer`, for a `Node`, which also takes `backup FILE`.
macro_rules! answer_with_backups {
    ($node:expr, $words:expr) => {
        match *$words {
            #[cfg(not(feature = "only-0-1-0"))]
            ["backup", ref path @ ..] => {
                $node.backup().await?.save(path.join(" ")).await?;
                Ok(String::new())
            }
            _ => $crate::raft::answer!($node, $words),
        }
    };
}
pub(crate) use answer_with_backups;

/// Returns some of the fields of `kv status`.
pub(crate) fn describe(status: &Status) -> String {
    let status = json!({
        "leader": status.raft.leader.map(|leader| leader.0),
        "commit_index": status.raft.commit_index.0,
        "snapshot_index": status.raft.snapshot_index.0,
        "members": status.membership.to_string(),
    });
    status.to_string()
}

/// Returns the status with its warnings. That of 0.1.0 has only `Debug`.
pub(crate) fn problems(status: &Status) -> String {
    format!("{status:?}")
}

pub(crate) fn parse_id(text: &str) -> Result<NodeId, std::num::ParseIntError> {
    text.parse().map(NodeId)
}
