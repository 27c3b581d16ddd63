//! Surveys: each host regularly asks all others for their catalogs and their running parts.
//!
//! The latest answers form the `View` from which `bootstrap.rs` decides whether a part may start.
//! Information is only ever pulled. A host that has changed sets `has_news` in its next request,
//! which prompts the receiver to run a survey of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quorate_core::{NodeId, exponential_backoff};
use quorate_transport::rpc;
use tokio::sync::Notify;

use super::admin::{self, Invitation, Request};
use super::bootstrap::{Survey, View};
use super::{Members, Part, Shared};

#[derive(Default)]
pub(super) struct Surveyor {
    state: Mutex<State>,
    /// Starts the next survey round early.
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// The last answer of each peer, or the reason why it did not answer.
    outcomes: BTreeMap<NodeId, Result<Survey, String>>,
    /// The peers that were told of the last change at this host.
    informed: BTreeSet<NodeId>,
    /// The client for each address.
    clients: BTreeMap<String, rpc::Client>,
    /// For each peer, the client through which it last answered with the right id and cluster.
    verified: BTreeMap<NodeId, rpc::Client>,
    /// The identity of each peer whose last answer came from another cluster, or 0 if it has none.
    foreign: BTreeMap<NodeId, u64>,
    /// A further address of each host that is being added.
    candidates: BTreeMap<NodeId, String>,
    /// See `View::invitations`.
    invitations: BTreeMap<NodeId, u64>,
}

/// The answer of whichever host listens at `address`.
struct Answer<'a> {
    address: &'a str,
    client: rpc::Client,
    survey: Survey,
}

impl Surveyor {
    /// Tells the peers that this host has changed, so that they survey it soon.
    pub(super) fn announce(&self) {
        self.state.lock().informed.clear();
        self.ask_soon();
    }

    pub(super) fn ask_soon(&self) {
        self.wake.notify_one();
    }

    /// Closes all connections. Called when this host stops.
    pub(super) fn clear(&self) {
        *self.state.lock() = State::default();
    }

    pub(super) fn foreign_identity(&self, peer: NodeId) -> Option<u64> {
        self.state.lock().foreign.get(&peer).copied().filter(|identity| *identity != 0)
    }

    pub(super) fn unreachable(&self) -> BTreeMap<NodeId, String> {
        let state = self.state.lock();
        let outcomes = state.outcomes.iter();
        outcomes
            .filter_map(|(node, outcome)| Some((*node, outcome.as_ref().err()?.clone())))
            .collect()
    }
}

impl Shared {
    /// Surveys the peers that have not been asked since the start, for at most a second. Call it
    /// before any decision about an empty part, because this host's catalog may be empty or stale.
    pub(super) async fn first_survey(self: &Arc<Self>) {
        let mut peers = self.peers();
        peers.retain(|peer| !self.surveyor.state.lock().outcomes.contains_key(peer));
        let asking = join_all(peers.iter().map(|peer| self.ask(*peer)));
        self.context.runtime.within(FIRST_SURVEY_WITHIN, asking).await;

        // Record the timeouts, so that the next part to open does not wait for these peers again.
        for peer in peers {
            let silent = || Err("it has not answered yet".to_owned());
            self.surveyor.state.lock().outcomes.entry(peer).or_insert_with(silent);
        }
        self.reconcile().await;
    }

    /// Surveys all peers forever. The interval grows exponentially, and resets after a change.
    pub(super) async fn keep_surveying(self: Arc<Self>) {
        let mut quiet_rounds = 0;
        loop {
            let peers = self.peers();
            self.surveyor.state.lock().outcomes.retain(|node, _| peers.contains(node));

            // Act on each answer as it arrives, so that an unreachable peer delays nothing.
            let mut asking: FuturesUnordered<_> =
                peers.iter().map(|peer| self.ask(*peer)).collect();
            while let Some(has_changed) = asking.next().await {
                if has_changed {
                    self.check_claims();
                    self.reconcile().await;
                    self.wake_changes();
                }
            }

            self.reconcile().await;
            self.collect_claims().await;
            self.forget_deleted_parts().await;
            self.introduce_host().await;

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

    /// Lets `peer` survey this host and store the news, and returns its answer afterwards.
    pub(super) async fn exchange_with(&self, peer: NodeId) -> Option<Survey> {
        let from = self.context.config.node;
        let request = Request::Exchange { from, invitation: self.invitation_for(peer) };
        self.send_survey(peer, &request).await.0.ok()
    }

    /// The other side of `exchange_with`.
    pub(super) async fn handle_exchange(self: &Arc<Self>, from: NodeId) {
        if !self.peers().contains(&from) {
            // The known peers may have the record that lists the caller.
            return self.surveyor.ask_soon();
        }
        let has_changed = self.ask(from).await;
        self.reconcile().await;
        if has_changed {
            self.wake_changes();
        }
    }

    /// Also dials `node` at `address` during `update`, which may need that host for its majority.
    pub(super) async fn with_candidate<T>(
        &self,
        node: NodeId,
        address: String,
        update: impl Future<Output = T>,
    ) -> T {
        if !self.context.has_user_transport {
            self.surveyor.state.lock().candidates.insert(node, address);
        }
        let _remove = scopeguard::guard((), |()| {
            self.surveyor.state.lock().candidates.remove(&node);
        });
        update.await
    }

    pub(super) fn client_of(&self, peer: NodeId) -> Option<rpc::Client> {
        self.surveyor.state.lock().verified.get(&peer).cloned()
    }

    /// Returns this host's answer to a survey.
    pub(super) fn own_survey(&self) -> Survey {
        // Read the catalog first. In the other order, a part released in between would appear as
        // listed but not running, as if it had lost its data.
        let catalog = self.context.catalog.lock().clone();
        let active = Vec::from_iter(self.active_parts().iter().map(Part::active_file));
        let mut recovering = BTreeSet::from_iter(active.iter().map(|part| part.name.clone()));
        recovering.retain(|name| self.recoveries.lock().pending(name).is_some());

        let is_empty = |part: &Part| part.0.hold.is_held() && !part.has_data();
        let parts = self.attached().into_iter().map(|attached| attached.part);
        let empty = parts.filter(is_empty).map(|part| part.active_file()).collect();

        let old_data = self.context.old_data.lock().clone().filter(|_| catalog.identity.is_none());

        let config = &self.context.config;
        let parts = config.parts.iter();
        let planned = parts.filter_map(|(name, part)| Some((name.clone(), part.members.clone()?)));
        Survey {
            node: config.node,
            cluster: config.cluster.clone(),
            peers: config.peers.keys().copied().collect(),
            founding: config.effective_founding(),
            old_data,
            catalog,
            active,
            empty,
            planned: planned.collect(),
            replicas: *self.context.replicas.lock(),
            survivors: self.recoveries.lock().survivors(),
            recovering,
        }
    }

    /// Returns the latest answers of all reachable hosts of this cluster.
    pub(super) fn view(&self) -> View {
        let own = self.own_survey();
        let outcomes = self.surveyor.state.lock().outcomes.clone();

        let mut answers = BTreeMap::new();
        for answer in outcomes.into_values().flatten() {
            // The answer may have arrived before this host knew the identity of its cluster.
            if !own.catalog.is_foreign_to(&answer.catalog) {
                answers.insert(answer.node, answer);
            }
        }
        let invitations = self.surveyor.state.lock().invitations.clone();
        let mut unused = self.registry.lock().unused();
        unused.retain(|name, _| !own.catalog.record().retired.contains(name));
        View { own, hosts: self.context.hosts(), invitations, answers, unused }
    }

    /// Asks one peer. Returns whether the outcome differs from the last one.
    async fn ask(&self, peer: NodeId) -> bool {
        let has_news = self.surveyor.state.lock().informed.insert(peer);
        let request = Request::Survey { has_news, invitation: self.invitation_for(peer) };
        self.send_survey(peer, &request).await.1
    }

    /// Returns the outcome of `request`, and whether it differs from the last one.
    async fn send_survey(&self, peer: NodeId, request: &Request) -> (Result<Survey, String>, bool) {
        let mut addresses = self.context.addresses_of(peer);
        let candidate = self.surveyor.state.lock().candidates.get(&peer).cloned();
        addresses.extend(candidate.filter(|address| !addresses.contains(address)));
        let mut calls: FuturesUnordered<_> =
            addresses.iter().map(|address| self.call_survey(address, request)).collect();

        // Take the first address that answers, or else the last error.
        let mut outcome = Err("it has no address".to_owned());
        let mut is_delivered = false;
        while outcome.is_err()
            && let Some(next) = calls.next().await
        {
            is_delivered |= next.is_ok();
            outcome = next.and_then(|answer| self.check_answer(peer, answer));
        }

        let mut state = self.surveyor.state.lock();
        if !is_delivered {
            // The peer may have missed the news, so tell it again next time. A wrong host is not
            // told again, or two of them would wake each other without a pause.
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
        let has_changed = former.as_ref() != Some(&outcome);
        (outcome, has_changed)
    }

    /// Surveys the host at `address`, and checks that it is `peer` and belongs to this cluster.
    pub(super) async fn ask_at(&self, peer: NodeId, address: &str) -> Result<Survey, String> {
        let request = Request::Survey { has_news: false, invitation: self.invitation_for(peer) };
        self.check_answer(peer, self.call_survey(address, &request).await?)
    }

    async fn call_survey<'a>(
        &self,
        address: &'a str,
        request: &Request,
    ) -> Result<Answer<'a>, String> {
        let context = &self.context;
        let cached = self.surveyor.state.lock().clients.get(address).cloned();
        let client = cached.unwrap_or_else(|| {
            admin::connect(&context.peer_runtime, address, context.security.peer_rpc_config())
        });
        let call = admin::call::<Survey>(&client, request, Duration::MAX);
        let answer = context.runtime.within(ANSWER_WITHIN, call).await;

        // Discard a failed client, which would return the same error during its backoff. Keep one
        // that has only timed out, because it may still finish its handshake.
        let mut state = self.surveyor.state.lock();
        match answer {
            Some(Err(_)) => state.clients.remove(address),
            Some(Ok(_)) | None => state.clients.insert(address.to_owned(), client.clone()),
        };
        drop(state);
        let survey = answer.ok_or_else(|| format!("{address} has not answered in time"))??;
        Ok(Answer { address, client, survey })
    }

    fn check_answer(&self, peer: NodeId, answer: Answer<'_>) -> Result<Survey, String> {
        let Answer { address, client, survey } = answer;
        let context = &self.context;
        if survey.node != peer {
            let found = survey.node;
            return Err(format!("{found} answers at {address}: each address must name one host"));
        }

        // A peer that is down stays foreign, so that a refused host does not begin to serve then.
        let has_other_name = survey.cluster != context.config.cluster;
        if has_other_name || context.catalog.lock().is_foreign_to(&survey.catalog) {
            self.surveyor.state.lock().foreign.insert(peer, survey.catalog.identity.unwrap_or(0));
            return Err(if has_other_name {
                format!("it belongs to the cluster `{}`", survey.cluster.escape_debug())
            } else {
                FOREIGN.to_owned()
            });
        }

        let mut state = self.surveyor.state.lock();
        state.foreign.remove(&peer);
        state.verified.insert(peer, client);
        Ok(survey)
    }

    /// Forgets the unopened parts that an operator has retired by deleting their directories.
    async fn forget_deleted_parts(&self) {
        for name in self.unopened_parts() {
            let context = Arc::clone(&self.context);
            let part_name = name.clone();
            let is_stored = move || context.disks.has_part(&part_name);
            if let Ok(false) = self.context.runtime.blocking(is_stored).await {
                self.registry.lock().stored.remove(&name);
            }
        }
    }

    fn invitation_for(&self, peer: NodeId) -> Option<Invitation> {
        let catalog = self.context.catalog.lock();
        let identity = catalog.identity.filter(|_| catalog.record().lists(peer))?;
        Some(Invitation { identity, from: self.context.config.node, to: peer })
    }

    pub(super) fn note_invitation(&self, invitation: Option<Invitation>) {
        let Some(Invitation { identity, from, to }) = invitation else { return };
        if to != self.context.config.node || self.context.identity().is_some() {
            return;
        }

        let invitations = &mut self.surveyor.state.lock().invitations;
        // A member that is dropped here calls again.
        if invitations.len() >= INVITATIONS_MAX {
            invitations.pop_first();
        }
        if invitations.insert(from, identity) != Some(identity) {
            self.surveyor.ask_soon();
        }
    }

    /// Stops all requests while most hosts belong to another cluster. This host then has the
    /// directory of another deployment, or the peers of one.
    pub(super) fn check_refusals(&self) {
        let hosts = self.context.hosts();
        let foreign =
            self.surveyor.state.lock().foreign.keys().filter(|it| hosts.contains(it)).count();
        let is_refused = 2 * foreign > hosts.len();
        self.context.is_refused.store(is_refused, Ordering::Relaxed);
    }

    pub(super) fn peers(&self) -> BTreeSet<NodeId> {
        let mut hosts = &self.context.hosts() | &self.context.unlisted_peers();
        hosts.extend(self.context.declared_hosts().into_iter().flatten());
        hosts.remove(&self.context.config.node);
        hosts
    }

    /// Returns the attached parts that belong to a cluster, and have a directory.
    pub(super) fn active_parts(&self) -> Vec<Part> {
        let mut parts: Vec<Part> = self.attached().into_iter().map(|it| it.part).collect();
        parts.retain(|part| !part.0.hold.is_held() && part.0.kind.members != Members::Stateless);
        parts.retain(|part| !part.is_outdated());
        parts
    }
}

const FOREIGN: &str = "it belongs to another cluster with the same name: correct its address, or \
                       start the wrong host on an empty directory";

const INVITATIONS_MAX: usize = 64;

/// A peer that hangs delays the start of a host by this time.
const FIRST_SURVEY_WITHIN: Duration = Duration::from_secs(1);

/// The timeout of one survey call. It allows for all handshakes on a slow link.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);

const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest time between rounds. Changes are announced, so idle rounds serve only to collect
/// claims and to detect failed hosts.
const PAUSE_MAX: Duration = Duration::from_secs(5);
