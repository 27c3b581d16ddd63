//! The routes of a proxy, as the configuration service holds them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate::NodeId;
use quorate_resilience::traffic::Route;
use quorate_systems::Failure;
use serde::{Deserialize, Serialize};

use super::Proxy;
use super::health::Group;
use crate::monitor::Ejection;

/// One route in JSON. The first rule whose headers match decides.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Rule {
    pub(crate) headers: BTreeMap<String, String>,
    /// By the name of a group.
    pub(crate) weights: BTreeMap<String, u32>,
    /// A header whose equal values go to the same group.
    pub(crate) sticky_by: Option<String>,
    pub(crate) delay_ms: u32,
    pub(crate) delay_percent: u8,
    pub(crate) abort_percent: u8,
}

/// The counts of a proxy at the moment at which it took its present routes.
#[derive(Debug, Default)]
pub(super) struct Rollout {
    /// How often the routes have changed.
    pub(super) number: u64,
    requests: u64,
    /// By endpoint.
    attempts: Vec<u64>,
    pub(super) canary_ejection: Option<Ejection>,
}

impl Rule {
    /// Returns a rule that sends all requests to `group`.
    pub(crate) fn to(group: &str) -> Self {
        Self { weights: [(group.to_owned(), 1)].into(), ..Self::default() }
    }
}

impl Proxy {
    /// Replaces the routes while requests run. After an error, the old ones stay.
    pub(super) fn set_rules(&self, rules: &[Rule]) -> Result<(), Failure> {
        if rules.is_empty() {
            return Err("a proxy needs at least one rule".into());
        }
        let routes: Result<Vec<_>, _> = rules.iter().map(|rule| self.route_of(rule)).collect();
        self.router.set_routes(routes?);
        // New routes often come with a new release, which must not inherit an ejection.
        self.forget_ejections();
        let mut rollout = self.rollout.lock();
        *rollout = Rollout {
            number: rollout.number + 1,
            requests: self.requests.load(Ordering::Relaxed),
            attempts: self.endpoints.iter().map(|it| it.requests.load(Ordering::Relaxed)).collect(),
            canary_ejection: None,
        };
        Ok(())
    }

    pub(super) fn note_ejection(&self, node: NodeId) {
        let endpoint = self.endpoint(node);
        if endpoint.target.group != CANARY {
            return;
        }
        let mut rollout = self.rollout.lock();
        let before = usize::try_from(node.0).ok().and_then(|at| rollout.attempts.get(at).copied());
        let ejection = Ejection {
            name: endpoint.target.name.clone(),
            reached: endpoint.requests.load(Ordering::Relaxed) - before.unwrap_or(0),
            requests: self.requests.load(Ordering::Relaxed) - rollout.requests,
        };
        rollout.canary_ejection.get_or_insert(ejection);
    }

    fn route_of(&self, rule: &Rule) -> Result<Route<usize>, Failure> {
        let is_known = |name: &&String| self.groups.iter().any(|group| group.name == *name);
        if let Some(name) = rule.weights.keys().find(|name| !is_known(name)) {
            return Err(format!("no group is called {name}").into());
        }
        // Sticky clients stay with a position, so each group keeps its own in all rules.
        let weight_of = |group: &Group| rule.weights.get(group.name).copied().unwrap_or(0);
        let targets = self.groups.iter().map(weight_of).enumerate();
        let mut route = Route::split(targets)?
            .with_delay(Duration::from_millis(rule.delay_ms.into()), rule.delay_percent)?
            .with_abort(rule.abort_percent)?;
        for (name, value) in &rule.headers {
            route = route.when_header(name, value);
        }
        if let Some(header) = &rule.sticky_by {
            route = route.sticky_by(header);
        }
        Ok(route)
    }
}

pub(super) fn initial() -> [Route<usize>; 1] {
    [Route::to(0)]
}

pub(crate) const STABLE: &str = "stable";
pub(crate) const CANARY: &str = "canary";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{RECOMMENDATIONS_FLAG, RECOMMENDER_ROUTES, SHOP_ROUTES};

    #[test]
    fn stored_settings_keep_their_keys_and_names() {
        assert_eq!([SHOP_ROUTES, RECOMMENDER_ROUTES], ["routes/shop", "routes/recommender"]);
        assert_eq!(RECOMMENDATIONS_FLAG, "flags/recommendations");
        let stored = concat!(
            r#"[{"headers":{"a":"b"},"weights":{"stable":1},"sticky_by":"c","#,
            r#""delay_ms":2,"delay_percent":3,"abort_percent":4}]"#,
        );
        let rules: Vec<Rule> = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&rules).unwrap(), stored);
    }
}
