//! The command `transfer`, which moves the leadership.

use quorate::{Client, ClientConfig, ClientError, NodeId};
use serde_json::json;

use crate::report::{Outcome, Report};
use crate::status::{Nodes, of_one_cluster};

pub(crate) async fn run(config: &ClientConfig, to: Option<NodeId>) -> Outcome {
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

const UNKNOWN: &str = "the change may still happen: check `quorate status`, and repeat it";
