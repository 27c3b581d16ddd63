//! `DescribeConfigs`, for topics and brokers.

pub(super) mod alter;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::broker::Broker;
use crate::catalog::{Settings, check_topic_name};
use crate::errors::{Error, Refusal, code_of, message_of};

type Described = Result<Vec<DescribeConfigsResourceResult>, Refusal>;

pub(super) async fn describe(
    broker: &Broker,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    broker.try_refresh().await;
    let results = request.resources.into_iter().map(|it| describe_resource(broker, it));
    DescribeConfigsResponse::default().with_results(results.collect())
}

fn describe_resource(broker: &Broker, resource: DescribeConfigsResource) -> DescribeConfigsResult {
    let outcome = match resource.resource_type {
        TOPIC => describe_topic(broker, &resource.resource_name),
        BROKER => describe_broker(broker, &resource.resource_name),
        _ => Err(Refusal::new(Error::InvalidRequest, "only topics and brokers have settings")),
    };
    let mut result = DescribeConfigsResult::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name)
        .with_error_code(code_of(&outcome))
        .with_error_message(message_of(&outcome))
        .with_configs(outcome.unwrap_or_default());
    if let Some(names) = resource.configuration_keys.filter(|names| !names.is_empty()) {
        result.configs.retain(|setting| names.contains(&setting.name));
    }
    result
}

fn describe_topic(broker: &Broker, topic: &str) -> Described {
    check_topic_name(topic)?;
    let topology = broker.topology();
    let log = topology.log(topic, 0)?;
    let defaults = Settings::new(log.replicas.len()).list();
    let mut all = Vec::new();
    for ((name, value), (_, default)) in log.settings.list().into_iter().zip(defaults) {
        let source = if value == default { FROM_DEFAULT } else { FROM_TOPIC };
        all.push(setting(name, value, source).with_read_only(false));
    }
    Ok(all)
}

fn describe_broker(broker: &Broker, id: &str) -> Described {
    if !id.is_empty() && id.parse() != Ok(broker.id.0) {
        let message = format!("this is broker {}, which describes no other", broker.id.0);
        return Err(Refusal::new(Error::InvalidRequest, message));
    }
    Ok(vec![
        setting("broker.id", broker.id.0, FROM_BROKER),
        setting("num.partitions", broker.options.partitions, FROM_BROKER),
        setting("auto.create.topics.enable", !broker.options.no_auto_create, FROM_BROKER),
        setting("default.replication.factor", broker.default_replicas(), FROM_DEFAULT),
        setting("message.max.bytes", Settings::new(1).max_batch_bytes, FROM_DEFAULT),
    ])
}

fn setting(name: &'static str, value: impl ToString, source: i8) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult::default()
        .with_name(name.into())
        .with_value(Some(value.to_string().into()))
        .with_read_only(true)
        .with_config_source(source)
}

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;
