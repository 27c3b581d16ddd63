//! The settings file of a host.

use std::fs;

use quorate::{Config, Host, NodeId};

use crate::server::notes::open;

const HEAD: &str = "node = 1\ndata = \"data\"\npeers = { 1 = \"127.0.0.1:0\" }\n\n";

#[tokio::test]
async fn a_part_has_its_table_and_each_mistake_names_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    let read = |rest: &str| {
        fs::write(&path, format!("{HEAD}{rest}")).unwrap();
        Config::from_file(&path)
    };

    let mistakes = [
        ("trust_network = true", ":5: `trust_network`: the key is unknown"),
        ("[parts]\nnotes = 1", ":6: `parts.notes`: the key is unknown"),
        ("[parts.notes]\nmembers = 1", ":6: `members`: expected a list"),
    ];
    for (rest, text) in mistakes {
        let error = read(rest).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }

    let tables = "[parts.notes]\nmembers = [1]\ndata = \"old\"\n[parts.typo]\nmax_request = 1";
    let config = read(tables).unwrap();
    assert_eq!(config.parts["notes"].members, Some([NodeId(1)].into()));
    let host = Host::start(config).await.unwrap();
    host.init().await.unwrap();
    open(&host, "notes").await.unwrap();
    assert_eq!(fs::read(directory.path().join("old/PART")).unwrap(), b"1 notes notes 1 active\n");

    let error = open(&host, "typo").await.unwrap_err().to_string();
    assert!(error.contains(":9: `max_request`: the key is unknown"), "{error}");
    host.stop().await;
}
