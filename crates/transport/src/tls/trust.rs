//! Decides how long an open connection may rely on the certificate of its peer. The
//! documentation of `Tls` has the diagram.

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use futures::task::AtomicWaker;
use futures_rustls::pki_types::{CertificateDer, ServerName};
use quorate_core::Instant;

use super::certificate::{Date, not_after};
use super::{Domain, Sides, Tls, invalid};
use crate::alarm::NEVER;
use crate::socket::End;

/// The certificates of the peer of one connection, and the settings that have accepted them.
pub(crate) struct Trust {
    tls: Tls,
    sides: Arc<Sides>,
    /// The number of renewals that `sides` reflects.
    renewals: u64,
    /// The name of the peer, if this side has dialed it.
    name: Option<ServerName<'static>>,
    chain: Vec<CertificateDer<'static>>,
    /// The last second in which all of `chain` is valid.
    not_after: Option<Date>,
    expires_at: Instant,
    /// The wall clock may jump, for example after a suspend, so `expires_at` is corrected.
    read_wall_clock_at: Instant,
    /// The time before the expiry at which the connection retires.
    notice: Duration,
    /// When the connection ends, because new settings cannot check `chain`.
    replaced_at: Instant,
    /// With a domain, a renewal wakes the task of the connection.
    task: Option<Arc<AtomicWaker>>,
    /// Whether the connection is between two nodes.
    is_link: bool,
    /// When the connection is to be made again, after a renewal with a domain.
    outdated_at: Instant,
}

impl Trust {
    /// Takes the present settings of `tls`, for a handshake.
    pub(super) fn new(tls: &Tls, name: Option<ServerName<'static>>, is_link: bool) -> Self {
        // In this order, a concurrent renewal causes a needless check, and is never missed.
        let renewals = tls.renewals();
        let sides = tls.sides();
        Self {
            tls: tls.clone(),
            sides,
            renewals,
            name,
            chain: Vec::new(),
            not_after: None,
            expires_at: NEVER,
            read_wall_clock_at: NEVER,
            notice: Duration::ZERO,
            replaced_at: NEVER,
            task: tls.domain.is_some().then(|| tls.shared.schedule.subscribe()),
            is_link,
            outdated_at: NEVER,
        }
    }

    /// Notes the certificates that the handshake has accepted.
    pub(super) fn set_chain(&mut self, now: Instant, chain: &[CertificateDer<'static>]) {
        self.chain = chain.to_vec();
        let dates = chain.iter().filter_map(|der| not_after(der));
        // A certificate that has expired already was not needed, or the verifier allows it.
        self.not_after = dates.filter(|date| !self.time_left(*date).is_zero()).min();
        self.read_wall_clock(now);
        if self.expires_at > now + NOTICE {
            self.notice = NOTICE;
        }
    }

    /// Fails if the connection must end. Otherwise returns whether it is retiring.
    pub(crate) fn check(&mut self, cx: &Context<'_>, now: Instant) -> Result<bool, End> {
        if let Some(task) = &self.task {
            task.register(cx.waker());
        }
        let renewals = self.tls.renewals();
        if renewals != self.renewals {
            self.renewals = renewals;
            self.handle_renewal(now)?;
        }
        if now >= self.read_wall_clock_at {
            self.read_wall_clock(now);
        }
        if now >= self.expires_at
            && let Some(date) = self.not_after
        {
            return Err(invalid(format!("the certificate of the peer expired at {date}")).into());
        }
        if now >= self.replaced_at {
            return Err(End::Replaced);
        }
        // With a domain, the connection waits for `outdated_at` instead.
        let is_replaced = self.replaced_at != NEVER && self.domain().is_none();
        Ok(is_replaced || now >= self.retires_at())
    }

    /// Returns whether it is the turn of this connection to be made again.
    pub(crate) fn is_outdated(&self, now: Instant) -> bool {
        now >= self.outdated_at
    }

    /// Returns when a result of the two methods above changes after `now`, without a renewal.
    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        let retires_at = self.retires_at();
        let at = self.replaced_at.min(if now < retires_at { retires_at } else { self.expires_at });
        if self.is_outdated(now) { at } else { at.min(self.outdated_at) }
    }

    pub(crate) const fn domain(&self) -> Option<&Domain> {
        self.tls.domain.as_ref()
    }

    /// Returns the certificate of the peer itself.
    pub(crate) fn certificate(&self) -> Option<Bytes> {
        self.chain.first().map(|der| Bytes::copy_from_slice(der))
    }

    pub(super) fn sides(&self) -> &Sides {
        &self.sides
    }

    fn handle_renewal(&mut self, now: Instant) -> Result<(), End> {
        #[cfg(feature = "tls")]
        self.tls.check_revocations(&self.chain).map_err(invalid)?;

        let old = std::mem::replace(&mut self.sides, self.tls.sides());
        let Sides { client, server, verify, .. } = &*self.sides;
        if Arc::ptr_eq(client, &old.client) && Arc::ptr_eq(server, &old.server) {
            return Ok(());
        }
        match verify {
            Some(verify) => verify(&self.chain, self.name.as_ref()).map_err(invalid)?,
            // Only the handshake of a new connection can check the peer.
            None => self.replaced_at = self.replaced_at.min(now + NOTICE),
        }
        if self.domain().is_some() && self.outdated_at == NEVER {
            self.outdated_at = self.tls.shared.schedule.reserve(now, self.is_link);
        }
        Ok(())
    }

    fn read_wall_clock(&mut self, now: Instant) {
        let Some(date) = self.not_after else { return };
        self.expires_at = self.expires_at.min(now + self.time_left(date));
        self.read_wall_clock_at = now + WALL_CLOCK_INTERVAL;
    }

    /// Returns the time until the second `date` has passed, by the clock that rustls uses.
    fn time_left(&self, date: Date) -> Duration {
        let Sides { client, server, .. } = &*self.sides;
        let clock = if self.name.is_some() { &client.time_provider } else { &server.time_provider };
        let Some(wall) = clock.current_time() else { return Duration::MAX };
        Duration::from_secs((date.unix_duration().as_secs() + 1).saturating_sub(wall.as_secs()))
    }

    fn retires_at(&self) -> Instant {
        let left = self.expires_at.saturating_duration_since(Instant::default());
        Instant::default() + left.saturating_sub(self.notice)
    }
}

/// The time that running requests get before their connection ends.
const NOTICE: Duration = Duration::from_secs(60);

/// Certificates count in seconds.
const WALL_CLOCK_INTERVAL: Duration = Duration::from_secs(1);
