//! The serde form that all configurations share.

use std::ops::Range;
use std::time::Duration;

use proptest::prelude::*;
use quorate_core::Bytes;
use quorate_core::settings::{Readable, parse_duration};

use crate::serde_laws::{assert_refused, check};

#[derive(Debug, PartialEq)]
struct Config {
    node: u64,
    election: Range<Duration>,
    lease: Option<Duration>,
    max_bytes: Option<u64>,
    max_peers: u32,
}

impl Config {
    const fn new(node: u64) -> Self {
        let second = Duration::from_secs(1);
        let election = Duration::ZERO..second;
        Self { node, election, lease: Some(second), max_bytes: Some(9), max_peers: 8 }
    }
}

quorate_core::serde_settings! {
    Config,
    defaults: Config::new(node),
    check: |config: &Config| if config.max_peers == 0 { Err("max_peers is 0") } else { Ok(()) },
    required { node: u64 }
    readable { election: Range<Duration>, lease: Option<Duration>, max_bytes: Option<u64> }
    plain { max_peers: u32 }
}

#[test]
fn durations_are_read_as_people_write_them_and_other_keys_keep_their_defaults() {
    let millis = |millis| Some(Duration::from_millis(millis));
    for (text, lease) in [
        (r#""150ms""#, millis(150)),
        (r#""1.5s""#, millis(1_500)),
        (r#""2 minutes""#, millis(120_000)),
        (r#""1h30m""#, millis(5_400_000)),
        (r#"{"secs": 2, "nanos": 0}"#, millis(2_000)),
        (r#""forever""#, Some(Duration::MAX)),
        (r#""none""#, None),
        ("null", None),
    ] {
        let config: Config =
            serde_json::from_str(&format!(r#"{{"node":1,"lease":{text}}}"#)).unwrap();
        assert_eq!(config, Config { lease, ..Config::new(1) });
    }
}

#[test]
fn mistakes_are_refused_with_their_reason() {
    for (json, reason) in [
        (r#"{"node": 1, "lease": "5M"}"#, "ambiguous"),
        ("{}", "missing field `node`"),
        (r#"{"node": 1, "max_peer": 3}"#, "unknown field `max_peer`"),
        (r#"{"node": 1, "max_peers": 0}"#, "max_peers is 0"),
        (r#"{"node": 1, "lease": 30}"#, "with its unit"),
        (r#"{"node": 1, "lease": "30"}"#, "with its unit"),
        (r#"{"node": 1, "lease": "-1s"}"#, "with its unit"),
    ] {
        assert_refused::<Config>(json, reason);
    }
}

#[test]
fn a_capital_m_is_neither_minutes_nor_months() {
    assert_eq!(parse_duration("5m"), Some(Duration::from_secs(300)));
    assert_eq!(parse_duration("5M"), None);
}

#[test]
fn a_duration_that_overflows_is_refused() {
    for seconds in ["18446744073709551615s", "18 446 744 073 709 551 615 s"] {
        assert_eq!(parse_duration(seconds), Some(Duration::from_secs(u64::MAX)));
        assert_eq!(parse_duration(&format!("{seconds} 1000ms")), None);
    }
}

#[test]
fn bytes_are_text_where_possible() {
    for (bytes, json) in [(&b"zone-a"[..], r#""zone-a""#), (b"a\xff", "[97,255]")] {
        let value = Readable(Bytes::from(bytes));
        assert_eq!(serde_json::to_string(&value).unwrap(), json);
        check(&value, 0, drop);
    }
}

proptest! {
    #[test]
    fn settings_round_trip(node: u64, end: u64, lease: Option<Duration>, max_bytes: Option<u64>) {
        let election = Duration::ZERO..Duration::from_nanos(end);
        let config = Config { node, election, lease, max_bytes, max_peers: 1 };
        check(&config, node, |read| assert!(read.max_peers > 0));
    }
}
