//! Certificates that load, and that peers refuse. `refused/issue.sh` makes the files.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_transport::{Certificates, TlsConfig};

use crate::calls::{PATIENCE, echo, simulate};

/// The files that neither a node nor a client can use, each with a part of the remedy.
const REFUSED: [(&str, &str); 4] = [
    ("p521.pem", "P-256 or P-384"),
    ("sha512.pem", "SHA-256 or SHA-384"),
    ("uri.pem", "name constraint"),
    ("server.pem", "for clients and for servers"),
];

fn file(name: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tls/refused").join(name)
}

fn config(authorities: impl AsRef<Path>, certificate: impl AsRef<Path>) -> TlsConfig {
    TlsConfig::new("a.test", file(authorities), file(certificate), file("own.key"))
}

fn node(config: TlsConfig) -> Certificates {
    Certificates::load(config, vec!["n1.a.test".to_owned()]).expect("other peers may accept it")
}

fn client(config: TlsConfig) -> Certificates {
    Certificates::load(config, Vec::new()).expect("other peers may accept it")
}

#[track_caller]
fn assert_warns(certificates: &Certificates, remedy: &str) {
    let warning = certificates.warning().unwrap_or_default();
    assert!(warning.contains(remedy), "`{warning}` lacks `{remedy}`");
}

#[test]
fn a_start_warns_of_a_certificate_that_peers_refuse() {
    for load in [node, client] {
        assert_eq!(load(config("good.pem", "good.pem")).warning(), None);
        for (name, remedy) in REFUSED {
            assert_warns(&load(config(name, name)), remedy);
        }
    }
}

#[test]
fn only_a_node_needs_both_purposes_and_an_authority_that_it_trusts() {
    let cases = [("client.pem", "for clients and for servers"), ("good.pem", "`tls.authorities`")];
    for (certificate, remedy) in cases {
        assert_warns(&node(config("client.pem", certificate)), remedy);
        assert_eq!(client(config("client.pem", certificate)).warning(), None);
    }
}

#[test]
fn the_warning_follows_the_certificate_in_use() {
    let name = format!("refused-{}.pem", std::process::id());
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let install = |name| fs::copy(file(name), &path).expect("the directory is writable");
    install("uri.pem");
    let certificates = node(config(&path, &path));
    assert!(!certificates.reload());
    assert_warns(&certificates, "name constraint");

    install("p521.pem");
    assert!(certificates.reload());
    assert_warns(&certificates, "P-256 or P-384");

    install("good.pem");
    assert!(certificates.reload());
    assert_eq!(certificates.warning(), None);
    fs::remove_file(&path).expect("the file exists");
}

#[test]
fn a_failed_handshake_names_the_remedy_and_no_ids_of_algorithms() {
    // Only the server finds the last flaw, and a reset may destroy its alert.
    let [found_by_the_client @ .., _] = REFUSED;
    for (name, remedy) in found_by_the_client {
        simulate(async |place| {
            let place = place.with(|it| it.tls = Some(node(config(name, name)).tls));
            let server = place.server(echo);
            let outcome = place.client(server.address()).call("tea", PATIENCE).await;

            let error = outcome.expect_err("one side refuses the other").to_string();
            assert!(error.contains(remedy) && !error.contains('['), "{name}: {error}");
        });
    }
}

#[cfg(feature = "tracing")]
mod events {
    use std::sync::mpsc;

    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Metadata, Subscriber};

    use super::{REFUSED, file};
    use crate::tls::from_pem;

    #[test]
    fn texts_that_no_role_can_use_cause_a_warning() {
        let log_of = |name| {
            let texts = [name, name, "own.key"].map(|it| std::fs::read(file(it)).expect("a file"));
            let (sender, events) = mpsc::channel();
            assert!(tracing::subscriber::with_default(Log(sender), || from_pem(&texts)).is_ok());
            events.try_iter().collect::<String>()
        };

        let [for_no_role @ .., (for_servers, _)] = REFUSED;
        for (name, remedy) in for_no_role {
            assert!(log_of(name).contains(remedy), "{name}");
        }
        assert_eq!(log_of(for_servers), "");
    }

    struct Log(mpsc::Sender<String>);

    impl Subscriber for Log {
        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }

        fn event(&self, event: &Event<'_>) {
            _ = self.0.send(format!("{event:?}"));
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }
}
