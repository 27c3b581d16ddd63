//! A user with `curl` shops, and other sites try to reach the console.

use quorate_harness::wait;
use serde_json::{Value, json};

use super::Setup;
use super::console::{Console, PATIENCE_SECONDS};
use super::curl::JSON_TYPE;
use crate::http;
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    // The shop's own clients would change prices, and place orders.
    let console = &Console::start(setup, &["--rate", "0"])?;
    report.case("a repeated order is placed once, and shipped", repeat_order(console));
    report.case("a key cannot be reused for another order", reuse_key(console));
    report.case("a bad request gets a status that says so", send_bad_requests(console));
    report.case("the console refuses a foreign Origin and Host", try_foreign_sites(console));

    // Without a lag, every replica would have each write before the next request begins.
    console.act(&json!({ "action": "slow", "target": replica(console)? }))?;
    report.case("a client reads its own orders while a replica lags", read_own_orders(console));
    report.case("a client reads its own prices through the cache", read_own_prices(console));
    Ok(())
}

fn repeat_order(console: &Console) -> Result<(), String> {
    let place = |key| {
        let placed = console.curl.order(&console.shop, key, &order("twice"))?.json(202)?;
        placed["number"].as_u64().ok_or_else(|| format!("{placed} has no number"))
    };
    let number = place("repeated")?;
    ensure_equal(place("repeated")?, number)?;
    wait::until(PATIENCE_SECONDS, || {
        let page = console.curl.send(&format!("{}/orders/{number}", console.shop), &[])?;
        ensure_equal(&page.json(200)?["state"], &json!("shipped"))
    })?;
    ensure_equal(place("repeated")?, number)?;
    // A repetition that had placed an order would have taken this number.
    ensure_equal(place("next")?, number + 1)
}

fn reuse_key(console: &Console) -> Result<(), String> {
    console.curl.order(&console.shop, "reused", &order("first"))?.ensure_status(202)?;
    console.curl.order(&console.shop, "reused", &order("second"))?.ensure_status(422)
}

fn send_bad_requests(console: &Console) -> Result<(), String> {
    let order = order("without a key").to_string();
    let cases: [(&str, &[&str], u16); 5] = [
        ("/products/1000", &[], 404),
        ("/products/7", &["--request", "DELETE"], 405),
        ("/products/7", &["--header", "read-after: soon"], 400),
        ("/orders", &["--header", JSON_TYPE, "--data", &order], 400),
        ("/orders", &["--header", "idempotency-key: cut", "--data", "{\"customer\":"], 400),
    ];
    for (path, options, status) in cases {
        let response = console.curl.send(&format!("{}{path}", console.shop), options)?;
        response.ensure_status(status).map_err(|why| format!("{path} {options:?}: {why}"))?;
    }
    Ok(())
}

fn try_foreign_sites(console: &Console) -> Result<(), String> {
    let action = json!({ "action": "rate", "rate": 1 }).to_string();
    let act = |header| {
        let options = ["--header", header, "--header", JSON_TYPE, "--data", &action];
        console.curl.send(&format!("{}/api/actions", console.page), &options)
    };
    // Browsers send the first two for other sites, and the last one after DNS rebinding.
    for header in ["Origin: http://example.com", "Origin: null", "Host: example.com"] {
        let read = console.curl.send(&format!("{}/api/state", console.page), &["-H", header])?;
        for response in [read, act(header)?] {
            response.ensure_status(403).map_err(|why| format!("{header}: {why}"))?;
        }
    }
    ensure_equal(&console.state()?["rate"], &json!(0))?;

    act(&format!("Origin: {}", console.page))?.ensure_status(204)?;
    wait::until(PATIENCE_SECONDS, || ensure_equal(&console.state()?["rate"], &json!(1)))?;
    console.act(&json!({ "action": "rate", "rate": 0 }))
}

/// Returns the name of a database that is not the primary.
fn replica(console: &Console) -> Result<Value, String> {
    let state = console.state()?;
    let mut processes = http::elements(&state["processes"]).iter();
    let replica = processes.find(|process| process["status"]["role"] == "replica");
    Ok(replica.ok_or("the database has no replica")?["name"].clone())
}

fn read_own_orders(console: &Console) -> Result<(), String> {
    for round in 0..ROUNDS {
        let note = format!("round-{round}");
        let placed = console.curl.order(&console.shop, &note, &order(&note))?;
        let path = format!("/orders/{}", placed.json(202)?["number"]);
        for page in read_after(console, &path, placed.header("read-after")?)? {
            ensure_equal(&page["note"], &json!(note))?;
        }
    }
    Ok(())
}

fn read_own_prices(console: &Console) -> Result<(), String> {
    let url = format!("{}/products/7/price", console.shop);
    let mut is_cached = false;
    for price in (1_000..).take(ROUNDS) {
        let body = json!({ "price": price }).to_string();
        let changed = console.curl.send(&url, &["-X", "PUT", "-H", JSON_TYPE, "--data", &body])?;
        for page in read_after(console, "/products/7", changed.header("read-after")?)? {
            ensure_equal(&page["price"], &json!(price))?;
            is_cached |= page["source"] == "cache";
        }
    }
    ensure(is_cached, "no page came from the cache")
}

/// Reads `path` several times, so that the requests take different ways.
fn read_after(console: &Console, path: &str, position: &str) -> Result<Vec<Value>, String> {
    let urls = format!("{}{path}?read=[1-6]", console.shop);
    let responses = console.curl.send_all(&urls, &["-H", &format!("read-after: {position}")])?;
    responses.iter().map(|response| response.json(200)).collect()
}

fn order(note: &str) -> Value {
    json!({ "customer": 1, "product": 7, "quantity": 1, "note": note })
}

const ROUNDS: usize = 15;
