//! Starts, restarts, ends and mistakes of an operator.

use std::fs;
use std::net::TcpListener;

use quorate_harness::Signal;
use serde_json::json;

use crate::http::call;
use crate::kit::{ANY_PORTS, Shop, command, eventually, turn};

fn assert_refused(arguments: &[&str], reason: &str) {
    let output = command(arguments).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), error.lines().count()), (Some(1), 1), "{error}");
    assert!(error.contains(reason), "{error}");
}

/// Only Linux tells whether a process that is not our child has ended.
fn wait_for_end(pids: &[u64]) {
    for pid in pids {
        eventually("the end of a process", || {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            (status.is_empty() || status.contains("(zombie)")).then_some(())
        });
    }
}

fn pids(shop: &Shop) -> Vec<u64> {
    let pids: Vec<_> = shop.processes().iter().filter_map(|it| it["pid"].as_u64()).collect();
    assert!(pids.len() >= 31);
    pids
}

#[test]
fn a_killed_console_leaves_no_process_and_its_data_opens_again() {
    let _turn = turn();
    let directory = tempfile::tempdir().unwrap();
    let data = ["--rate", "0", "--data", directory.path().to_str().unwrap()];
    let mut shop = Shop::start(&data);
    assert_refused(&[&ANY_PORTS[..], &data].concat(), "stop it first");
    shop.act(&json!({ "action": "canary", "percent": 100 }));
    shop.set_price(3, 4242);
    shop.fault("suspend", "worker");
    let placed = shop.order("a", &json!({ "customer": 1, "product": 3, "quantity": 2 }));
    let children = pids(&shop);
    shop.program.end(Signal::Kill);
    wait_for_end(&children);

    let mut shop = Shop::start(&data);
    let order = shop.finished(&placed);
    assert_eq!([&order["state"], &order["total"]], [&json!("shipped"), &json!(8484)]);
    shop.assert_promises();
    shop.program.end(Signal::Terminate);

    let path = |name: &str| directory.path().join(name);
    fs::remove_dir_all(path("database-a")).unwrap();
    let mut shop = Shop::start(&data);
    assert_eq!(shop.finished(&placed)["state"], "shipped");
    shop.program.end(Signal::Terminate);

    let arguments = [&ANY_PORTS[..], &data].concat();
    fs::remove_dir_all(path("queue-a")).unwrap();
    fs::rename(path("worker-a"), path("queue-a")).unwrap();
    assert_refused(&arguments, &format!("remove {}", path("queue-a").display()));
    for name in ["database-a", "database-c"] {
        fs::remove_dir_all(path(name)).unwrap();
    }
    assert_refused(&arguments, "lacks database-a, database-c");
}

#[test]
fn a_lost_tier_is_not_healed_and_an_interrupt_leaves_nothing() {
    let _turn = turn();
    let mut shop = Shop::start(&[]);
    shop.fault("suspend", "zone-a");
    let children = pids(&shop);

    // A queue that began anew would have none of the jobs, and no client would accept it.
    shop.fault("kill", "queue");
    for name in ["queue-a", "queue-b", "queue-c"] {
        fs::remove_dir_all(shop.logs.with_file_name(name)).unwrap();
    }
    let heal = r#"{"action":"heal","target":"queue"}"#;
    let refusal = call(shop.page, "POST /api/actions", &["content-type: application/json"], heal);
    assert!(refusal.body.contains("lacks queue-a, queue-b, queue-c"), "{refusal:?}");

    assert!(shop.program.end(Signal::Interrupt).success());
    wait_for_end(&children);
    assert!(!shop.logs.parent().unwrap().exists());
}

#[test]
fn a_mistake_of_the_operator_gives_one_line() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    assert_refused(&["--listen", &taken, "--page", "127.0.0.1:0"], &taken);
    assert_refused(&["--listen", "127.0.0.1:0", "--page", &taken], &taken);

    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("photos")).unwrap();
    let data = ["--data", directory.path().to_str().unwrap()];
    assert_refused(&[&ANY_PORTS[..], &data].concat(), "another program");

    let public = command(&["--page", "0.0.0.0:0"]).output().unwrap();
    assert!(String::from_utf8(public.stderr).unwrap().contains("no authentication"));
}
