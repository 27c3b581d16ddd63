//! The serde forms of the settings and counters.

use std::time::Duration;

use proptest::prelude::*;
use quorate_pool::{Config, Stats};

#[test]
fn missing_keys_of_nested_tables_keep_the_defaults_of_a_pool() {
    let text = r#"{"retry": {"per_try": "1s"}, "budget": {}, "breaker": {"open_for": "2s"}}"#;
    let found: Config = serde_json::from_str(text).unwrap();

    let mut expected = Config::default();
    expected.retry.per_try = Some(Duration::from_secs(1));
    expected.breaker.open_for = Duration::from_secs(2);
    assert_eq!(format!("{found:?}"), format!("{expected:?}"));
}

#[test]
fn invalid_settings_are_errors() {
    for text in [
        r#"{"timout": "1s"}"#,
        r#"{"max_candidates": 0}"#,
        r#"{"retry": {"per_try": "0s"}}"#,
        r#"{"budget": {"per_thousand": 1001}}"#,
        r#"{"breaker": {"open_for": "11s"}}"#,
    ] {
        assert!(serde_json::from_str::<Config>(text).is_err(), "{text}");
    }
}

proptest! {
    #[test]
    fn settings_round_trip(timeout: Duration, minimum: u32, percent in 1..=100_u8) {
        let mut config = Config::default();
        config.timeout = timeout;
        config.rpc.ping_interval = timeout;
        config.budget.minimum_per_second = minimum;
        config.breaker.failure_percent = percent;

        let json: Config = serde_json::from_str(&serde_json::to_string(&config)?)?;
        let binary: Config = postcard::from_bytes(&postcard::to_vec(&config)?)?;
        prop_assert_eq!(format!("{json:?}"), format!("{config:?}"));
        prop_assert_eq!(format!("{binary:?}"), format!("{config:?}"));
    }

    #[test]
    fn counters_round_trip(calls: u64) {
        let mut stats = Stats::default();
        stats.calls = calls;
        prop_assert_eq!(stats, serde_json::from_str(&serde_json::to_string(&stats)?)?);
        prop_assert_eq!(stats, postcard::from_bytes(&postcard::to_vec(&stats)?)?);
    }
}
