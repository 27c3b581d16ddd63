//! Requests to the entry points that run Raft: `status`, `add ID ADDRESS`, `remove ID`,
//! `backup FILE` and `report`.

use quorate::{NodeId, Status};
use serde_json::json;

/// Answers the request `words` with the methods that `Node` and `Shards` both have.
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
            ["backup", ref path @ ..] => {
                $node.backup().await?.save(path.join(" ")).await?;
                Ok(String::new())
            }
            _ => {
                let status = async { Ok(format!("{:?}", $node.status().await?)) };
                $crate::adapter::report($words, $node.stopped(), status).await
            }
        }
    };
}
pub(crate) use answer;

/// Returns some of the fields of `kv status`.
pub(crate) fn describe(status: &Status) -> String {
    let status = json!({
        "leader": status.raft.leader.map(|leader| leader.0),
        "members": status.membership.to_string(),
    });
    status.to_string()
}

pub(crate) fn parse_id(text: &str) -> Result<NodeId, std::num::ParseIntError> {
    text.parse().map(NodeId)
}
