//! The commands `recover` and `skip`, which change the directory of a stopped host.

use quorate::internal::{NodeConfig, is_sharded, skip_entry_of};
use quorate::{Host, Index, NodeId};
use serde_json::json;

use crate::arguments::StoppedNode;
use crate::hosts::{check_others_stopped, names};
use crate::report::{Outcome, Report, spinner};

pub(crate) async fn recover(
    node: &StoppedNode,
    from: Option<NodeId>,
    is_forced: bool,
    code: Option<&str>,
) -> Outcome {
    let config = node.config()?;
    let id = config.node;

    // With only `--part`, the host accepts a loss, and no host is the survivor.
    let survivor = from.or_else(|| node.parts.is_empty().then_some(id));
    let has_shards = || node.part_config().is_ok_and(|main| is_sharded(&main).unwrap_or(false));
    if survivor == Some(id) && node.parts.is_empty() && has_shards() {
        return crate::recovery::alone(&config, is_forced, code).await;
    }

    // A survivor replaces the cluster of the others, even one that works.
    if survivor == Some(id) && !is_forced {
        check_others_stopped(&config).await?;
    }

    Host::builder(config).recover(survivor, &names(node))?;
    let mut text = format!("{id} recovers at its next start");
    if survivor.is_some() {
        text += ". Start the lost hosts on empty directories, or remove them with --force";
    }
    Ok(Report::good(text, json!({ "node": id })))
}

pub(crate) fn skip(config: &NodeConfig, index: u64) -> Outcome {
    let _spinner = spinner("reading the log".to_owned());
    skip_entry_of(config, Index(index))?;

    let text = format!("{} skips entry {index} once you have run this on most voters", config.node);
    let json = json!({ "node": config.node, "directory": config.data.to_string_lossy() });
    Ok(Report::good(text, json))
}

/// Makes the stopped host the only voter of the record at its next start.
pub(crate) fn recover_hosts(node: &StoppedNode) -> Outcome {
    let config = node.config()?;
    let id = config.node;
    Host::builder(config).recover(Some(id), &["_host"])?;
    let text = format!("start {id}, and then remove the lost hosts. The others join again");
    Ok(Report::good(text, json!({ "node": id })))
}
