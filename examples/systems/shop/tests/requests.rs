//! A healthy shop: its orders, prices, traces and metrics, and the guards of its console.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::{fs, thread};

use serde_json::{Value, json};

use crate::http::{Message, call, get};
use crate::kit::{Shop, eventually, turn};

#[test]
fn an_order_is_placed_once_and_read_by_its_client() {
    let _turn = turn();
    let shop = Shop::start(&["--rate", "0"]);
    let form = json!({ "customer": 1, "product": 7, "quantity": 2, "note": "<b>\"t\u{e9}\"</b>" });
    let placed = shop.order("a", &form);
    assert_eq!((placed.status(), placed.json()), (202, json!({ "number": 1 })));
    assert_eq!(shop.read_after(&placed, "/orders/1")["note"], form["note"]);
    assert_eq!(shop.order("a", &form).json(), placed.json());
    assert_eq!(
        shop.order("a", &json!({ "customer": 1, "product": 8, "quantity": 2 })).status(),
        422
    );
    assert_eq!(shop.finished(&placed)["state"], "shipped");

    let homeless = shop.order("a", &json!({ "customer": 49, "product": 7, "quantity": 1 }));
    let cancelled = shop.finished(&homeless);
    assert_eq!(
        [&cancelled["state"], &cancelled["reason"]],
        ["cancelled", "the customer has no address"]
    );

    for price in 1..=20 {
        eventually("a cached price", || (shop.product(7)["source"] == "cache").then_some(()));
        assert_eq!(shop.read_after(&shop.set_price(7, price), "/products/7")["price"], price);
    }
    // No replica and no cache has this position, so none may answer.
    for request in ["GET /products/7", "GET /orders/1"] {
        assert!(call(shop.address, request, &["read-after: 999999999"], "").status() >= 500);
    }
    assert_bad_requests_are_explained(&shop);
    shop.assert_promises();
}

fn assert_bad_requests_are_explained(shop: &Shop) {
    let key: &[&str] = &["idempotency-key: b"];
    let long_note = json!({ "customer": 1, "product": 1, "quantity": 1, "note": "x".repeat(201) });
    let long_note = long_note.to_string();
    let huge_note = long_note.replace('x', &"x".repeat(300));
    let cases = [
        ("POST /orders", key, huge_note.as_str(), 400, "200 bytes"),
        ("GET /", &[][..], "", 404, "/products/ID"),
        ("GET /products/1000", &[], "", 404, "0 to 999"),
        ("GET /products/1", &["read-after: soon"], "", 400, "read-after"),
        ("GET /orders/0", &[], "", 404, "no order"),
        ("DELETE /orders/1", &[], "", 405, "POST /orders"),
        ("PUT /products/1/price", &[], r#"{"price":0}"#, 400, "cents"),
        ("PUT /products/1/price", &[], r#"{"prize":5}"#, 400, "prize"),
        ("POST /orders", &[], "{}", 400, "idempotency-key"),
        ("POST /orders", key, r#"{"customer":1000,"product":1,"quantity":1}"#, 400, "0 to 999"),
        ("POST /orders", key, r#"{"customer":1,"product":1,"quantity":0}"#, 400, "quantity"),
        ("POST /orders", key, &long_note, 400, "200 bytes"),
        ("PUT /products/1/price", &[], "\u{feff}{\"price\":5}\r\n", 200, "\"price\":5"),
    ];
    for (request, headers, body, status, text) in cases {
        let response = shop.call(request, headers, body);
        assert!(response.status() == status && response.body.contains(text), "{response:?}");
    }
}

/// Returns the address of a collector, and the spans that it gets.
fn collector() -> (String, Receiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/api/v2/spans", listener.local_addr().unwrap());
    let (sender, spans) = mpsc::channel();
    let collect = move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let Some(request) = Message::read(&mut BufReader::new(&stream)) else { continue };
            _ = stream.write_all(b"HTTP/1.1 202 Accepted\r\nconnection: close\r\n\r\n");
            for span in serde_json::from_str::<Vec<Value>>(&request.body).unwrap_or_default() {
                _ = sender.send(span);
            }
        }
    };
    thread::Builder::new().spawn(collect).unwrap();
    (url, spans)
}

#[test]
fn an_order_shows_in_one_trace_in_the_logs_and_in_the_metrics() {
    let _turn = turn();
    let (url, collected) = collector();
    let shop = Shop::start(&["--rate", "0", "--zipkin", &url]);
    // A repeat under the same key would have another trace than its job.
    let mut keys = (1..).map(|key| format!("idempotency-key: {key}"));
    let placed = eventually("an order", || {
        let form = r#"{"customer":1,"product":7,"quantity":1}"#;
        Some(call(shop.address, "POST /orders", &[&keys.next()?], form))
            .filter(|response| response.status() == 202)
    });
    let trace = placed.header("trace-id").unwrap();

    let mut spans = BTreeMap::new();
    let path = eventually("the spans up to the settlement", || {
        collected.try_iter().filter(|span| span["traceId"] == trace).find_map(|span| {
            spans.insert(span["id"].to_string(), span);
            path_to_settlement(&spans)
        })
    });
    let tiers: Vec<_> = path.iter().map(|name| name.trim_end_matches(['a', 'b', 'c'])).collect();
    assert_eq!(tiers, ["balancer", "app-sidecar-", "app-", "worker-", "database-"]);
    for process in &path[..4] {
        eventually("a line with the trace", || {
            let log = fs::read_to_string(shop.logs.join(format!("{process}.log"))).unwrap();
            let whole_lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
            let mut lines = whole_lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
            lines.find(|line| line["span"]["trace_id"] == trace)
        });
    }

    let mut tiers = BTreeSet::new();
    let mut shipped = 0_u64;
    for target in get(shop.page, "/api/targets").json().as_array().unwrap() {
        let metrics = get(target["targets"][0].as_str().unwrap().parse().unwrap(), "/metrics").body;
        assert!(metrics.contains("\nshop_is_ready "), "{target}");
        let count = metrics.lines().find_map(|line| line.strip_prefix("shop_shipped_total "));
        shipped += count.map_or(0, |count| count.parse().unwrap());
        tiers.insert(target["labels"]["tier"].to_string());
    }
    assert_eq!(tiers.len(), 12);
    assert!(shipped >= 1);
    assert_console_is_guarded(&shop);
}

/// Returns the processes from the root of a trace to the write of the saga's last step.
fn path_to_settlement(spans: &BTreeMap<String, Value>) -> Option<Vec<String>> {
    let parent = |span: &Value| spans.get(&span["parentId"].to_string());
    let is_settlement = |span: &&Value| parent(span).is_some_and(|it| it["name"] == "settle");
    let mut span = spans.values().find(is_settlement)?;
    let mut path = Vec::new();
    loop {
        path.insert(0, span["localEndpoint"]["serviceName"].as_str()?.to_owned());
        if span["parentId"].is_null() {
            path.dedup();
            return Some(path);
        }
        span = parent(span)?;
    }
}

fn assert_console_is_guarded(shop: &Shop) {
    let json = "content-type: application/json";
    let own = format!("origin: http://{}", shop.page);
    let kill = r#"{"action":"kill","target":"all"}"#;
    let cases = [
        (&[json, "origin: http://127.0.0.1:1"][..], kill, 403),
        (&[json, "origin: null"], kill, 403),
        (&[json, "sec-fetch-site: same-site"], kill, 403),
        (&[json, "host: shop.example", "origin: http://shop.example"], kill, 403),
        (&[json, "host: 127.0.0.1.example"], kill, 403),
        (&["content-type: text/plain"], kill, 415),
        (&[json], r#"{"action":"kill","target":"zone-d"}"#, 400),
        (&[json], r#"{"action":"canary","percent":101}"#, 400),
        (&[json], r#"{"action":"rate","rate":20001}"#, 400),
        (&[json, &own], r#"{"action":"rate","rate":0}"#, 204),
    ];
    for (headers, body, status) in cases {
        let response = call(shop.page, "POST /api/actions", headers, body);
        assert_eq!(response.status(), status, "{headers:?} {body}");
    }
    assert_eq!(call(shop.page, "GET /api/state", &["host: shop.example"], "").status(), 403);
    assert_eq!(get(shop.page, "/book/../../Cargo.toml").status(), 404);
    assert!(get(shop.page, "/").header("content-security-policy").is_some());
    for process in shop.processes() {
        assert_ne!(process["condition"], "killed");
        let page = get(shop.page, &format!("/book/{}", process["book"].as_str().unwrap()));
        assert!(page.body.contains("<h1>"), "{process}");
    }
}
