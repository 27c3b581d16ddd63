//! The settings of the sagas of one replica.

use std::sync::Arc;
use std::time::Duration;

use quorate_transactions::saga::detached::Rules;
use quorate_transactions::saga::{self as rules, Definition};

use crate::Error;
use crate::config::PAYLOAD_BYTES_MAX;

/// Settings of [`Sagas`](super::Sagas) and of `Workflows`. The lease and the retention are settings
/// of the [database](crate::Config).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The sagas that this replica submits and runs. New sagas use the last definition of their
    /// name, and open ones that with which they began. To change the steps, keep the old definition
    /// in front of the new one until its sagas have ended. Otherwise they wait until it is back.
    ///
    /// Definitions belong to the code of their steps, so serde leaves them out. Set them after
    /// reading the other settings.
    pub definitions: Vec<Definition>,
    /// The sagas of each definition that this replica runs concurrently. Low values limit the
    /// throughput, and high ones overload services. With 0, it runs none. Default: 128.
    pub max_running: usize,
    /// The attempts of an undoable step before its saga turns back. The pivot and retryable steps
    /// are repeated without end. Default: 25, which last about 4 minutes with the default pauses.
    pub step_attempts: u32,
    /// The attempts of an undo before its saga is parked. Default: 250, which last about an hour.
    pub undo_attempts: u32,
    /// The attempts of a step in a row whose process dies or loses its lease, before the saga is
    /// parked. A replica runs the last two for one saga at a time, so that one crashing saga parks
    /// no other. That needs a value of at least 4, and can fail if several sagas crash. Default: 5.
    pub max_crashes: u32,
    /// The pause before the second attempt. Default: 100 ms.
    pub min_pause: Duration,
    /// The longest pause. Pauses are random, and their ceiling doubles. Default: 30 s.
    pub max_pause: Duration,
    /// The time after which an attempt is dropped, and its effect is unknown. Default: 60 s.
    pub attempt_timeout: Duration,
    /// The longest pause between two queries for due sagas. A replica that has submitted or
    /// finished a saga asks sooner. Default: 100 ms.
    pub poll_interval: Duration,
    /// The maximum number of steps in a definition, and of steps and waits in the history of a
    /// function. Default: 4,096.
    pub max_steps: usize,
    /// The length of the history of a function, with all inputs, outputs and signals, at which it
    /// gets no further step or signal. It is read after each wait. At most 256 MiB. Default: 8 MiB.
    pub max_history_bytes: usize,
    /// The signals of one saga that its function has not consumed yet. Default: 256.
    pub max_signals: usize,
}

impl Config {
    /// Returns the default settings for these definitions.
    #[must_use]
    pub fn new(definitions: impl IntoIterator<Item = Definition>) -> Self {
        let defaults = rules::Config::new(definitions);
        Self {
            definitions: defaults.definitions,
            max_running: 128,
            step_attempts: defaults.step_attempts,
            undo_attempts: defaults.undo_attempts,
            max_crashes: defaults.max_crashes,
            min_pause: defaults.min_pause,
            max_pause: defaults.max_pause,
            attempt_timeout: defaults.attempt_timeout,
            poll_interval: Duration::from_millis(100),
            max_steps: defaults.max_steps,
            max_history_bytes: defaults.max_history_bytes,
            max_signals: defaults.max_signals,
        }
    }

    pub(super) fn rules(&self, max_payload_bytes: usize) -> Result<Arc<Rules>, Error> {
        if self.poll_interval.is_zero() || self.max_crashes == 0 {
            return Err(Error::Invalid("`poll_interval` and `max_crashes` must be above 0"));
        }
        if self.max_history_bytes > PAYLOAD_BYTES_MAX {
            return Err(Error::Invalid("`max_history_bytes` must be at most 256 MiB"));
        }

        let mut config = rules::Config::new(self.definitions.clone());
        config.step_attempts = self.step_attempts;
        config.undo_attempts = self.undo_attempts;
        config.min_pause = self.min_pause;
        config.max_pause = self.max_pause;
        config.attempt_timeout = self.attempt_timeout;
        config.max_steps = self.max_steps;
        config.max_history_bytes = self.max_history_bytes;
        config.max_signals = self.max_signals;
        config.max_output_bytes = max_payload_bytes;
        Ok(Rules::new(config, self.max_crashes)?)
    }
}

impl Default for Config {
    /// Returns the settings without a definition, as `Workflows` takes them.
    fn default() -> Self {
        Self::new([])
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new([]),
    check: |config: &Self| config.rules(crate::Config::default().max_payload_bytes),
    readable {
        min_pause: Duration,
        max_pause: Duration,
        attempt_timeout: Duration,
        poll_interval: Duration,
    }
    plain {
        max_running: usize,
        step_attempts: u32,
        undo_attempts: u32,
        max_crashes: u32,
        max_steps: usize,
        max_history_bytes: usize,
        max_signals: usize,
    }
    skipped { definitions }
}
