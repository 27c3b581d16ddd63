//! The commands `found`, `recover` and `skip`, which change the directory of a stopped node.

use quorate::{Config, Index, found_alone, recover_alone, skip_entry};
use serde_json::{Value, json};

use crate::report::{Outcome, Report, spinner};

pub(crate) fn found(config: &Config) -> Outcome {
    found_alone(config)?;
    Ok(alone(config))
}

pub(crate) fn recover(config: &Config) -> Outcome {
    let _spinner = spinner("reading the log".to_owned());
    recover_alone(config)?;
    Ok(alone(config))
}

pub(crate) fn skip(config: &Config, index: u64) -> Outcome {
    let _spinner = spinner("reading the log".to_owned());
    skip_entry(config, Index(index))?;
    let text =
        format!("{} skips entry {index} once a majority of the voters has this note", config.node);
    Ok(Report::good(text, json_of(config)))
}

fn alone(config: &Config) -> Report {
    let directory = config.data.display();
    let text = format!("{} in {directory} is a cluster of one. {NEXT_STEPS}", config.node);
    Report::good(text, json_of(config))
}

fn json_of(config: &Config) -> Value {
    json!({ "node": config.node, "directory": config.data.to_string_lossy() })
}

pub(crate) const NEXT_STEPS: &str =
    "Start it, start the others with empty directories and `founders = []`, and `add` them";
