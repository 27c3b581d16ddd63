//! `AlterConfigs` and `IncrementalAlterConfigs`, for topics.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};
use kafka_protocol::protocol::StrBytes;
use tokio::task::yield_now;

use super::TOPIC;
use crate::api::topics;
use crate::broker::Broker;
use crate::catalog::{Log, Settings, TopologyChange, check_topic_name};
use crate::errors::{Error, Refusal, code_of, message_of};

/// Sets the named settings, and gives all others their defaults.
pub(crate) async fn replace(broker: &Broker, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut changes = Vec::new();
    for resource in request.resources {
        let edits = resource.configs.into_iter().map(|it| Edit {
            operation: if it.value.is_some() { SET } else { DELETE },
            name: it.name,
            value: it.value,
        });
        changes.push(Change {
            kind: resource.resource_type,
            name: resource.resource_name,
            resets_others: true,
            edits: edits.collect(),
        });
    }
    let outcomes = execute_all(broker, &changes, request.validate_only).await;

    let mut response = AlterConfigsResponse::default();
    for (change, outcome) in changes.into_iter().zip(outcomes) {
        let result = alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(change.kind)
            .with_resource_name(change.name)
            .with_error_code(code_of(&outcome))
            .with_error_message(message_of(&outcome));
        response.responses.push(result);
    }
    response
}

/// Changes only the named settings.
pub(crate) async fn edit(
    broker: &Broker,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let mut changes = Vec::new();
    for resource in request.resources {
        let edits = resource.configs.into_iter().map(|it| Edit {
            operation: it.config_operation,
            name: it.name,
            value: it.value,
        });
        changes.push(Change {
            kind: resource.resource_type,
            name: resource.resource_name,
            resets_others: false,
            edits: edits.collect(),
        });
    }
    let outcomes = execute_all(broker, &changes, request.validate_only).await;

    let mut response = IncrementalAlterConfigsResponse::default();
    for (change, outcome) in changes.into_iter().zip(outcomes) {
        let result = incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(change.kind)
            .with_resource_name(change.name)
            .with_error_code(code_of(&outcome))
            .with_error_message(message_of(&outcome));
        response.responses.push(result);
    }
    response
}

/// The edits of one resource, which take effect together or not at all.
struct Change {
    kind: i8,
    name: StrBytes,
    resets_others: bool,
    edits: Vec<Edit>,
}

struct Edit {
    operation: i8,
    name: StrBytes,
    value: Option<StrBytes>,
}

async fn execute_all(
    broker: &Broker,
    changes: &[Change],
    validate_only: bool,
) -> Vec<Result<(), Refusal>> {
    let mut mentions = BTreeMap::new();
    for change in changes {
        *mentions.entry((change.kind, change.name.as_str())).or_insert(0_usize) += 1;
    }

    let refreshed = broker.refresh().await;
    let mut outcomes = Vec::new();
    for change in changes {
        // A request may name thousands of topics, and this thread also sends heartbeats.
        yield_now().await;
        let outcome = if change.kind != TOPIC {
            Err(invalid("only topics can be altered: restart a broker with other flags instead"))
        } else if mentions[&(change.kind, change.name.as_str())] > 1 {
            // The second change could undo the first one.
            Err(invalid("the request names this topic twice"))
        } else if refreshed.is_err() {
            refreshed.clone()
        } else {
            change.execute(broker, validate_only).await
        };
        outcomes.push(outcome);
    }
    outcomes
}

impl Change {
    /// Compares and sets, so that concurrent edits of different settings all take effect.
    async fn execute(&self, broker: &Broker, validate_only: bool) -> Result<(), Refusal> {
        check_topic_name(&self.name)?;
        for _ in 0..ATTEMPTS_MAX {
            let topology = broker.topology();
            let log = topology.log(&self.name, 0)?;
            let settings = self.apply(log)?;
            if settings == log.settings {
                return Ok(());
            }

            let name = self.name.to_string();
            let change = TopologyChange::Configure { name, replaces: log.settings, settings };
            match topics::execute(broker, change, validate_only).await {
                Err(refusal) if refusal.code == Error::InvalidUpdateVersion.code() => {
                    broker.refresh().await?;
                }
                outcome => return outcome,
            }
        }
        Err(Refusal::new(Error::RequestTimedOut, "other clients keep altering this topic"))
    }

    /// Edits the values as text first, because one setting may limit another.
    fn apply(&self, log: &Log) -> Result<Settings, Refusal> {
        let mut settings = Settings::new(log.replicas.len());
        settings.holds_commits = log.settings.holds_commits;
        let base = if self.resets_others { settings } else { log.settings };
        let mut values: BTreeMap<&str, String> = base.list().into_iter().collect();

        let mut edited = BTreeSet::new();
        for edit in &self.edits {
            let name = edit.name.as_str();
            if !edited.insert(name) {
                return Err(invalid(&format!("the request names {name} twice")));
            }
            let Some(present) = values.remove(name) else {
                let message = format!("the setting {name} is not supported");
                return Err(Refusal::new(Error::InvalidConfig, message));
            };
            if edit.operation != DELETE {
                values.insert(name, edit.apply(&present)?);
            }
        }

        for (name, value) in values {
            settings.set(name, &value)?;
        }
        Ok(settings)
    }
}

impl Edit {
    fn apply(&self, present: &str) -> Result<String, Refusal> {
        let name = self.name.as_str();
        let Some(value) = self.value.as_deref() else {
            return Err(invalid(&format!("{name} needs a value")));
        };
        match self.operation {
            SET => Ok(value.to_owned()),
            APPEND | SUBTRACT if name != "cleanup.policy" => {
                Err(Refusal::new(Error::InvalidConfig, format!("{name} is not a list")))
            }
            APPEND => Ok(format!("{present},{value}")),
            SUBTRACT => {
                let mut words: Vec<_> = present.split(',').collect();
                words.retain(|word| value.split(',').all(|removed| removed.trim() != *word));
                Ok(words.join(","))
            }
            other => Err(invalid(&format!("the operation {other} is unknown"))),
        }
    }
}

fn invalid(message: &str) -> Refusal {
    Refusal::new(Error::InvalidRequest, message)
}

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// An attempt is repeated only after another client has succeeded.
const ATTEMPTS_MAX: usize = 32;
