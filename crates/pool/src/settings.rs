//! The serde form of the settings of a pool.

use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use quorate_core::serde_settings;
use quorate_core::settings::always_valid;
use quorate_resilience::CircuitBreaker;
use quorate_resilience::breaker::{self, ProbeRule, Window};
use quorate_resilience::retry::{self, Budget, Delays, Policy};
use quorate_transport::rpc;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Config;

impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ConfigForm::of(self).serialize(serializer)
    }
}

/// Missing keys keep the defaults of a pool, also inside `retry`, `budget` and `breaker`. Unknown
/// keys and invalid settings are errors. Durations are text, such as `"150ms"`.
///
/// TLS, the functions and the balancer are set in code. So is `seed`, because processes that
/// share a file must not share their jitter.
impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = ConfigForm::deserialize(deserializer)?;
        Ok(Self {
            timeout: form.timeout,
            max_candidates: form.max_candidates,
            rpc: form.rpc,
            retry: form.retry.settings(),
            budget: form.budget.settings(),
            breaker: form.breaker.settings(),
            ..Self::default()
        })
    }
}

struct ConfigForm {
    timeout: Duration,
    max_candidates: NonZeroUsize,
    rpc: rpc::Config,
    retry: RetryForm,
    budget: BudgetForm,
    breaker: BreakerForm,
}

impl ConfigForm {
    fn of(config: &Config) -> Self {
        Self {
            timeout: config.timeout,
            max_candidates: config.max_candidates,
            rpc: config.rpc.clone(),
            retry: RetryForm::of(config.retry),
            budget: BudgetForm::of(config.budget),
            breaker: BreakerForm::of(config.breaker),
        }
    }
}

serde_settings! {
    ConfigForm,
    defaults: Self::of(&Config::default()),
    check: always_valid,
    readable { timeout: Duration }
    plain {
        max_candidates: NonZeroUsize,
        rpc: rpc::Config,
        retry: RetryForm,
        budget: BudgetForm,
        breaker: BreakerForm,
    }
}

/// Defines the form of a nested table. The form of its own type has other defaults: with that one,
/// setting `retry.per_try` would silently halve the attempts.
macro_rules! nested_form {
    (
        $form:ident for $field:ident: $settings:path,
        check: $check:expr,
        readable { $($readable:ident: $readable_type:ty),+ $(,)? }
        plain { $($plain:ident: $plain_type:ty),+ $(,)? }
    ) => {
        struct $form {
            $($readable: $readable_type,)+
            $($plain: $plain_type,)+
        }

        impl $form {
            fn of(settings: $settings) -> Self {
                Self { $($readable: settings.$readable,)+ $($plain: settings.$plain,)+ }
            }

            fn settings(&self) -> $settings {
                $settings { $($readable: self.$readable,)+ $($plain: self.$plain,)+ }
            }
        }

        serde_settings! {
            $form,
            defaults: Self::of(Config::default().$field),
            check: |form: &Self| ($check)(form.settings()),
            readable { $($readable: $readable_type),+ }
            plain { $($plain: $plain_type),+ }
        }
    };
}

nested_form! {
    RetryForm for retry: retry::Config,
    check: Policy::new,
    readable { per_try: Option<Duration> }
    plain { attempts: NonZeroU32, delays: Delays, is_idempotent: bool }
}

nested_form! {
    BudgetForm for budget: retry::Allowance,
    check: Budget::new,
    readable { ttl: Duration }
    plain { per_thousand: u16, minimum_per_second: u32 }
}

nested_form! {
    BreakerForm for breaker: breaker::Config,
    check: |config| CircuitBreaker::new(config, ()),
    readable {
        slow_after: Option<Duration>,
        hung_after: Duration,
        half_open_for: Duration,
        open_for: Duration,
        open_for_max: Duration,
    }
    plain {
        window: Window,
        minimum_calls: u16,
        failure_percent: u8,
        slow_percent: u8,
        half_open_calls: u16,
        probes: ProbeRule,
        jitter_percent: u8,
        seed: u64,
    }
}
