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
    /// The definitions of the sagas that this replica submits and runs.
    ///
    /// A new saga uses the last definition with its name, and keeps it until it ends. To change the
    /// steps, list the old definition before the new one until its sagas have finished. Sagas whose
    /// definition was removed wait until it is deployed again.
    ///
    /// Serde skips this field, because definitions must match the code of their steps. Set it after
    /// you have loaded the other settings.
    pub definitions: Vec<Definition>,
    /// How many sagas of each definition this replica runs concurrently. Low values limit
    /// throughput, and high ones can overload services. With 0, it runs none. Default: 128.
    pub max_running: usize,
    /// How often a step before the pivot is attempted before the saga compensates. The pivot and
    /// later steps are retried indefinitely. Default: 25, or about 4 minutes with default pauses.
    pub step_attempts: u32,
    /// How often a compensation is attempted before the saga is parked. Default: 250, or about an
    /// hour.
    pub undo_attempts: u32,
    /// How many consecutive attempts of a step may end in a crash or a lost lease before the saga
    /// is parked. Default: 5.
    ///
    /// A crash counts against every saga in the process. To find the culprit, a replica runs the
    /// last two attempts for only one saga at a time. This needs a value of at least 4, and may
    /// still park an innocent saga if several sagas cause crashes.
    pub max_crashes: u32,
    /// The pause before the second attempt. Default: 100 ms.
    pub min_pause: Duration,
    /// The limit of the exponential backoff between attempts, which has jitter. Default: 30 s.
    pub max_pause: Duration,
    /// How long an attempt may run before it is cancelled, with an unknown effect. It doubles
    /// after each timeout of a step, up to 64 times this value. Default: 60 s.
    pub attempt_timeout: Duration,
    /// The longest pause between two polls for due sagas. A replica polls sooner after it has
    /// submitted or finished a saga. Default: 100 ms.
    pub poll_interval: Duration,
    /// The maximum number of steps in a definition. Default: 4,096.
    pub max_steps: usize,
    /// The size at which a workflow's history accepts no more steps or signals. The history
    /// includes all inputs, outputs and signals, and is loaded after every wait. At most 256 MiB.
    /// Default: 8 MiB.
    pub max_history_bytes: usize,
    /// How many unconsumed signals one workflow may have. Default: 256.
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

    /// Validates the settings, and converts them for the saga state machine.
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
    /// Returns the default settings without definitions, which is what `Workflows` needs.
    fn default() -> Self {
        Self::new([])
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new([]),
    check: |config: &Self| config.rules(crate::config::PAYLOAD_BYTES_DEFAULT),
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
