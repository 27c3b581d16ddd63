//! The keys, quotas, costs and headers of the layers that limit rates.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

use http::{HeaderMap, HeaderValue, Response};
use quorate_resilience::http::{Layer as _, Proxies, RateLimitLayer, SharedLimitLayer};
use quorate_resilience::rate::shared::MemoryStore;
use quorate_resilience::{KeyedRateLimiter, Quota, SharedLimiter};
use quorate_sim::VirtualTime;

use super::script::{Server, request, send};

#[test]
fn only_trusted_proxies_name_the_client() {
    let proxies: Proxies =
        "\u{feff}10.0.0.0/8,\r\n 192.0.2.1 fd00::/8 ::ffff:172.16.0.0/108".parse().unwrap();
    let cases: [(&str, &[&[u8]], &str); 16] = [
        ("203.0.113.9", &[b"198.51.100.7"], "203.0.113.9"),
        ("10.0.0.1", &[], "10.0.0.1"),
        ("10.0.0.1", &[b"198.51.100.7"], "198.51.100.7"),
        ("::ffff:10.0.0.1", &[b"198.51.100.7:4711"], "198.51.100.7"),
        ("fd00::1", &[b"[2001:db8::7]:4711"], "2001:db8::"),
        ("10.0.0.1", &[b"1.1.1.1, 198.51.100.7, 192.0.2.1"], "198.51.100.7"),
        ("10.0.0.1", &[b"1.1.1.1", b"198.51.100.7"], "198.51.100.7"),
        ("10.0.0.1", &[b"10.0.0.2, 198.51.100.7"], "198.51.100.7"),
        ("10.0.0.1", &[b"\xff\xfe, 198.51.100.7"], "198.51.100.7"),
        ("10.0.0.1", &[b"1.1.1.1, unknown"], "10.0.0.1"),
        ("10.0.0.1", &[b"[2001:db8::7]"], "2001:db8::"),
        ("10.0.0.1", &[b"2001:db8:1:2:3:4:5:6:51234"], "2001:db8:1:2::"),
        ("10.0.0.1", &[b"::ffff:198.51.100.7:51234"], "198.51.100.7"),
        ("10.0.0.1", &[b"198.51.100.7,"], "198.51.100.7"),
        ("10.0.0.1", &[b"198.51.100.7", b""], "198.51.100.7"),
        ("172.16.0.1", &[b"198.51.100.7"], "198.51.100.7"),
    ];
    for (peer, lines, expected) in cases {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append("x-forwarded-for", HeaderValue::from_bytes(line).unwrap());
        }
        let peer = peer.parse().unwrap();
        assert_eq!(proxies.client(peer, &headers).to_string(), expected, "{headers:?}");
        assert_eq!(Proxies::default().client(peer, &headers), peer.into());
    }
    assert_eq!("10.0.0.1, proxy".parse::<Proxies>().unwrap_err().position, 2);
}

fn quota(head: &http::request::Parts) -> Quota {
    Quota::per_minute(if head.headers.contains_key("paid") { 60 } else { 6 })
}

fn cost(head: &http::request::Parts) -> u32 {
    head.headers.get("cost").map_or(1, |cost| cost.to_str().unwrap().parse().unwrap())
}

fn describe<B>(response: &Response<B>) -> String {
    let names = ["ratelimit-limit", "ratelimit-remaining", "ratelimit-reset", "retry-after"];
    let value = |name| response.headers().get(name).map_or("-", |it| it.to_str().unwrap());
    format!("{} {}", response.status().as_u16(), names.map(value).join(" "))
}

#[test]
fn both_layers_take_quota_and_cost_from_the_request_and_report_the_rest() {
    let time = VirtualTime::new();
    let local = KeyedRateLimiter::per_minute(1).with_timer(time.timer());
    let local = RateLimitLayer::new(local, |_| ()).quota(quota).cost(cost).with_headers();

    let config = quorate_resilience::rate::shared::Config::new("api", Quota::per_minute(1));
    let store = MemoryStore::with_timer(time.timer());
    let shared = SharedLimiter::with_timer(store, config, time.timer()).unwrap();
    let shared = SharedLimitLayer::new(shared, |_| Some("")).quota(quota).cost(cost).with_headers();

    for (head, expected) in [
        ("GET", "200 6 5 10 -"),
        ("GET; cost=7", "429 - - - -"),
        ("GET; paid=1; cost=10", "200 60 40 20 -"),
        ("GET; cost=4", "200 6 0 60 -"),
        ("GET; cost=2", "429 6 0 - 20"),
    ] {
        let server = Server::new("200", "");
        let response = send(local.layer(server.clone()), request(head, "")).unwrap();
        assert_eq!(describe(&response), expected, "{head}");
        let response = send(shared.layer(server), request(head, "")).unwrap();
        assert_eq!(describe(&response), expected, "shared: {head}");
    }
}

#[test]
fn nested_layers_report_the_quota_with_the_fewest_cells_left() {
    let timer = VirtualTime::new().timer();
    let limit = |calls| {
        RateLimitLayer::new(KeyedRateLimiter::per_minute(calls).with_timer(timer.clone()), |_| ())
    };
    for [outer, inner] in [[2, 60], [60, 2]] {
        let layers = (limit(outer).with_headers(), limit(inner).with_headers());
        let response = send(layers.layer(Server::new("200", "")), request("GET", "")).unwrap();
        assert_eq!(describe(&response), "200 2 1 30 -");
    }

    let silent = send(limit(2).layer(Server::new("200", "")), request("GET", "")).unwrap();
    assert_eq!(describe(&silent), "200 - - - -");
}
