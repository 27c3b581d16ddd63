//! Runs the stories in `scripts/members` on three real nodes with one range.
//!
//! `n1: write KEY TEXT` and `n1: read KEY` print the length of the key's text. `n1: remove n2`,
//! `n4: join`, `n1: stop` and `n1: ranges` change and show the cluster.

use std::error::Error;
use std::time::Duration;

use goldenscript::{Context, Runner};
use quorate::NodeId;
use quorate_shards::Layout;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, Length};

struct Story {
    cluster: Cluster,
    runtime: Runtime,
}

#[test]
fn every_script_has_the_expected_answers() {
    quorate_sim::check_stories(|path, text| {
        if path.starts_with("ranges") {
            return goldenscript::generate(&mut crate::simulation::stories::Story::new(), text);
        }
        let runtime = Runtime::new()?;
        let cluster = runtime.block_on(Cluster::new(3, Layout::hashed(1)));
        goldenscript::generate(&mut Story { cluster, runtime }, text)
    });
}

impl Runner for Story {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &Self::Command,
        context: &Context,
    ) -> Result<String, Box<dyn Error>> {
        let node = context.prefix.as_deref().ok_or("name a node")?[1..].parse()?;
        let mut words = vec![command.name.as_str()];
        for argument in &command.args {
            let goldenscript::Argument::Positional(word) = argument else {
                return Err("expected a word".into());
            };
            words.push(word);
        }
        let step = perform(&mut self.cluster, node, &words);
        let result = self
            .runtime
            .block_on(async { tokio::time::timeout(Duration::from_secs(120), step).await })?;
        Ok(result.unwrap_or_else(|error| format!("error: {error}")))
    }
}

async fn perform(
    cluster: &mut Cluster,
    node: usize,
    words: &[&str],
) -> Result<String, Box<dyn Error>> {
    match words {
        ["write", key, text] => {
            return Ok(cluster.nodes[&node].write(key, (*text).to_owned()).await?.to_string());
        }
        ["read", key] => return Ok(cluster.nodes[&node].read(key, Length).await?.to_string()),
        ["ranges"] => {
            let nodes = cluster.nodes[&node].ranges().await?.remove(0).nodes;
            return Ok(Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(" "));
        }
        ["remove", other] => cluster.nodes[&node].remove(NodeId(other[1..].parse()?)).await?,
        ["join"] => cluster.add(node).await,
        ["stop"] => cluster.stop(node).await,
        _ => panic!("unknown command: {words:?}"),
    }
    Ok("ok".to_owned())
}
