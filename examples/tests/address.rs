//! The addresses in the arguments of examples.

use quorate_examples::address::{resolve, resolve_first};

#[test]
fn addresses_are_read_as_people_write_them_or_refused_with_the_reason() {
    for (text, expected) in [(" 127.0.0.1:0 ", "127.0.0.1:0"), ("::1:7301", "[::1]:7301")] {
        assert_eq!(resolve_first(text).unwrap().to_string(), expected);
    }
    let named = resolve(" localhost:7301").unwrap();
    assert!(named.iter().any(|address| address.ip().is_loopback() && address.port() == 7301));
    for (text, reason) in [("localhost", "it has no port"), ("udp://localhost:1", "it is a URL")] {
        let error = resolve(text).unwrap_err();
        assert!(error.starts_with(reason), "{error}");
    }
}
