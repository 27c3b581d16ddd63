//! The certificates of `certs`, in use.

use std::fs;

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
    let plain = site.run("status --timeout 2s").await;
    assert!(plain.code == Some(1) && plain.text().contains("TLS"), "{}", plain.text());
    futures::join!(nodes[0].stop(), nodes[1].stop());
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
