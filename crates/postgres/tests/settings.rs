//! Configurations in serde. These tests need no server.

use quorate_postgres::{Config, outbox, saga};
use serde_json::{from_value, json};

#[test]
fn missing_keys_keep_their_defaults() -> serde_json::Result<()> {
    let mut expected = Config::new("shop");
    expected.cleanup_interval = None;
    let config: Config = from_value(json!({"service": "shop", "cleanup_interval": "none"}))?;
    assert_eq!(config, expected);
    assert_eq!(from_value::<Config>(json!(config))?, expected);

    assert_eq!(from_value::<outbox::Config>(json!({"name": "a"}))?, outbox::Config::new("a"));
    assert_eq!(from_value::<saga::Config>(json!({}))?, saga::Config::new([]));
    Ok(())
}

#[test]
fn invalid_settings_are_refused() {
    assert!(from_value::<Config>(json!({})).is_err());
    assert!(from_value::<Config>(json!({"service": " "})).is_err());
    assert!(from_value::<Config>(json!({"service": "shop", "schema": ""})).is_err());
    assert!(from_value::<Config>(json!({"service": "shop", "lease": "1ms"})).is_err());
    assert!(from_value::<outbox::Config>(json!({"name": "a", "max_batch": 0})).is_err());
    assert!(from_value::<saga::Config>(json!({"min_pause": "0s"})).is_err());
}
