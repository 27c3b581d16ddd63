//! Operates three processes of `poll` with the program `quorate`, by the steps of the manual.

#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod load;
mod site;

use std::io::Write as _;
use std::process::Command;
use std::{env, fs, io};

use load::Load;
use site::{NODES, Site};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "campaign"]
async fn a_backup_under_load_restores_every_write_from_before() {
    let mut site = Site::new(Some("require"));
    site.bootstrap().await;
    let load = Load::start(&site.path("writer.toml"));
    load.progress().await;
    let before = load.acknowledged();
    site.quorate("backup nightly").await;
    load.progress().await;
    load.stop().await;

    for id in NODES {
        site.kill(id);
        fs::remove_dir_all(site.path(&format!("data{id}"))).unwrap();
    }
    site.restore("nightly").await;
    // The other nodes have the state too.
    site.kill(1);
    let restored: u64 = site.poll("count writer.toml tea").await.trim().parse().unwrap();
    assert!(restored >= before, "{restored} of {before} votes");
    assert_eq!(site.poll("vote writer.toml tea").await, format!("{}\n", restored + 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "campaign"]
async fn tls_is_turned_on_and_its_authority_replaced_without_a_failed_write() {
    let mut site = Site::new(None);
    site.bootstrap().await;
    let plain = Load::start(&site.path("writer.toml"));
    site.roll("accept", &plain).await;
    site.write_client_settings(true);
    let load = Load::start(&site.path("writer.toml"));
    let mut written = plain.stop().await;
    site.roll("dial", &load).await;
    site.roll("require", &load).await;

    site.quorate("certs --domain poll.example --nodes 1,2,3 --out new --days 700").await;
    let [old, new] = ["certs", "new"].map(|from| site.read(&format!("{from}/ca.pem")));
    site.replace("certs/ca.pem", &(old + &new));
    site.wait_for_renewals(1, &load).await;
    for name in ["n1", "n2", "n3", "writer", "admin"] {
        for file in [format!("{name}.pem"), format!("{name}.key")] {
            site.replace(&format!("certs/{file}"), &site.read(&format!("new/{file}")));
        }
    }
    site.wait_for_renewals(2, &load).await;
    site.replace("certs/ca.pem", &new);
    site.wait_for_renewals(3, &load).await;

    written += load.stop().await;
    assert_eq!(site.poll("count writer.toml tea").await, format!("{written}\n"));
    assert_eq!(site.wait_until_healthy().await.matches("699 days").count(), 3);
    for id in NODES {
        let log = site.read(&format!("n{id}.log"));
        assert!(!log.contains("tea") && !log.contains("PRIVATE KEY"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_certificates_are_refused_counted_and_logged() {
    let mut site = Site::new(Some("require"));
    site.bootstrap().await;
    site.quorate("certs --domain poll.example --nodes 1 --out other").await;
    let writer = site.read("writer.toml").replace("timeout = \"30s\"", "timeout = \"2s\"");
    let (plain, _) = writer.split_once("[tls]").unwrap();
    let cases = [
        (plain.to_owned(), "connection refused", "TLS"),
        (writer.replace("certs/writer", "other/writer"), "connection refused", "UnknownIssuer"),
        (writer.replace("certs/writer", "certs/reader"), "call refused", "reader.poll.example"),
    ];
    for (settings, event, reason) in cases {
        site.replace("wrong.toml", &settings);
        assert_eq!(site.try_poll("vote wrong.toml tea").await, None);
        site.wait_for_line(&[event, reason]).await;
    }
    assert_eq!(site.poll("count writer.toml tea").await, "0\n");
    let status: serde_json::Value =
        serde_json::from_str(&site.quorate("status --json").await).unwrap();
    for counter in ["refused_connections", "refused_calls"] {
        let nodes = status["parts"]["main"]["nodes"].as_array().unwrap();
        assert!(nodes.iter().any(|node| node["status"][counter] != 0), "{counter}: {status}");
    }

    site.terminate(3).await;
    site.replace("n3.toml", &site.read("n3.toml").replace("certs/n3", "certs/n2"));
    assert_eq!(site.try_poll("node n3.toml").await, None);
    site.wait_for_line(&["lacks the DNS name n3.poll.example"]).await;
}

#[test]
fn the_settings_beside_the_example_are_valid() {
    let path = |name: &str| format!("{}/{name}", env!("CARGO_MANIFEST_DIR"));
    assert!(quorate::Config::from_file(path("node.toml")).unwrap().tls.is_some());
    assert!(quorate::ClientConfig::from_file(path("client.toml")).unwrap().tls.is_some());
}

#[test]
fn the_settings_in_the_manifest_are_valid_and_take_ipv6() {
    let (_, rest) = include_str!("../statefulset.yml").split_once("node.toml: |").unwrap();
    let (settings, _) = rest.split_once("---").unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("node = \"poll-4\"{settings}")).unwrap();

    let config = quorate::Config::from_file(&file).unwrap();
    assert_eq!(config.peers[&config.node], "poll-4.poll:7100");
    for address in [config.listen, config.client_address, config.http_address] {
        assert!(address.unwrap().starts_with("[::]:"));
    }
}

#[test]
fn the_alert_rules_fire_for_stopped_nodes_and_for_waiting_work() {
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/alerts.yml");
    match Command::new("promtool").args(["test", "rules", cases]).status() {
        Ok(status) => assert!(status.success()),
        Err(error) => {
            let reason = format!("promtool is missing ({error}): install the package prometheus");
            assert!(env::var_os("REQUIRE_PROMTOOL").is_none(), "{reason}");
            // The test harness would hide the output of `eprintln`.
            _ = writeln!(io::stderr(), "skipped the alert rules: {reason}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unit_restarts_a_node_unless_it_needs_an_operator() {
    let mut site = Site::new(None);
    let is_restarted = |site: &Site| {
        let code = site.exit_code("node n2.toml");
        assert_ne!(code, 0);
        !include_str!("../poll.service").contains(&format!("RestartPreventExitStatus={code}\n"))
    };

    // The directory cannot be made, as on a full disk.
    fs::write(site.path("data2"), "").unwrap();
    assert!(is_restarted(&site));

    fs::remove_file(site.path("data2")).unwrap();
    site.bootstrap().await;
    for id in NODES {
        site.kill(id);
    }
    fs::remove_dir_all(site.path("data2")).unwrap();
    fs::rename(site.path("data1"), site.path("data2")).unwrap();
    assert!(!is_restarted(&site));
}
