//! The directories of the releases.

use std::fs;
use std::path::Path;

use quorate_harness::Signal;
use quorate_systems::releases::{Release, Stored};
use serde_json::{Value, json};

use crate::kit::{PROGRAM, Shop, eventually, turn};

#[test]
fn shop_opens_stored_directories() {
    let _turn = turn();
    for stored in Stored::all(PACKAGE) {
        let data = tempfile::tempdir().unwrap();
        stored.unpack(data.path()).unwrap();
        assert_whole(data.path(), &stored.contents().unwrap());
    }
}

#[test]
#[ignore = "`cargo xtask compat record` builds the release"]
fn shop_records_missing_directories() {
    let _turn = turn();
    let release = Release::from_environment().unwrap();
    let stored = Stored::new(PACKAGE, release.commit());
    if stored.exists() {
        return;
    }

    let data = tempfile::tempdir().unwrap();
    let contents = populate(&release, data.path());
    // The output of the processes has paths of this machine.
    fs::remove_dir_all(data.path().join("logs")).unwrap();
    stored.pack(data.path(), &contents).unwrap();
}

/// Lets `release` finish some orders, and leave one open. Returns the contents without that one.
fn populate(release: &Release, data: &Path) -> String {
    let mut shop = Shop::start_program(&release.program(PROGRAM), &arguments(data));
    shop.set_price(PRODUCT, PRICE);
    for number in 1..=FINISHED_ORDERS {
        let placed = shop.order(&format!("order {number}"), &form(number));
        assert_eq!(shop.finished(&placed)["state"], "shipped");
    }
    let contents = eventually("the finished orders", || contents(&shop));

    shop.fault("kill", "worker");
    let placed = shop.order("open", &form(1));
    let path = format!("/orders/{}", FINISHED_ORDERS + 1);
    assert_eq!(shop.read_after(&placed, &path)["state"], "open");
    shop.program.end(Signal::Terminate);
    contents
}

/// Starts today's program on the directory that `populate` has written.
fn assert_whole(data: &Path, expected: &str) {
    let shop = Shop::start(&arguments(data));
    assert_eq!(eventually("the finished orders", || contents(&shop)), expected);

    // A repeated idempotency key finds the open order, which today's workers finish.
    let repeated = shop.order("open", &form(1));
    let order = shop.finished(&repeated);
    assert_eq!(order["number"], FINISHED_ORDERS + 1);
    assert_eq!(order["state"], "shipped");

    let placed = shop.order("today", &form(2));
    assert_eq!(shop.finished(&placed)["total"], 2 * PRICE);
    shop.assert_promises();
    assert_eq!(shop.audit()["shipped"], FINISHED_ORDERS + 2);
}

/// Returns the finished orders, or `None` while a replica that lags has answered.
fn contents(shop: &Shop) -> Option<String> {
    let mut lines = String::new();
    for number in 1..=FINISHED_ORDERS {
        let order = shop.call(&format!("GET /orders/{number}"), &[], "").json();
        if order["state"] != "shipped" {
            return None;
        }
        lines.push_str(&format!("{order}\n"));
    }
    Some(lines)
}

fn arguments(data: &Path) -> [&str; 4] {
    ["--rate", "0", "--data", data.to_str().unwrap()]
}

fn form(quantity: u64) -> Value {
    json!({ "customer": quantity, "product": PRODUCT, "quantity": quantity, "note": "a note" })
}

const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
const PRODUCT: u32 = 3;
const PRICE: u64 = 42;
const FINISHED_ORDERS: u64 = 3;
