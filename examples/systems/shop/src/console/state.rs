//! The console's knowledge of the shop, and its form for the page.

use std::collections::{BTreeMap, VecDeque};

use serde::Serialize;
use serde_json::{Value, json};

use super::Shop;
use super::actions::{Canary, Injection};
use super::children::Condition;
use crate::app::OrderPage;
use crate::monitor::{Ejection, Role, Status, Upstream};
use crate::plan::{Name, Port, Tier, Zone};

#[derive(Debug, Default)]
pub(super) struct View {
    pub(super) processes: BTreeMap<Name, Seen>,
    pub(super) orders: Vec<OrderPage>,
    pub(super) canary: Option<Canary>,
    pub(super) injection: Injection,
    pub(super) hides_recommendations: bool,
    /// The last ones, oldest first.
    events: VecDeque<Event>,
}

/// The last answer of a process.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) condition: Condition,
    pub(super) status: Option<Status>,
    pub(super) missed_polls: u32,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Event {
    /// From 1, without gaps.
    pub(crate) number: u64,
    pub(crate) second: u64,
    pub(crate) text: String,
    /// Whether a reader has caused it.
    is_action: bool,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Cause {
    Action,
    Observation,
}

impl View {
    pub(super) fn status(&self, name: Name) -> Option<&Status> {
        self.processes.get(&name)?.status.as_ref()
    }

    /// Returns a process that is not ready, or one that does not reach all its callees yet.
    pub(super) fn first_unready(&self) -> Option<Name> {
        let is_reached = |upstream: &Upstream| upstream.is_up || is_canary(upstream);
        let is_ready = |status: &Status| status.is_ready && status.upstreams.iter().all(is_reached);
        let mut names = Name::all().into_iter().filter(|name| !name.tier.is_canary());
        names.find(|name| !self.status(*name).is_some_and(is_ready))
    }

    pub(super) fn is_canary_up(&self) -> bool {
        let mut upstreams = self.status(Name::BALANCER).into_iter().flat_map(|it| &it.upstreams);
        upstreams.any(|upstream| is_canary(upstream) && upstream.is_up)
    }
}

impl Shop {
    /// Returns a process that says that it leads its tier. Of two primaries, the one with the
    /// newer log is the real one.
    pub(crate) fn leader_of(&self, tier: Tier) -> Option<Name> {
        let view = self.view.lock();
        let leads =
            |name: &Name| view.status(*name).and_then(|it| it.role).is_some_and(Role::leads);
        let leaders = tier.processes().into_iter().filter(leads);
        leaders.min_by_key(|name| view.status(*name).and_then(|status| status.lag_ms))
    }

    pub(crate) fn ejection(&self) -> Option<Ejection> {
        self.view.lock().status(Name::BALANCER)?.ejection.clone()
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.view.lock().events.iter().cloned().collect()
    }

    pub(super) fn note(&self, text: String, cause: Cause) {
        let second = self.clients.second();
        let events = &mut self.view.lock().events;
        let number = events.back().map_or(1, |last| last.number + 1);
        events.push_back(Event { number, second, text, is_action: cause == Cause::Action });
        if events.len() > EVENTS_MAX {
            events.pop_front();
        }
    }

    /// Answers `/api/state`.
    pub(super) fn state(&self) -> Value {
        let faults = self.network.faults();
        let zones = Zone::ALL.map(|zone| json!({ "name": zone, "link": faults.of_zone(zone) }));
        let processes: Vec<Value> = Name::all().into_iter().map(|name| self.show(name)).collect();
        let ejection = self.ejection();
        let view = self.view.lock();
        json!({
            "second": self.clients.second(),
            "rate": self.clients.rate(),
            "shop": self.wiring.address(Name::BALANCER, Port::Service),
            "zones": zones,
            "processes": processes,
            "samples": self.clients.samples(),
            "events": view.events,
            "orders": view.orders,
            "canary": view.canary,
            "ejection": ejection,
            "flags": { "recommendations": !view.hides_recommendations },
            "injection": view.injection,
        })
    }

    /// Answers `/api/targets`, in the format of Prometheus's discovery by HTTP. A dead process
    /// stays in the list, so that its metric `up` is 0.
    pub(super) fn targets(&self) -> Vec<Value> {
        let mut children = self.children.lock();
        let names = Name::all().into_iter();
        let target = |name: Name| {
            let zone = name.zone.map_or("", Zone::as_str);
            json!({
                "targets": [self.wiring.address(name, Port::Admin)],
                "labels": { "process": name.to_string(), "tier": name.tier.as_str(), "zone": zone },
            })
        };
        names.filter(|name| children.condition(*name) != Condition::Absent).map(target).collect()
    }

    fn show(&self, name: Name) -> Value {
        let pid = self.children.lock().pid(name);
        let mut condition = self.children.lock().condition(name);
        let status = self.view.lock().status(name).filter(|_| condition == Condition::Up).cloned();
        if condition == Condition::Up && status.is_none() {
            condition = Condition::Silent;
        }
        json!({
            "name": name.to_string(),
            "tier": name.tier.as_str(),
            "zone": name.zone,
            "pid": pid,
            "condition": condition,
            "link": self.network.faults().of_process(name),
            "book": page_in_book(name.tier),
            "status": status,
        })
    }
}

pub(super) fn is_canary(upstream: &Upstream) -> bool {
    upstream.name == Tier::CanarySidecar.as_str()
}

const fn page_in_book(tier: Tier) -> &'static str {
    match tier {
        Tier::Balancer => "load-balancing.md",
        Tier::AppSidecar | Tier::RecommenderSidecar | Tier::CanarySidecar => "service-mesh.md",
        Tier::App => "distributed-tracing.md",
        Tier::Canary => "traffic-splitting.md",
        Tier::Recommender => "circuit-breaker.md",
        Tier::Cache => "distributed-cache.md",
        Tier::Database => "read-replicas.md",
        Tier::Queue => "work-queue.md",
        Tier::Worker => "saga.md",
        Tier::Config => "state-watch.md",
        Tier::Scheduler => "fencing-token.md",
    }
}

const EVENTS_MAX: usize = 100;
