//! Asks all processes for their status, and turns the changes into events.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use hyper::Request;
use quorate_replication::primary::Index;
use quorate_systems::report;
use tokio::time::{sleep, timeout};

use super::Shop;
use super::children::Condition;
use super::data::is_disk_full;
use super::state::{Cause, Seen, is_canary};
use crate::app::OrderPage;
use crate::database::{Answer, Query};
use crate::http::Client;
use crate::monitor::{Breaker, Role, Status, Upstream};
use crate::plan::{Name, Port};

impl Shop {
    /// Never ends.
    pub(super) async fn watch(self: Arc<Self>) {
        let client = Client::new();
        let processes = Name::all().into_iter().map(|name| self.watch_process(name, &client));
        tokio::join!(join_all(processes), self.watch_orders(), self.watch_disk());
    }

    async fn watch_process(&self, name: Name, client: &Client) {
        loop {
            let mut status = None;
            if self.children.lock().condition(name) == Condition::Up {
                status = self.ask(name, client).await;
            }
            self.update(name, status);
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn watch_orders(&self) {
        loop {
            let read = self.database.read(Index(0), Query::Recent).await;
            if let Ok(Answer::Orders(orders)) = read.map(|read| read.answer) {
                self.view.lock().orders = orders.into_iter().map(OrderPage::from).collect();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The processes cannot report a full disk, because their logs are on it.
    async fn watch_disk(&self) {
        let mut was_full = false;
        loop {
            let is_full = is_disk_full(&self.data);
            if is_full != was_full {
                let text = if is_full { "the disk is full" } else { "the disk has room again" };
                report(format_args!("{}: {text}", self.data.display()));
                self.note(text.to_owned(), Cause::Observation);
                was_full = is_full;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn ask(&self, name: Name, client: &Client) -> Option<Status> {
        let url = format!("http://{}/status", self.wiring.address(name, Port::Admin));
        let request = Request::get(url).body(Bytes::new()).ok()?;
        let response = timeout(POLL_WITHIN, client.send(request)).await.ok()?.ok()?;
        serde_json::from_slice(response.body()).ok()
    }

    fn update(&self, name: Name, status: Option<Status>) {
        let condition = self.children.lock().condition(name);
        let mut new = Seen { condition, status, missed_polls: 0 };
        let old = self.view.lock().processes.remove(&name);
        let old = old.unwrap_or(Seen { condition, status: None, missed_polls: 0 });
        if new.status.is_none() && condition == Condition::Up {
            new.missed_polls = old.missed_polls.saturating_add(1);
            // One late answer of a busy process does not make its box flicker.
            new.status = old.status.clone().filter(|_| new.missed_polls < MISSED_POLLS_MAX);
        }
        let mut events = Vec::new();
        if condition == Condition::Failed && old.condition != condition {
            events.push(self.children.lock().describe_failure(name));
        }
        if let Some(status) = &new.status {
            let has_canary = self.view.lock().canary.is_some();
            events.extend(changes(name, old.status.as_ref(), status, has_canary));
        }
        self.view.lock().processes.insert(name, new);
        for event in events {
            self.note(event, Cause::Observation);
        }
    }
}

fn changes(name: Name, old: Option<&Status>, new: &Status, has_canary: bool) -> Vec<String> {
    let mut events = Vec::new();
    // A process that resumes still has its former role for a moment, which is no news.
    if old.is_some_and(|old| old.role != new.role) {
        match new.role {
            Some(Role::Primary) => events.push(format!("{name} is the primary")),
            Some(Role::Leader) => events.push(format!("{name} leads")),
            _ => {}
        }
    }
    // The page shows the verdicts of all callers. As events, they would repeat each other.
    if let Some(old) = old.filter(|_| name == Name::BALANCER) {
        let pairs = old.upstreams.iter().zip(&new.upstreams);
        let pairs = pairs.filter(|(old, _)| has_canary || !is_canary(old));
        events.extend(pairs.filter_map(|(old, new)| verdict(old, new)));
    }
    events
}

fn verdict(old: &Upstream, new: &Upstream) -> Option<String> {
    let name = &new.name;
    if new.is_ejected != old.is_ejected {
        let verb = if new.is_ejected { "ejects" } else { "readmits" };
        Some(format!("the balancer {verb} {name}"))
    } else if new.is_up != old.is_up {
        let verb = if new.is_up { "passes" } else { "fails" };
        Some(format!("{name} {verb} its health check"))
    } else if new.breaker == Breaker::Open && old.breaker == Breaker::Closed {
        Some(format!("the breaker for {name} opens"))
    } else {
        None
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(400);
const POLL_WITHIN: Duration = Duration::from_secs(1);
const MISSED_POLLS_MAX: u32 = 2;
