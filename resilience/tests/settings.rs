//! The serde forms: values round-trip, and reading checks the same rules as constructing.

use std::fmt::Debug;
use std::time::Duration;

use proptest::prelude::*;
use quorate_resilience::balance::{EwmaConfig, Rules};
use quorate_resilience::breaker::{self, Window};
use quorate_resilience::health::{OutlierConfig, ProbeConfig};
use quorate_resilience::retry::{self, Allowance, Class, Delays, Jitter, Policy};
use quorate_resilience::traffic::{Route, Router};
use quorate_resilience::{
    Answer, Backoff, Bulkhead, CircuitBreaker, Endpoint, Gcra, Instant, Quota, Reason, Rejected,
    hedge,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::from_str;

#[test]
fn settings_are_read_as_people_write_them() {
    let second = Duration::from_secs(1);
    assert_eq!(from_str::<Backoff>("{}").unwrap(), Backoff::default());
    assert_eq!(
        from_str::<Backoff>(r#"{"base": "1s", "cap": "1m", "max_attempts": 7}"#).unwrap(),
        Backoff::exponential(second, 60 * second).max_attempts(7)
    );
    assert_eq!(from_str::<Quota>(r#"{"cells": 5}"#).unwrap(), Quota::new(5, second, 5).unwrap());

    let route = r#"{"targets": [{"target": 1, "weight": 1}], "sticky_by": "X-User"}"#;
    assert_eq!(from_str::<Route<u8>>(route).unwrap(), Route::to(1).sticky_by("x-user"));
}

#[test]
fn invalid_settings_are_errors_that_name_the_cause() {
    fn refused<T: DeserializeOwned + Debug>(text: &str, cause: &str) {
        let error = from_str::<T>(text).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }

    refused::<Backoff>(r#"{"base": "1h"}"#, "cap is 5s");
    refused::<Backoff>(r#"{"atempts": 1}"#, "unknown field");
    refused::<Quota>(r#"{"cells": 0}"#, "cells is 0");
    refused::<Policy>(r#"{"per_try": "0s"}"#, "per_try is");
    refused::<Allowance>(r#"{"ttl": "1ns"}"#, "ttl is");
    refused::<breaker::Config>(r#"{"window": {"count": 5}}"#, "minimum_calls is");
    refused::<hedge::Config>(r#"{"percentile": 100}"#, "percentile is");
    refused::<EwmaConfig>(r#"{"half_life": "0s"}"#, "half_life is");
    refused::<OutlierConfig>(r#"{"consecutive": 0}"#, "consecutive is");
    refused::<ProbeConfig>(r#"{"timeout": "1h"}"#, "timeout is");
    refused::<Route<u8>>(r#"{"targets": []}"#, "number of targets");
}

proptest! {
    #[test]
    fn settings_are_read_back_exactly_if_they_are_valid(
        one in duration(),
        other in duration(),
        limit in prop::option::of(duration()),
        percent in 0..120_u8,
        is_idempotent: bool,
    ) {
        let jitter = Jitter::Proportional { percent };
        let delays = Delays { base: one, cap: other, jitter, ..Delays::default() };
        let config = retry::Config { delays, per_try: limit, is_idempotent, ..Default::default() };
        read_back(config, Policy::new(config).is_ok());
        round_trip(Policy::new(config).ok());
        let backoff = serde_json::to_string(&Backoff::new(delays, 7).ok())?;
        round_trip(from_str::<Option<Backoff>>(&backoff)?);

        let config = breaker::Config {
            window: Window::Time { buckets: 9.try_into()?, width: one },
            open_for_max: other,
            slow_after: limit,
            failure_percent: percent,
            ..Default::default()
        };
        read_back(config, CircuitBreaker::new(config, ()).is_ok());

        read_back(hedge::Config { window: one, ..Default::default() }, !one.is_zero());
        read_back(EwmaConfig { half_life: one, ..Default::default() }, !one.is_zero());
        round_trip(Quota::new(percent.into(), one, 3).ok());
        round_trip(Route::to(7).when_header("A", "b").sticky_by("c").with_delay(one, percent).ok());
    }

    #[test]
    fn plain_values_round_trip(time in duration(), zone: Option<u32>, number: u64) {
        round_trip(Rules { local_zone: zone, slow_start: time, ..Rules::default() });
        round_trip(Endpoint::new(number).with_weight(3));
        round_trip(Rejected::new(Reason::HalfOpen, Some(time)));
        round_trip(Class::Throttled { retry_after: Some(time) });
        round_trip(Answer::Stale { value: number, age: time });
        round_trip(breaker::State::Open { until: Instant::from_nanos(number) });
        round_trip(CircuitBreaker::new(Default::default(), ())?.snapshot(Instant::default()));
        round_trip(Bulkhead::new(3, 1)?.snapshot());
        round_trip((OutlierConfig::default(), ProbeConfig::default(), Allowance::default()));
    }

    #[test]
    fn any_bytes_give_an_error_or_a_usable_value(
        bytes in prop::collection::vec(prop_oneof![3 => 0..3_u8, 1 => any::<u8>()], 0..48),
    ) {
        if let Ok(quota) = postcard::from_bytes(&bytes) {
            Gcra::new(quota).check(Instant::default(), 1)?;
        }
        if let Ok(mut backoff) = postcard::from_bytes::<Backoff>(&bytes) {
            backoff.next_delay();
        }
        if let Ok(config) = postcard::from_bytes(&bytes) {
            CircuitBreaker::new(config, ())?;
        }
        if let Ok(route) = postcard::from_bytes::<Route<u8>>(&bytes) {
            _ = Router::new([route], 7).decide(&(), |_| true);
        }
    }
}

fn duration() -> impl Strategy<Value = Duration> {
    prop_oneof![
        1 => Just(Duration::ZERO),
        1 => Just(Duration::MAX),
        1 => any::<Duration>(),
        5 => (0..1_u64 << 40).prop_map(Duration::from_nanos),
    ]
}

fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
    read_back(value, true);
}

fn read_back<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T, is_valid: bool) {
    let json = serde_json::to_string(&value).expect("every value has a form");
    let binary = postcard::to_vec(&value).expect("every value has a form");

    let expected = is_valid.then_some(value);
    assert_eq!(from_str(&json).ok(), expected, "{json}");
    assert_eq!(postcard::from_bytes(&binary).ok(), expected);
}
