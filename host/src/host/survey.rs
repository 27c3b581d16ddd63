//! Asks the other hosts for their catalogs, and for the parts that they run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quorate_core::{NodeId, exponential_backoff};
use quorate_transport::rpc;
use tokio::sync::Notify;

use super::admin::{self, Request};
use super::bootstrap::{Survey, View};
use super::{Members, Part, Shared};

#[derive(Default)]
pub(super) struct Surveyor {
    state: Mutex<State>,
    /// Begins the next round at once.
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// The last answer of each peer, or the reason why it has given none.
    outcomes: BTreeMap<NodeId, Result<Survey, String>>,
    /// The peers that were told of the last change at this host.
    informed: BTreeSet<NodeId>,
    /// The client for each address.
    clients: BTreeMap<String, rpc::Client>,
    /// The client at which each peer has last answered.
    verified: BTreeMap<NodeId, rpc::Client>,
}

impl Surveyor {
    /// Makes all peers ask this host soon.
    pub(super) fn announce(&self) {
        self.state.lock().informed.clear();
        self.ask_soon();
    }

    pub(super) fn ask_soon(&self) {
        self.wake.notify_one();
    }

    /// Closes the connections of a host that has stopped.
    pub(super) fn clear(&self) {
        *self.state.lock() = State::default();
    }

    pub(super) fn unreachable(&self) -> BTreeMap<NodeId, String> {
        let state = self.state.lock();
        let outcomes = state.outcomes.iter();
        outcomes.filter_map(|(node, it)| Some((*node, it.as_ref().err()?.clone()))).collect()
    }
}

impl Shared {
    /// Asks the peers that have not been asked since the start, for at most a second. The own
    /// catalog may be empty or an old copy, so each decision about an empty part follows this call.
    pub(super) async fn first_survey(self: &Arc<Self>) {
        let mut peers = self.peers();
        peers.retain(|peer| !self.surveyor.state.lock().outcomes.contains_key(peer));
        let asking = join_all(peers.iter().map(|peer| self.ask(*peer)));
        self.context.runtime.within(FIRST_SURVEY_WITHIN, asking).await;

        // Later parts must not wait for the same silent peers.
        for peer in peers {
            let silent = || Err("it has not answered yet".to_owned());
            self.surveyor.state.lock().outcomes.entry(peer).or_insert_with(silent);
        }
        self.reconcile().await;
    }

    /// Asks all peers, often after a change and seldom later. Never ends.
    pub(super) async fn keep_surveying(self: Arc<Self>) {
        let mut quiet_rounds = 0;
        loop {
            let peers = self.peers();
            self.surveyor.state.lock().outcomes.retain(|node, _| peers.contains(node));

            // A silent peer must not delay what the answer of another one allows.
            let mut asking: FuturesUnordered<_> = peers.iter().map(|it| self.ask(*it)).collect();
            while let Some(has_changed) = asking.next().await {
                if has_changed {
                    self.check_claims();
                    self.reconcile().await;
                }
            }
            self.reconcile().await;
            self.collect_claims().await;
            self.forget_deleted_parts().await;

            let pause = exponential_backoff(PAUSE_MIN, PAUSE_MAX, quiet_rounds);
            let woken = self.context.runtime.within(pause, self.surveyor.wake.notified()).await;
            quiet_rounds = if woken.is_some() { 0 } else { quiet_rounds.saturating_add(1) };
        }
    }

    /// Asks `peer` now, and fails unless it answers as a host of this cluster.
    pub(super) async fn reach(&self, peer: NodeId) -> Result<(), String> {
        self.ask(peer).await;
        match self.surveyor.unreachable().get(&peer) {
            Some(reason) => Err(reason.clone()),
            None => Ok(()),
        }
    }

    pub(super) fn client_of(&self, peer: NodeId) -> Option<rpc::Client> {
        self.surveyor.state.lock().verified.get(&peer).cloned()
    }

    pub(super) fn own_survey(&self) -> Survey {
        // In this order, no peer sees a part that was just released as listed but not running.
        let catalog = self.context.catalog.lock().clone();
        let active = self.active_parts().iter().map(|part| part.active_file()).collect();

        let config = &self.context.config;
        let parts = config.parts.iter();
        let planned = parts.filter_map(|(name, it)| Some((name.clone(), it.members.clone()?)));
        Survey {
            node: config.node,
            cluster: config.cluster.clone(),
            may_bootstrap: config.bootstrap,
            catalog,
            active,
            planned: planned.collect(),
            survivors: self.recoveries.lock().survivors(),
        }
    }

    pub(super) fn view(&self) -> View {
        let own = self.own_survey();
        let outcomes = self.surveyor.state.lock().outcomes.clone();
        let answers = outcomes.into_values().flatten();
        let answers = answers.filter(|answer| !own.catalog.is_foreign_to(&answer.catalog));
        let answers = answers.map(|answer| (answer.node, answer)).collect();
        View { own, hosts: self.context.hosts(), answers }
    }

    /// Asks one peer. Returns whether the outcome differs from the last one.
    async fn ask(&self, peer: NodeId) -> bool {
        let has_news = self.surveyor.state.lock().informed.insert(peer);
        let addresses = self.context.addresses_of(peer);
        let mut calls: FuturesUnordered<_> =
            addresses.iter().map(|address| self.ask_at(peer, address, has_news)).collect();

        let mut outcome = Err("it has no address".to_owned());
        while outcome.is_err()
            && let Some(next) = calls.next().await
        {
            outcome = next;
        }

        let mut state = self.surveyor.state.lock();
        if outcome.is_err() {
            state.informed.remove(&peer);
        }
        let former = state.outcomes.insert(peer, outcome.clone());
        drop(state);

        #[cfg(feature = "tracing")]
        if former.as_ref().map(Result::is_ok) != Some(outcome.is_ok()) {
            let node = self.context.config.node.0;
            match &outcome {
                Ok(_) => tracing::info!(node, peer = peer.0, "host reached"),
                Err(reason) => tracing::warn!(node, peer = peer.0, reason, "host unreachable"),
            }
        }
        former != Some(outcome)
    }

    pub(super) async fn ask_at(
        &self,
        peer: NodeId,
        address: &str,
        has_news: bool,
    ) -> Result<Survey, String> {
        let context = &self.context;
        let known = self.surveyor.state.lock().clients.get(address).cloned();
        let client = known.unwrap_or_else(|| {
            admin::connect(&context.peer_runtime, address, context.security.peer_rpc_config())
        });
        let request = Request::Survey { has_news };
        let call = admin::call::<Survey>(&client, &request, Duration::MAX);
        let answer = context.runtime.within(ANSWER_WITHIN, call).await;

        // A client that has failed repeats its error for a while. One that is slow may still finish
        // its handshake.
        let mut state = self.surveyor.state.lock();
        match answer {
            Some(Err(_)) => state.clients.remove(address),
            Some(Ok(_)) | None => state.clients.insert(address.to_owned(), client.clone()),
        };
        drop(state);
        let survey = answer.ok_or_else(|| format!("{address} has not answered in time"))??;

        if survey.node != peer {
            let found = survey.node;
            return Err(format!("{found} answers at {address}: each address must name one host"));
        }
        if survey.cluster != context.config.cluster {
            return Err(format!("it belongs to the cluster `{}`", survey.cluster.escape_debug()));
        }
        if context.catalog.lock().is_foreign_to(&survey.catalog) {
            return Err(FOREIGN.to_owned());
        }
        self.surveyor.state.lock().verified.insert(peer, client);
        Ok(survey)
    }

    /// Notices that an operator has retired a part, by deleting its directory.
    async fn forget_deleted_parts(&self) {
        for name in self.unopened_parts() {
            let context = Arc::clone(&self.context);
            let own_name = name.clone();
            let is_stored = move || context.disks.has_part(&own_name);
            if let Ok(false) = self.context.runtime.blocking(is_stored).await {
                self.registry.lock().stored.remove(&name);
            }
        }
    }

    fn peers(&self) -> BTreeSet<NodeId> {
        let mut hosts = self.context.hosts();
        hosts.remove(&self.context.config.node);
        hosts
    }

    pub(super) fn active_parts(&self) -> Vec<Part> {
        let parts = self.attached().into_iter().map(|attached| attached.part);
        parts.filter(|it| !it.0.hold.is_held() && it.0.kind.members != Members::Stateless).collect()
    }
}

const FOREIGN: &str = "it belongs to another cluster with the same name: correct its address, or \
                       start the wrong host on an empty directory";

/// The start of a single handle waits as long for its peers.
const FIRST_SURVEY_WITHIN: Duration = Duration::from_secs(1);

/// Enough for all handshakes on a slow link.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);

const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Changes are announced, so these rounds only collect claims, and notice hosts that have failed.
const PAUSE_MAX: Duration = Duration::from_secs(5);
