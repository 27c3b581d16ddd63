//! The serde form of a route.

use std::time::Duration;

use quorate_core::settings::Readable;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Condition, Route, Weighted};
use crate::ConfigError;

impl<T: Serialize> Serialize for Route<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let form = RouteForm {
            targets: &self.targets,
            when_headers: self.conditions.clone(),
            sticky_by: self.sticky_header.clone(),
            delay: self.delay,
            delay_percent: self.delay_percent,
            abort_percent: self.abort_percent,
        };
        form.serialize(serializer)
    }
}

/// Reads this form, in which only `targets` is required:
///
/// ```json
/// {
///   "targets": [{"target": "stable", "weight": 9}, {"target": "canary", "weight": 1}],
///   "when_headers": [{"name": "x-region", "value": "eu"}],
///   "sticky_by": "x-client",
///   "delay": "100ms", "delay_percent": 5, "abort_percent": 1
/// }
/// ```
impl<'de, T: Deserialize<'de>> Deserialize<'de> for Route<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        build(RouteForm::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RouteForm<Targets> {
    targets: Targets,
    #[serde(default)]
    when_headers: Vec<Condition>,
    sticky_by: Option<String>,
    #[serde(default, with = "Readable")]
    delay: Duration,
    #[serde(default)]
    delay_percent: u8,
    #[serde(default)]
    abort_percent: u8,
}

/// Uses the public constructors, which check the numbers and normalize the names of headers.
fn build<T>(form: RouteForm<Vec<Weighted<T>>>) -> Result<Route<T>, ConfigError> {
    let mut route = Route::split(form.targets.into_iter().map(|it| (it.target, it.weight)))?;
    for condition in form.when_headers {
        route = route.when_header(&condition.name, &condition.value);
    }
    if let Some(header) = form.sticky_by {
        route = route.sticky_by(&header);
    }
    route.with_delay(form.delay, form.delay_percent)?.with_abort(form.abort_percent)
}
