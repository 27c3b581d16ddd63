//! The Prometheus metrics. Counters are kept in memory, and gauges are queried on each scrape.

use std::collections::BTreeMap;
use std::time::Duration;

use prometheus_client::encoding::text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use sqlx::Row as _;

use super::{Count, Timed};
use crate::Database;
use crate::link::Session;

/// The counters and histograms of one `Database`. All are exported from the start, because
/// Prometheus only sees the first increase of a series that it has seen at zero.
pub(crate) struct Meter {
    registry: Registry,
    counters: BTreeMap<Count, Counter>,
    /// In the order of [`Timed`].
    durations: [Histogram; 2],
}

impl Database {
    /// Returns the metrics as `OpenMetrics` text. `docs/monitoring.md` in the repository lists
    /// them.
    ///
    /// Serve the text with the content type
    /// `application/openmetrics-text; version=1.0.0; charset=utf-8`. Its last line is `# EOF`, so
    /// put other metrics before it. Each call queries the database for open sagas and unsent
    /// events. If that fails or takes more than 3 s, those gauges are omitted.
    #[doc(alias = "prometheus")]
    pub async fn metrics(&self) -> String {
        let mut gauges = Registry::with_prefix(PREFIX);
        let read = tokio::time::timeout(READ_TIMEOUT, self.read_gauges(&mut gauges)).await;

        let is_reachable = ConstGauge::new(u64::from(matches!(read, Ok(Ok(())))));
        gauges.register("is_reachable", "1 if the tables could be read", is_reachable);
        let problems = ConstGauge::new(self.problems().len() as u64);
        gauges.register("problems", "Background tasks whose last try has failed", problems);

        let mut metrics = String::new();
        // Writing to a `String` cannot fail.
        _ = text::encode_registry(&mut metrics, &self.meter().registry);
        _ = text::encode(&mut metrics, &gauges);
        metrics
    }

    async fn read_gauges(&self, registry: &mut Registry) -> sqlx::Result<()> {
        let mut tx = Session::pooled(self).await?;
        let row = tx.query(GAUGES).fetch_one(tx.connection()).await?;
        tx.commit().await?;

        for (name, help) in [
            ("open_sagas", "Sagas that have not finished"),
            ("retrying_sagas", "Open sagas whose last attempt has failed"),
            ("parked_sagas", "Open sagas that wait for an operator"),
            ("unsent_events", "Events that the slowest relay has not sent"),
            ("set_aside_events", "Events that wait for an operator"),
        ] {
            registry.register(name, help, ConstGauge::new(row.try_get::<i64, _>(name)?));
        }
        for (name, help) in [
            ("saga_delay", "Longest time for which a due saga has not been claimed"),
            ("event_delay", "Age of the next event of the slowest relay"),
        ] {
            let delay = row.try_get::<Option<f64>, _>(name)?.unwrap_or_default().max(0.0);
            registry.register_with_unit(name, help, Unit::Seconds, ConstGauge::new(delay));
        }
        Ok(())
    }
}

impl Meter {
    pub(crate) fn add(&self, count: Count, number: u64) {
        self.counters[&count].inc_by(number);
    }

    pub(crate) fn time(&self, work: Timed, duration: Duration) {
        self.durations[work as usize].observe(duration.as_secs_f64());
    }

    fn register(&mut self, name: &str, help: &str, count: Count) {
        self.registry.register(name, help, self.counters.entry(count).or_default().clone());
    }

    /// Registers a counter with one series for each value of the label `outcome`.
    fn register_outcomes(&mut self, name: &str, help: &str, outcomes: &[(&'static str, Count)]) {
        let family = Family::<[(&str, &str); 1], Counter>::default();
        for &(outcome, count) in outcomes {
            self.counters.insert(count, family.get_or_create_owned(&[("outcome", outcome)]));
        }
        self.registry.register(name, help, family);
    }
}

impl Default for Meter {
    fn default() -> Self {
        let mut registry = Registry::with_prefix(PREFIX);
        let names = [
            ("attempt_duration", "One attempt of a step or a compensation"),
            ("send_duration", "Sending one batch of events"),
        ];
        let durations = names.map(|(name, help)| {
            // From 1 ms to 66 s.
            let histogram = Histogram::new(exponential_buckets(1e-3, 2.0, 17));
            registry.register_with_unit(name, help, Unit::Seconds, histogram.clone());
            histogram
        });
        let mut meter = Self { registry, counters: BTreeMap::new(), durations };

        let calls = [
            ("run", Count::CallsRun),
            ("replayed", Count::CallsReplayed),
            ("mismatched", Count::CallsMismatched),
            ("concurrent", Count::CallsConcurrent),
        ];
        meter.register_outcomes("calls", "Guarded calls, and HTTP requests with a key", &calls);

        let attempts = [
            ("ok", Count::AttemptsOk),
            ("refused", Count::AttemptsRefused),
            ("unknown", Count::AttemptsUnknown),
        ];
        meter.register_outcomes("attempts", "Attempts of steps and compensations", &attempts);

        let sagas = [("done", Count::SagasDone), ("undone", Count::SagasUndone)];
        meter.register_outcomes("sagas", "Sagas whose last step has run here", &sagas);

        meter.register("lost_leases", "Sagas and relays that were taken away", Count::LostLeases);
        meter.register("sent_events", "Events that were sent, with retries", Count::SentEvents);
        meter.register("send_failures", "Batches that were not sent", Count::SendFailures);
        meter.register("position_jumps", "Noticed restarts and restores", Count::PositionJumps);
        meter.register("deleted_rows", "Expired rows that were deleted", Count::DeletedRows);
        meter
    }
}

const PREFIX: &str = "quorate_postgres";

/// Well below 10 s, the default timeout of a scrape.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

const GAUGES: &str = "
    with slowest as (select coalesce(min(sent), 0) as sent from {schema}.relays)
    select
        count(*) as open_sagas,
        count(*) filter (where last_error is not null and not is_parked) as retrying_sagas,
        count(*) filter (where is_parked) as parked_sagas,
        date_part('epoch', statement_timestamp() - min(run_at)) as saga_delay,
        (select count(*) from {schema}.set_aside_events) as set_aside_events,
        (select count(*) from {schema}.events where position > (select sent from slowest))
            + (select count(*) from {schema}.outbox) as unsent_events,
        date_part('epoch', statement_timestamp() - coalesce(
            (select published_at from {schema}.events
                where position > (select sent from slowest) order by position limit 1),
            (select published_at from {schema}.outbox order by id limit 1))) as event_delay
    from {schema}.saga_queue";
