//! The command `recover` for a sharded cluster. It acts only after it has printed the losses.

use quorate::{Config, recover_alone};
use quorate_shards::{Client, KeyRange};
use serde_json::{Value, json};

use crate::hosts::check_others_stopped;
use crate::report::{Outcome, Report, spinner};

/// Recovers from all running nodes.
pub(crate) async fn online(client: Client<()>, confirmed: Option<&str>) -> Outcome {
    let plan = client.plan_recovery().await?;
    let code = format!("{:016x}", plan.code);
    let mut json = json!({
        "is_needed": plan.is_needed(),
        "is_recovered": false,
        "code": code,
        "survivors": plan.survivors,
        "lost_nodes": plan.lost_nodes,
        "keys_at_risk": Vec::from_iter(plan.keys_at_risk.iter().map(json_of)),
        "lost_keys": Vec::from_iter(plan.lost_keys.iter().map(json_of)),
    });

    if !plan.is_needed() {
        return Ok(Report::good(plan.to_string(), json));
    }
    if confirmed != Some(&code) {
        return Ok(unconfirmed(&plan.to_string(), &code, json));
    }

    let _spinner = spinner("the nodes recover their ranges".to_owned());
    client.recover(&plan).await?;
    json["is_recovered"] = true.into();
    Ok(Report::good(format!("{plan}\nThe cluster is recovered. {NEXT_STEPS}"), json))
}

/// Lets the next start of a stopped node recover from its replicas alone.
pub(crate) async fn alone(config: &Config, is_forced: bool, confirmed: Option<&str>) -> Outcome {
    if !is_forced && let Err(error) = check_others_stopped(config).await {
        return Err(
            format!("{error}. To use their data too, start this node, and pass --online").into()
        );
    }

    let node = config.node.to_string();
    let is_confirmed = confirmed == Some(&node);
    let json = json!({ "node": config.node, "code": node, "is_recovered": is_confirmed });
    if !is_confirmed {
        let losses = format!(
            "All keys may lose the acknowledged writes that {node} lacks, and a transaction may \
             keep only some of its writes.\nIf {node} has no replica of some keys, its start lists \
             them, and recovers nothing.\nIf other nodes have data too, start all, and pass \
             --online."
        );
        return Ok(unconfirmed(&losses, &node, json));
    }

    recover_alone(config)?;
    Ok(Report::good(format!("{node} recovers at its next start. {NEXT_STEPS}"), json))
}

fn unconfirmed(losses: &str, code: &str, json: Value) -> Report {
    let text = format!("{losses}\nTo accept this, repeat the command with --confirm {code}");
    Report { text, json, is_good: false }
}

fn json_of(keys: &KeyRange) -> Value {
    let text = |bound: &[u8]| bound.escape_ascii().to_string();
    json!({ "start": text(&keys.start), "end": keys.end.as_deref().map(text) })
}

const NEXT_STEPS: &str = "Start the lost nodes with empty directories, or `remove` them";
