//! The commands that change the members or the leader.

use quorate::{Client, ClientConfig, ClientError, NodeId};
use serde_json::json;

use crate::report::{Outcome, Report, spinner};
use crate::status::{Nodes, Overview, of_one_cluster};

pub(crate) async fn add_reader(config: &ClientConfig, node: NodeId, address: &str) -> Outcome {
    let remark = remark_on_move(&of_one_cluster(config).await?, node, address);
    let client = Client::<()>::new(config.clone())?;
    let _spinner = spinner(format!("adding {node}"));
    repeat(async || client.add_reader(node, address).await).await?;
    let text = format!("{node} is a read replica, and is ready once it has the state{remark}");
    Ok(Report::good(text, json!({ "node": node, "role": "reader" })))
}

pub(crate) async fn transfer(config: &ClientConfig, to: Option<NodeId>) -> Outcome {
    let client = Client::<()>::new(config.clone())?;
    of_one_cluster(config).await?;
    match client.transfer(to).await {
        Err(ClientError::Unknown) => return Err(UNKNOWN.into()),
        result => result?,
    }
    let leader = match to {
        Some(_) => to,
        None => Nodes::new(config)?.overview().await.newest().and_then(|it| it.raft.leader),
    };
    let text = match leader {
        Some(leader) => format!("{leader} leads"),
        None => "the leadership has moved".to_owned(),
    };
    Ok(Report::good(text, json!({ "leader": leader })))
}

/// Returns a line if `address` replaces that of a member. The node may move there later, so a wrong
/// address cannot be told from a right one.
fn remark_on_move(before: &Overview, node: NodeId, address: &str) -> String {
    let member = before.newest().filter(|status| status.membership.contains(node));
    match member.and_then(|status| status.addresses.get(&node)) {
        Some(former) if former != address => {
            format!("\nits address is now {address}, and no longer {former}; it was not checked")
        }
        _ => String::new(),
    }
}

/// Repeats a change that is safe to repeat, if its node has ended meanwhile.
async fn repeat(change: impl AsyncFn() -> Result<(), ClientError>) -> Outcome<()> {
    for attempt in 0..ATTEMPTS_MAX {
        match change().await {
            Err(ClientError::Unknown) => {}
            // An earlier attempt may be in the log.
            Err(error) if attempt > 0 => return Err(format!("{error}; {UNKNOWN}").into()),
            // The message of the library advises a forced removal.
            Err(ClientError::NoMajority { absent }) => {
                let absent: Vec<String> = absent.iter().map(NodeId::to_string).collect();
                let advice = format!("start or remove {} first", absent.join(", "));
                return Err(format!("the cluster would lose its majority: {advice}").into());
            }
            result => return Ok(result?),
        }
    }
    Err(UNKNOWN.into())
}

const ATTEMPTS_MAX: u32 = 5;

const UNKNOWN: &str = "the change may still happen: check `quorate status`, and repeat it";
