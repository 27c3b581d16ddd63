//! Ids from text and from names, and the types of the standard library.

#![expect(clippy::disallowed_methods, reason = "these tests are about the real clocks")]

use std::collections::BTreeSet;
use std::time::{self, Duration, SystemTime, UNIX_EPOCH};

use proptest::prelude::*;
use quorate_core::{
    Bytes, BytesMut, FetchId, Instant, NodeId, RequestId, Wall, Wire, WriteId, system,
};

#[test]
fn an_id_is_read_as_people_write_it() {
    for text in ["7", "n7", " 7\n", "\u{feff}7\r\n"] {
        assert_eq!(text.parse(), Ok(NodeId(7)), "{text:?}");
    }
    for text in ["", "n", "-1", "r7", "7.0", "cache-a", "18446744073709551616"] {
        let error = text.parse::<NodeId>().unwrap_err().to_string();
        assert_eq!(error, "invalid id: expected a whole number, such as `n7`");
    }
}

#[test]
fn the_id_of_a_name_never_changes() {
    // A separate implementation has found this pair, and computed its id.
    for name in ["node-47b7801aaba95", "node-f5123b48b6c4d"] {
        assert_eq!(NodeId::from_name(name), NodeId(6_888_315_773_092_333));
    }
}

#[test]
fn similar_names_have_different_ids() {
    let names = (0..20_000).map(|number| format!("cache-{number}:6379"));
    let ids: BTreeSet<u64> = names.map(|name| NodeId::from_name(&name).0).collect();
    assert_eq!(ids.range(1 << 52..1 << 53).count(), 20_000);
}

#[test]
fn instants_keep_their_distances_and_convert_back() {
    let now = time::Instant::now();
    let second = Duration::from_secs(1);

    for time in [now - second, now, now + second] {
        assert_eq!(time::Instant::from(Instant::from(time)), time);
        assert_eq!(Instant::from(time + second) - Instant::from(time), second);
    }
    assert!(system::now() >= Instant::from(now));
}

#[test]
fn extreme_times_convert_without_a_panic() {
    let now = time::Instant::now();
    assert!(time::Instant::from(Instant::from_nanos(0)) < now);
    assert!(time::Instant::from(Instant::from_nanos(u64::MAX)) > now);

    let second = Duration::from_secs(1);
    assert_eq!(Wall::from(UNIX_EPOCH - second), Wall(0));
    assert_eq!(Wall::from(UNIX_EPOCH + second), Wall(1_000_000_000));
    assert_eq!(Wall::from(SystemTime::from(Wall(u64::MAX)) + second), Wall(u64::MAX));
}

#[test]
fn a_panic_ends_a_replicated_section() {
    assert!(system::run_replicated(system::is_replicated));
    assert!(std::panic::catch_unwind(|| system::run_replicated(|| panic!("in apply"))).is_err());
    assert!(!system::is_replicated());
}

#[test]
fn flags_bytes_and_pairs_have_a_binary_format() {
    let value = (true, (vec![7_u8, 8], false));
    let mut bytes = encoded(&value);
    assert_eq!(bytes[..], [1, 2, 7, 8, 0]);
    assert_eq!(Wire::decode(&mut bytes), Ok(value));
    assert!(bool::decode(&mut Bytes::from_static(&[2])).is_err());
}

/// `Wire` for a second integer type would break this call, or change its bytes.
#[test]
fn a_bare_literal_is_encoded_as_u64() {
    assert_eq!(encoded(&7)[..], 7_u64.to_le_bytes());
}

fn encoded(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

proptest! {
    #[test]
    fn ids_read_their_own_text(number: u64) {
        prop_assert_eq!(NodeId(number).to_string().parse(), Ok(NodeId(number)));
        prop_assert_eq!(WriteId(number).to_string().parse(), Ok(WriteId(number)));
        prop_assert_eq!(FetchId(number).to_string().parse(), Ok(FetchId(number)));
        prop_assert_eq!(RequestId(number).to_string().parse(), Ok(RequestId(number)));
    }
}
