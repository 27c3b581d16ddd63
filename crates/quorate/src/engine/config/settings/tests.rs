//! These tests pass the environment as a value, because changing the real one needs `unsafe`.

use std::time::Duration;

use quorate_core::NodeId;

use super::{ClientConfig, Reader};
use crate::Config;

const LEAST: &str = "node = 1\ndata = \"data\"\n[peers]\n1 = \"a:1\"\nn2 = \"b:1\"\n";

/// Reads `text` as a file. An error is returned as a text without the directory.
fn read(text: impl AsRef<[u8]>, variables: &[(&str, &str)]) -> Result<Config, String> {
    let directory = tempfile::tempdir().expect("there is room for a directory");
    let path = directory.path().join("node.toml");
    std::fs::write(&path, text).expect("there is room for a file");
    let environment = variables.iter().map(|(name, it)| ((*name).into(), (*it).into())).collect();
    let prefix = format!("{}{}", directory.path().display(), std::path::MAIN_SEPARATOR);
    let mut config = Reader::open_in(&path, "QUORATE_", environment)
        .and_then(Config::read)
        .map_err(|error| with_source(&error).replace(&prefix, ""))?;
    if let Ok(relative) = config.data.strip_prefix(directory.path()) {
        config.data = std::path::Path::new("beside the file").join(relative);
    }
    Ok(config)
}

#[test]
fn a_template_gives_the_peers_and_a_host_name_the_id() {
    let text = "data = \"d\"\npeers = \"db-{n}.db:7100\"\nreplicas = 2\nfirst = 1\n";
    let config = read(text, &[("QUORATE_NODE", "my-db-4.db.svc")]).unwrap();
    assert!(config.peers.keys().eq(&[1, 2, 4].map(NodeId)));
    assert_eq!(config.peers[&config.node], "db-4.db:7100");

    let mistakes = [
        (text.replace("{n}", "1"), "expected an address with {n}"),
        (text.replace("= 2", "= 0"), "from 1 to 240"),
        (text.replace("replicas = 2", ""), "lacks the setting `replicas`"),
        (format!("replicas = 3\n{LEAST}"), "`replicas`"),
    ];
    for (text, reason) in mistakes {
        let error = read(text, &[("QUORATE_NODE", "1")]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[cfg(feature = "tls")]
#[test]
fn a_given_id_beats_the_host_name_also_with_tls() {
    let text = "node = 239\ndata = 'd'\npeers = 'db-{n}:7100'\nreplicas = 2\n\
                [tls]\ndomain = 'db'\nauthorities = 'a'\ncertificate = 'c'\nkey = 'k'\n";
    assert_eq!(read(text, &[]).unwrap().node, NodeId(239));
}

#[test]
fn a_schedule_has_defaults_and_keeps_its_url() {
    let config = read(format!("{LEAST}[backup]\nto = \"s3://a/b\"\nkeep = 2"), &[]).unwrap();
    let schedule = config.backup.unwrap();
    assert_eq!((&*schedule.to, schedule.every.as_secs(), schedule.keep), ("s3://a/b", 3600, 2));
    let without_place = read(format!("{LEAST}[backup]"), &[]).unwrap();
    assert!(without_place.check().unwrap_err().to_string().contains("name a directory"));
}

fn with_source(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

fn least() -> Config {
    let peers = [(NodeId(1), "a:1"), (NodeId(2), "b:1")];
    let mut config = Config::new(NodeId(1), "beside the file/data", peers);
    config.founding = crate::host::Founding::ByInit;
    config
}

#[test]
fn each_field_has_a_setting_and_a_variable() {
    let mut expected = least();
    expected.listen = Some("0.0.0.0:1".to_owned());
    expected.client_address = Some("0.0.0.0:2".to_owned());
    expected.trusts_network = true;
    expected.cluster = "7".to_owned();
    expected.request_timeout = Duration::from_secs(90);
    expected.max_requests = 10_000;
    expected.election_timeout = Duration::from_millis(1500)..Duration::from_secs(3);
    expected.heartbeat_interval = Duration::from_millis(50);
    expected.lease_reads = true;
    expected.max_command_bytes = 65_536;
    expected.program = Some(16);
    expected.copy_bytes_per_second = 5 << 20;
    expected.check_interval = Duration::from_secs(7200);
    let rows = [
        ("listen", "\"0.0.0.0:1\"", "0.0.0.0:1"),
        ("client_address", "\"0.0.0.0:2\"", "0.0.0.0:2"),
        ("trusts_network", "true", "TRUE"),
        ("cluster", "7", "7"),
        ("request_timeout", "\"1m 30s\"", "90s"),
        ("max_requests", "10_000", "10000"),
        ("election_timeout", "\"1.5s\"", "1500ms"),
        ("heartbeat_interval", "\"50 ms\"", "50ms"),
        ("lease_reads", "true", "1"),
        ("max_command_bytes", "\"64 KiB\"", "65536"),
        ("program", "0x10", "16"),
        ("copy_bytes_per_second", "\"5 MiB\"", "5MiB"),
        ("check_interval", "\"2h\"", "2 hours"),
    ];
    let file = rows.map(|(key, value, _)| format!("{key} = {value}\n")).concat();
    assert_eq!(read(file + LEAST, &[]), Ok(expected.clone()));
    let names = rows.map(|(key, ..)| format!("QUORATE_{}", key.to_uppercase()));
    let variables: Vec<_> = names.iter().zip(rows).map(|(name, row)| (&**name, row.2)).collect();
    assert_eq!(read(LEAST, &variables), Ok(expected));
}

#[test]
fn variables_override_the_file_unless_they_are_empty_or_unknown() {
    let variables = [
        ("QUORATE_NODE", "n3"),
        ("QUORATE_DATA", "here"),
        ("QUORATE_PEERS", "3=c:1, 4=[::1]:1"),
        ("QUORATE_LISTEN", ""),
        ("QUORATE_PORT", "tcp://10.0.0.1:7100"),
    ];
    let mut expected = Config::new(NodeId(3), "here", [(NodeId(3), "c:1"), (NodeId(4), "[::1]:1")]);
    expected.founding = crate::host::Founding::ByInit;
    assert_eq!(read(LEAST, &variables), Ok(expected));
}

#[test]
fn files_of_windows_are_read_as_usual() {
    let windows = format!("\u{feff}{}", LEAST.replace('\n', "\r\n"));
    assert_eq!(read(&windows, &[]), Ok(least()));
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes: Vec<u8> = windows.encode_utf16().flat_map(unit).collect();
        assert_eq!(read(bytes, &[]), Ok(least()));
    }
}

#[test]
fn a_file_with_a_broken_encoding_is_refused_with_the_cause() {
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let marked = format!("\u{feff}{LEAST}");
    let files: [(Vec<u8>, &str); 6] = [
        (format!("# first file\n{marked}").into(), "byte-order mark"),
        (utf16(LEAST), "UTF-16"),
        ([b"# first file\n", &utf16(&marked)[..]].concat(), "save it as UTF-8"),
        ([&utf16(&marked)[..], b"lease_reads = false\n"].concat(), "the encoding of the line"),
        ([&utf16(&marked)[..], b"#"].concat(), "cut off"),
        ([b"# caf\xe9\n", LEAST.as_bytes()].concat(), "save it as UTF-8"),
    ];
    for (bytes, cause) in files {
        let error = read(bytes, &[]).expect_err(cause);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_mistake_is_reported_with_its_file_its_line_and_its_key() {
    for (first_lines, expected) in [
        ("\nlisen = \"a:1\"", "node.toml:2: `lisen`: the key is unknown"),
        ("request_timeout = 10", "node.toml:1: `request_timeout`: expected a time with its unit"),
        ("check_interval = \"99999y\"", "node.toml:1: `check_interval`: expected a time"),
        ("max_requests = -1", "node.toml:1: `max_requests`: expected a whole number above 0"),
        ("lease_reads = \"secret\"", "node.toml:1: `lease_reads`: expected true or false"),
        ("founders = []", "node.toml:1: `founders`: the key is unknown since release 0.2"),
        ("bootstrap = true", "node.toml:1: `bootstrap`: the key is unknown"),
        ("tls = \"secret\"", "node.toml:1: `tls`: the key is unknown"),
        ("\n\nlisten = secret", "node.toml:3: "),
    ] {
        let error = read(format!("{first_lines}\n{LEAST}"), &[]).expect_err(first_lines);
        assert!(error.starts_with(expected) && !error.contains("secret"), "{error}");
    }
    let below_peers = read(format!("{LEAST}lease_reads = true"), &[]).expect_err("it is no peer");
    assert!(below_peers.contains("must stand above the section"), "{below_peers}");
    let missing = read("data = \"d\"", &[]).expect_err("the node is missing");
    assert_eq!(missing, "node.toml lacks the setting `node`: add it, or set QUORATE_NODE");
    let variable = read(LEAST, &[("QUORATE_NODE", "db")]).expect_err("it is no number");
    assert!(variable.starts_with("QUORATE_NODE: expected the number"), "{variable}");
}

#[test]
fn a_mistyped_variable_is_refused_but_none_of_kubernetes() {
    let mistyped = ["CREATE_DIRECTORY", "BOOTSTRAP", "TLS_CERT", "TLS_CA", "TRUST_NETWORK", "PEER"];
    for name in mistyped.map(|key| format!("QUORATE_{key}")) {
        let error = read(LEAST, &[(&name, "secret")]).expect_err(&name);
        assert!(error.starts_with(&format!("{name}: no setting")) && !error.contains("secret"));
    }

    let foreign = ["PORT", "TLS_PORT_7100_TCP", "TLS_SERVICE_HOST", "CLIENT_ADDRESSES", "NAME"];
    for name in foreign.map(|key| format!("QUORATE_{key}")) {
        assert_eq!(read(LEAST, &[(&name, "x")]), Ok(least()), "{name}");
    }
}

#[test]
fn a_tilde_in_a_path_is_refused() {
    let error =
        read(LEAST.replace("\"data\"", "\"~/poll\""), &[]).expect_err("no shell has read it");
    assert_eq!(
        error,
        "node.toml:2: `data`: only a shell expands `~` and `$`: write the whole path"
    );
}

#[test]
fn settings_for_tls_are_never_ignored() {
    assert!(read(format!("{LEAST}[tls]\n"), &[]).is_err());
    assert!(read(LEAST, &[("QUORATE_TLS_KEY", "n1.key")]).is_err());
    let section = "[tls]\ndomain = \"d\"\nauthorities = \"a\"\ncertificate = \"c\"\nkey = \"k\"\n";
    let whole = read(format!("{LEAST}{section}"), &[("QUORATE_TLS_STAGE", "dial")]);
    #[cfg(feature = "tls")]
    assert_eq!(whole.map(|it| it.tls.map(|tls| tls.stage)), Ok(Some(crate::TlsStage::Dial)));
    #[cfg(not(feature = "tls"))]
    assert!(whole.is_err_and(|error| error.contains("without the feature `tls`")));
}

#[test]
fn a_client_reads_its_addresses_and_its_timeout() {
    let directory = tempfile::tempdir().expect("there is room for a directory");
    let path = directory.path().join("client.toml");
    std::fs::write(&path, "addresses = [\"a:1\", \"b:1\"]\ntimeout = \"3s\"\n").expect("room");
    let mut expected = ClientConfig::new(["a:1", "b:1"]);
    expected.timeout = Duration::from_secs(3);
    assert_eq!(ClientConfig::from_file(&path).ok(), Some(expected));
}
