//! A shop under the faults of its console.

use serde_json::{Value, json};

use crate::kit::{Shop, eventually, turn};

fn form() -> Value {
    json!({ "customer": 1, "product": 7, "quantity": 1 })
}

#[test]
fn orders_survive_the_loss_of_the_zone_of_each_primary() {
    let _turn = turn();
    let shop = Shop::start(&["--rate", "60"]);
    for fault in ["kill", "cut", "suspend"] {
        let primary = shop.holder("database", "primary", "");
        let before = shop.order(&format!("before {fault}"), &form());
        shop.fault(fault, &primary.replace("database", "zone"));
        shop.holder("database", "primary", &primary);
        let during = shop.order(&format!("during {fault}"), &form());
        for order in [before, during] {
            assert_eq!(shop.finished(&order)["state"], "shipped", "{fault}");
        }
        shop.fault("heal", "all");
        eventually("three replicas in sync", || {
            let in_sync = |it: &&Value| it["status"]["facts"]["replicas in sync"] == "3";
            let is_ready = |it: &&Value| it["status"]["is_ready"] == true;
            (shop.processes().iter().filter(in_sync).filter(is_ready).count() == 3).then_some(())
        });
    }
    shop.assert_promises();
}

#[test]
fn pages_load_without_the_cache_and_the_recommender_and_never_keep_an_old_price() {
    let _turn = turn();
    let shop = Shop::start(&["--rate", "0"]);
    let page_with = |what: &str, fits: &dyn Fn(&Value) -> bool| {
        eventually(what, || Some(shop.product(7)).filter(fits))
    };
    let is_whole = |page: &Value| page["source"] == "cache" && page["recommendations"].is_array();
    page_with("a whole page", &is_whole);

    // The shards miss the change, and return with the old price in their memory.
    shop.fault("cut", "cache");
    shop.set_price(7, 4242);
    eventually("stale shards", || {
        let is_stale = |it: &&Value| it["tier"] == "cache" && it["status"]["is_ready"] == false;
        (shop.processes().iter().filter(is_stale).count() == 3).then_some(())
    });
    page_with("the new price", &|page| page["price"] == 4242);
    shop.fault("heal", "cache");
    assert_eq!(page_with("a hit", &is_whole)["price"], 4242);

    // The first shard to return may never have had the product, so ask again once all are back.
    eventually("current shards", || {
        let is_current = |it: &&Value| it["tier"] == "cache" && it["status"]["is_ready"] == true;
        (shop.processes().iter().filter(is_current).count() == 3).then_some(())
    });
    for price in [4343, 4242] {
        shop.set_price(7, price);
        page_with("a hit with the new price", &|page| is_whole(page) && page["price"] == price);
    }

    shop.fault("kill", "cache");
    shop.fault("kill", "recommender");
    let page = shop.product(7);
    assert_eq!([&page["price"], &page["recommendations"]], [&json!(4242), &Value::Null]);
    assert_eq!(page["source"], "database");
    shop.fault("heal", "all");
    page_with("a whole page", &is_whole);

    // A last replica cannot know that its price is the newest one, and says so.
    let primary = shop.holder("database", "primary", "");
    shop.fault("kill", &primary);
    shop.fault("kill", &shop.holder("database", "replica", &primary));
    assert_eq!(page_with("a marked page", &|page| page["is_stale"] == true)["price"], 4242);

    // Without any replica, the cache still has the page, and it is marked too.
    shop.fault("kill", "database");
    let page = shop.product(7);
    assert_eq!([&page["price"], &page["is_stale"]], [&json!(4242), &json!(true)]);
}

#[test]
fn flags_and_routes_reach_running_processes_and_outlast_their_service() {
    let _turn = turn();
    let shop = Shop::start(&["--rate", "0"]);
    let wait_for_recommendations = |are_shown: bool| {
        eventually("all applications", || {
            let mut pages = (0..20).map(|_| shop.product(7));
            pages.all(|page| page["recommendations"].is_array() == are_shown).then_some(())
        });
    };
    shop.act(&json!({ "action": "flag", "name": "recommendations", "is_on": false }));
    wait_for_recommendations(false);
    shop.act(&json!({ "action": "flag", "name": "recommendations", "is_on": true }));
    wait_for_recommendations(true);
    shop.act(&json!({ "action": "inject", "delay_ms": 60_000, "delay_percent": 100 }));
    wait_for_recommendations(false);

    shop.act(&json!({ "action": "canary", "percent": 10, "is_failing": true }));
    let ejection = eventually("the ejection", || {
        for _ in 0..25 {
            shop.call("GET /orders/1", &[], "");
        }
        Some(shop.state()["ejection"].clone()).filter(Value::is_object)
    });
    assert_eq!(ejection["name"], "canary-sidecar");
    let [reached, requests] = ["reached", "requests"].map(|it| ejection[it].as_u64().unwrap());
    assert!(reached.abs_diff(requests / 10) <= 5, "{ejection}");

    shop.act(&json!({ "action": "canary", "percent": 50 }));
    eventually("the canary", || (shop.product(7)["served_by"] == "canary").then_some(()));
    shop.fault("kill", "config");
    eventually("the canary", || (shop.product(7)["served_by"] == "canary").then_some(()));
    shop.fault("kill", "canary");
    assert_ne!(shop.product(7)["served_by"], "canary");
}

#[test]
fn a_scheduler_sends_forgotten_orders_and_is_fenced_after_a_pause() {
    let _turn = turn();
    let shop = Shop::start(&["--rate", "0"]);
    // The application dies between the database and the queue.
    shop.fault("kill", "queue");
    let placed = shop.order("a", &form());
    shop.fault("kill", "app");
    shop.fault("heal", "all");
    assert_eq!(shop.finished(&placed)["state"], "shipped");

    // A leader that was suspended during its write, and not before, has no write left.
    let fenced_writes = || shop.audit()["fenced_writes"].as_u64().unwrap();
    let is_fenced = (0..3).any(|_| {
        let former = shop.holder("scheduler", "leader", "");
        shop.fault("suspend", &former);
        let next = shop.holder("scheduler", "leader", &former);
        let status = |name: &str| {
            shop.processes().into_iter().find(|it| it["name"] == name).unwrap()["status"].clone()
        };
        let rounds = status(&next)["facts"]["rounds"].clone();
        eventually("a round", || (status(&next)["facts"]["rounds"] != rounds).then_some(()));
        shop.fault("heal", &former);
        eventually("a standby", || (status(&former)["role"] == "standby").then_some(()));
        fenced_writes() > 0
    });
    assert!(is_fenced);
    shop.assert_promises();
}
