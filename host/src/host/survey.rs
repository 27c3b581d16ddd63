//! Asks the other hosts for their catalogs, and acts on their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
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
use super::bootstrap::{Decision, Survey, View};
use super::catalog::{Catalog, key_of};
use super::{MemberChange, Members, Part, Shared};

#[derive(Default)]
pub(super) struct Surveys {
    state: Mutex<State>,
    /// Begins the next round at once.
    wake: Notify,
    /// Orders the writes of the host. The value says whether it has given up its directory.
    has_ended: futures::lock::Mutex<bool>,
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

impl Surveys {
    /// Makes all peers ask this host soon.
    pub(super) fn announce(&self) {
        self.state.lock().informed.clear();
        self.ask_soon();
    }

    pub(super) fn ask_soon(&self) {
        self.wake.notify_one();
    }

    /// Waits for a write that is in progress, and refuses all later ones.
    pub(super) async fn end_writes(&self) {
        *self.has_ended.lock().await = true;
        *self.state.lock() = State::default();
    }

    pub(super) fn unreachable(&self) -> BTreeMap<NodeId, String> {
        let state = self.state.lock();
        let outcomes = state.outcomes.iter();
        outcomes.filter_map(|(node, it)| Some((*node, it.as_ref().err()?.clone()))).collect()
    }
}

impl Shared {
    /// Lets a host that lacks data learn the members of its parts before they are opened.
    pub(super) async fn first_survey(&self) {
        let catalog = self.context.catalog.lock().clone();
        let mut names = catalog.names_at(self.context.config.node);
        if catalog.identity.is_some() && names.all(|name| self.stored_parts.contains(name)) {
            return;
        }

        let asking = join_all(self.peers().into_iter().map(|peer| self.ask(peer)));
        self.context.runtime.within(FIRST_SURVEY_WITHIN, asking).await;
        self.settle().await;
    }

    /// Asks all peers, often after a change and seldom later. Never ends.
    pub(super) async fn keep_surveying(self: Arc<Self>) {
        let mut quiet_rounds = 0;
        loop {
            let peers = self.peers();
            self.surveys.state.lock().outcomes.retain(|node, _| peers.contains(node));

            // A silent peer must not delay what the answer of another one allows.
            let mut asking: FuturesUnordered<_> = peers.iter().map(|it| self.ask(*it)).collect();
            while let Some(has_changed) = asking.next().await {
                if has_changed {
                    self.settle().await;
                }
            }
            self.settle().await;

            let pause = exponential_backoff(PAUSE_MIN, PAUSE_MAX, quiet_rounds);
            let woken = self.context.runtime.within(pause, self.surveys.wake.notified()).await;
            quiet_rounds = if woken.is_some() { 0 } else { quiet_rounds.saturating_add(1) };
        }
    }

    /// Stores what the peers know, and releases the parts that may start.
    pub(super) async fn settle(&self) {
        let has_ended = self.surveys.has_ended.lock().await;
        if *has_ended {
            return;
        }

        let settled = async {
            self.save_catalog(self.view().merged_catalog(self.context.runtime.random())).await?;
            let view = self.view();
            for attached in self.attached().iter().filter(|it| it.part.0.hold.is_held()) {
                self.settle_part(&attached.part, &view).await?;
            }

            // A part is listed after its release. A listed part without data would wait for good.
            let mut catalog = view.own.catalog;
            for part in self.active_parts() {
                let key = key_of(part.name(), part.0.kind, part.node());
                catalog.parts.insert(key, part.members().clone());
            }
            self.save_catalog(catalog).await
        };
        let error = settled.await.err();
        let warning = error.map(|error| format!("new parts and hosts cannot be stored: {error}"));
        self.context.set_warning("catalog", warning);
    }

    /// Adds, moves or removes a host, durably. The others copy the change.
    pub(super) async fn change_host(&self, change: &MemberChange) -> io::Result<()> {
        let has_ended = self.surveys.has_ended.lock().await;
        if *has_ended {
            return Err(io::Error::other("the host has stopped"));
        }

        let mut catalog = self.context.catalog.lock().clone();
        let entry = catalog.hosts.entry(change.node()).or_default();
        entry.change = entry.change.saturating_add(1);
        entry.is_removed = matches!(change, MemberChange::Remove { .. });
        if let MemberChange::Add { address, .. } = change {
            entry.address.clone_from(address);
        }
        self.save_catalog(catalog).await
    }

    /// Asks `peer` now, and fails unless it answers as a host of this cluster.
    pub(super) async fn reach(&self, peer: NodeId) -> Result<(), String> {
        self.ask(peer).await;
        self.surveys.unreachable().remove(&peer).map_or(Ok(()), Err)
    }

    pub(super) fn client_of(&self, peer: NodeId) -> Option<rpc::Client> {
        self.surveys.state.lock().verified.get(&peer).cloned()
    }

    pub(super) fn own_survey(&self) -> Survey {
        // In this order, no peer sees a part that was just released as listed but not running.
        let catalog = self.context.catalog.lock().clone();
        let active = self.active_parts().iter().map(|part| part.file(false)).collect();

        let config = &self.context.config;
        let cluster = config.cluster.clone();
        Survey { node: config.node, cluster, may_bootstrap: config.bootstrap, catalog, active }
    }

    pub(super) fn view(&self) -> View {
        let own = self.own_survey();
        let outcomes = self.surveys.state.lock().outcomes.clone();
        let answers = outcomes.into_values().flatten();
        let answers = answers.filter(|answer| !own.catalog.is_foreign_to(&answer.catalog));
        let answers = answers.map(|answer| (answer.node, answer)).collect();
        View { own, hosts: self.context.hosts(), answers }
    }

    async fn settle_part(&self, part: &Part, view: &View) -> io::Result<()> {
        let (reason, is_outsider) = match view.decide(&part.candidate()) {
            Decision::Release => {
                part.save_as_active().await?;
                part.release();
                self.surveys.announce();
                #[cfg(feature = "tracing")]
                tracing::info!(node = part.node().0, part = part.name(), "part released");
                return Ok(());
            }
            Decision::Wait(reason) => (reason, false),
            Decision::NoMember(reason) => (reason, true),
        };

        let is_new = part.0.hold.explain(&reason, is_outsider);
        if is_new {
            #[cfg(feature = "tracing")]
            tracing::warn!(node = part.node().0, part = part.name(), reason, "part held");
        }
        Ok(())
    }

    /// Makes `catalog` durable, and then shows it. The caller holds `has_ended`.
    async fn save_catalog(&self, catalog: Catalog) -> io::Result<()> {
        if *self.context.catalog.lock() == catalog {
            return Ok(());
        }
        let has_new_hosts = self.context.catalog.lock().hosts != catalog.hosts;

        let context = Arc::clone(&self.context);
        let save = move || -> io::Result<()> {
            catalog.save(&context.disks.of_host().map_err(io::Error::other)?)?;
            *context.catalog.lock() = catalog;
            Ok(())
        };
        self.context.runtime.blocking(save).await??;

        if has_new_hosts {
            self.surveys.state.lock().clients.clear();
            for attached in self.attached() {
                attached.part.refresh_addresses();
                attached.operations.handle_new_hosts();
            }
        }
        self.surveys.announce();
        Ok(())
    }

    /// Asks one peer. Returns whether the outcome differs from the last one.
    async fn ask(&self, peer: NodeId) -> bool {
        let has_news = self.surveys.state.lock().informed.insert(peer);
        let addresses = self.context.addresses_of(peer);
        let mut calls: FuturesUnordered<_> =
            addresses.iter().map(|address| self.ask_at(peer, address, has_news)).collect();

        let mut outcome = Err("it has no address".to_owned());
        while outcome.is_err()
            && let Some(next) = calls.next().await
        {
            outcome = next;
        }

        let mut state = self.surveys.state.lock();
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
        let known = self.surveys.state.lock().clients.get(address).cloned();
        let client = known.unwrap_or_else(|| {
            admin::connect(&context.peer_runtime, address, context.security.peer_rpc_config())
        });
        let request = Request::Survey { has_news };
        let call = admin::call::<Survey>(&client, &request, Duration::MAX);
        let answer = context.runtime.within(ANSWER_WITHIN, call).await;

        // A client that has failed repeats its error for a while. One that is slow may still finish
        // its handshake.
        let mut state = self.surveys.state.lock();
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
        self.surveys.state.lock().verified.insert(peer, client);
        Ok(survey)
    }

    fn peers(&self) -> BTreeSet<NodeId> {
        let mut hosts = self.context.hosts();
        hosts.remove(&self.context.config.node);
        hosts
    }

    fn active_parts(&self) -> Vec<Part> {
        let parts = self.attached().into_iter().map(|attached| attached.part);
        parts.filter(|it| !it.0.hold.is_held() && it.0.kind.members != Members::Stateless).collect()
    }
}

const FOREIGN: &str = "it belongs to another cluster with the same name: correct its address, or \
                       start the wrong host on an empty directory";

/// The start of a single handle waits as long for its peers.
const FIRST_SURVEY_WITHIN: Duration = Duration::from_secs(1);

/// Enough for all handshakes on a slow link.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Changes are announced, so these rounds only notice hosts that have failed.
const PAUSE_MAX: Duration = Duration::from_secs(5);
