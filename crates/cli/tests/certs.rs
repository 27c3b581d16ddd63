//! The certificates of `certs`, in use.

use std::fs;

use rcgen::{CertificateParams, DnType, Issuer, KeyPair};

use crate::site::Site;

pub(crate) fn tls(name: &str) -> String {
    format!(
        "[tls]\ndomain = \"poll.example\"\nauthorities = \"c/ca.pem\"\n\
         certificate = \"c/{name}.pem\"\nkey = \"c/{name}.key\"\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_of_two_runs_work_together_and_give_their_rights() {
    let site = Site::new();
    site.succeed("certs --domain Poll.Example. --nodes 1 --out c").await;
    let key = fs::read(site.path("c/n1.key")).unwrap();
    let later = site.run("certs --domain poll.example --nodes 1,2 --out c --days 30 --json").await;
    assert_eq!(later.json()["issued"], serde_json::json!(["c/n2.pem"]));
    assert_eq!(fs::read(site.path("c/n1.key")).unwrap(), key);
    #[cfg(unix)]
    for name in ["c/ca.key", "c/n2.key"] {
        let permissions = fs::metadata(site.path(name)).unwrap().permissions();
        assert_eq!(std::os::unix::fs::PermissionsExt::mode(&permissions) & 0o077, 0);
    }

    let addresses = format!("addresses = {:?}\n", [site.client(1), site.client(2)]);
    for right in ["reader", "admin"] {
        fs::write(site.path(&format!("{right}.toml")), addresses.clone() + &tls(right)).unwrap();
    }
    site.append("n1.toml", &tls("n1"));
    site.append("n2.toml", &tls("n2"));
    let nodes = [site.start_alone().await, site.start(2).await];
    site.fail(&format!("add 2 {} --config reader.toml", site.peer(2)), "`admin`").await;
    site.succeed(&format!("add 2 {} --config admin.toml", site.peer(2))).await;
    let shown = site.until("status --config reader.toml", |ran| ran.code == Some(0)).await.text();
    assert!(shown.contains("364 days") && shown.contains("29 days"), "{shown}");
    site.fail("status --timeout 2s", "TLS").await;
    futures::join!(nodes[0].stop(), nodes[1].stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_certificate_serves_all_nodes_and_makes_no_administrator() {
    let site = Site::new();
    site.succeed("certs --domain poll.example --out c").await;
    let addresses = format!("addresses = {:?}\n", [site.client(1)]);
    for name in ["node", "admin"] {
        fs::write(site.path(&format!("{name}.toml")), addresses.clone() + &tls(name)).unwrap();
    }
    site.append("n1.toml", &tls("node"));
    site.append("n2.toml", &tls("node"));
    let nodes = [site.start_alone().await, site.start(2).await];

    let add = format!("add 2 {}", site.peer(2));
    for command in [&add, "backup stolen", "remove 1"] {
        site.fail(&format!("{command} --config node.toml"), "lacks the right `admin`").await;
    }
    site.succeed(&format!("{add} --config admin.toml")).await;
    assert_eq!(nodes[1].read(|words| words.0.join(" ")).await.unwrap(), "tea");
    futures::join!(nodes[0].stop(), nodes[1].stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_is_shorter_than_ordered_is_named_and_can_be_renewed() {
    let site = Site::new();
    let order = "certs --domain poll.example --nodes 1 --out c";
    site.succeed(&format!("{order} --days 1")).await;
    let read = |name| fs::read(site.path(name)).unwrap();
    let lasting = || ["c/ca.pem", "c/ca.key", "c/n1.key"].map(read);
    let before = lasting();
    let short = read("c/n1.pem");

    let shown = site.succeed(&format!("{order} --days 365")).await;
    assert!(shown.contains("warning: c/n1.pem") && shown.contains("--renew"), "{shown}");
    assert_eq!(read("c/n1.pem"), short);

    let same = site.run(&format!("{order} --days 1 --json")).await.json();
    assert_eq!(same["warnings"], serde_json::json!([]));
    assert!(shown.contains(same["expires_at"]["c/n1.pem"].as_str().unwrap()), "{shown}");

    assert!(site.succeed(&format!("{order} --renew")).await.contains("renewed c/n1.pem"));
    assert!(!site.succeed(order).await.contains("warning"));
    assert_eq!(lasting(), before);

    site.append("n1.toml", &tls("n1"));
    let addresses = format!("addresses = {:?}\n", [site.client(1)]);
    fs::write(site.path("client.toml"), addresses + &tls("reader")).unwrap();
    let node = site.start_alone().await;
    site.until("status", |ran| ran.text().contains("364 days")).await;
    node.stop().await;
}

/// Replaces the certificate of n1 by one of the same authority, with other parameters.
fn reissue(site: &Site, change: impl FnOnce(&mut CertificateParams)) {
    let key = |name| KeyPair::from_pem(&fs::read_to_string(site.path(name)).unwrap()).unwrap();
    let signer = key("c/ca.key");
    let id = u64::from_le_bytes(*signer.public_key_raw().last_chunk().unwrap());
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, format!("quorate authority {id:016x}"));

    let names = ["n1.poll.example", "node.poll.example"].map(str::to_owned);
    let mut params = CertificateParams::new(names).unwrap();
    change(&mut params);
    let certificate = params.signed_by(&key("c/n1.key"), &Issuer::new(authority, signer));
    fs::write(site.path("c/n1.pem"), certificate.unwrap().pem()).unwrap();
}

#[tokio::test]
async fn an_expired_certificate_is_named_and_can_be_renewed() {
    let site = Site::new();
    let order = "certs --domain poll.example --nodes 1 --out c";
    site.succeed(order).await;
    reissue(&site, |params| params.not_after = rcgen::date_time_ymd(2020, 2, 3));

    let shown = site.succeed(order).await;
    assert!(shown.contains("c/n1.pem has expired") && shown.contains("2020-02-03"), "{shown}");

    site.succeed(&format!("{order} --renew")).await;
    assert!(!site.succeed(order).await.contains("warning"));
}

#[tokio::test]
async fn files_that_windows_has_saved_again_are_renewed_and_a_cut_one_is_named() {
    let site = Site::new();
    site.succeed("certs --domain a.example --nodes 1 --out a").await;
    for name in ["a/ca.pem", "a/ca.key", "a/n1.pem", "a/n1.key"] {
        let text = fs::read_to_string(site.path(name)).unwrap().replace('\n', "\r\n");
        let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
        fs::write(site.path(name), Vec::from_iter(units.flat_map(u16::to_le_bytes))).unwrap();
    }
    let shown = site.succeed("certs --domain a.example --nodes 1 --out a --renew").await;
    assert!(shown.contains("renewed a/n1.pem") && !shown.contains("warning"), "{shown}");

    fs::write(site.path("a/n1.pem"), &fs::read(site.path("a/n1.pem")).unwrap()[..200]).unwrap();
    site.fail("certs --domain a.example --nodes 1 --out a", "may be cut off").await;
}

#[tokio::test]
async fn files_that_do_not_fit_together_are_refused() {
    let site = Site::new();
    site.succeed("certs --domain a.example --nodes 1 --out a").await;
    site.succeed("certs --domain a.example --nodes 1 --out b").await;
    site.fail("certs --domain b.example --nodes 2 --out a", "for another domain").await;
    assert!(!fs::exists(site.path("a/n2.key")).unwrap());

    fs::rename(site.path("a/ca.key"), site.path("b/ca.key")).unwrap();
    site.fail("certs --domain a.example --nodes 2 --out a", "exists without a/ca.key").await;
    site.fail("certs --domain a.example --nodes 2 --out b", "has issued together").await;
    fs::remove_file(site.path("a/ca.pem")).unwrap();
    site.fail("certs --domain a.example --nodes 1 --out a", "not from the authority").await;
}
