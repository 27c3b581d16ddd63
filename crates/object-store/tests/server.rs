//! A real server, and a relay that disturbs its answers.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use quorate_harness::s3::{ACCESS_KEY, BUCKET, Fault, Relay, SECRET_KEY, Server};
use quorate_object_store::{Bucket, Config, Error, Generation};
use tokio::time::timeout;

use crate::lab::{MINUTE, TOKEN, config, read_all};

/// Returns the server that concurrent tests share, each with its own prefix.
pub(crate) fn server() -> Option<Arc<Server>> {
    static RUNNING: Mutex<Weak<Server>> = Mutex::new(Weak::new());
    let mut running = RUNNING.lock().unwrap();
    let server = running.upgrade().or_else(|| Server::start().map(Arc::new))?;
    *running = Arc::downgrade(&server);
    Some(server)
}

#[tokio::test]
async fn a_wrong_bucket_or_key_is_named_without_a_secret() {
    let Some(server) = server() else { return };
    let url = server.admin_url("wrong");

    for is_read_only in [false, true] {
        let mut config = config();
        config.is_read_only = is_read_only;
        let open = async |url: String| {
            let opened = Bucket::from_url_with(&url, config.clone()).await;
            let text = format!("{opened:?}");
            assert!(!text.contains(ACCESS_KEY) && !text.contains(SECRET_KEY), "{text}");
            opened.map(drop)
        };

        assert_eq!(open(url.clone()).await, Ok(()));
        assert_eq!(open(url.replace(BUCKET, "missing")).await, Err(Error::NoBucket));
        let with_bucket_in_endpoint = url.replace("&region", "/shop&region");
        assert!(matches!(open(with_bucket_in_endpoint).await, Err(Error::Invalid { .. })));
        for (key, code) in
            [(ACCESS_KEY, "InvalidAccessKeyId"), (SECRET_KEY, "SignatureDoesNotMatch")]
        {
            let denied = Error::Denied { reason: code.to_owned() };
            assert_eq!(open(url.replace(key, &format!("{key}x"))).await, Err(denied));
        }
    }
}

#[tokio::test]
async fn a_wrong_url_is_refused_without_being_quoted() {
    let port = quorate_harness::free_port();
    let query =
        format!("?endpoint=http://127.0.0.1:{port}&access_key_id=a&secret_access_key=hidden");
    let beginnings = [
        "",
        "shop/a",
        "s3:///a",
        "file:///a",
        "s3://shop//a",
        "s3://a:hidden@shop",
        "s3://a:9000/b",
    ];
    let endings = [
        "&hidden",
        "&endpoint=127.0.0.1:1",
        "&endpoint=http://a:hidden@127.0.0.1:1",
        "&region=a%20b",
        "&access_key_id=hidden%0A",
        "&unsigned_payload=hidden",
        "#hidden",
    ];

    let urls = beginnings.map(|it| format!("{it}{query}"));
    for url in urls.into_iter().chain(endings.map(|it| format!("s3://shop{query}{it}"))) {
        let error = Bucket::from_url(&url).await.unwrap_err();
        assert!(
            matches!(&error, Error::Invalid { reason } if !reason.contains("hidden")),
            "{url}: {error}"
        );
    }
}

#[tokio::test]
async fn a_server_that_ignores_or_rejects_a_condition_is_refused() {
    let Some(server) = server() else { return };
    let relay = Relay::start(&server);

    // On a slow server, a repeat of the first put could arrive after the probe is deleted.
    let mut config = config();
    config.timeout = 10 * MINUTE;

    for (header, fault, reason) in [
        ("if-none-match:", Fault::HideFailedCondition, "ignores If-None-Match"),
        ("if-match:", Fault::HideFailedCondition, "ignores If-Match"),
        ("if-match:", Fault::Refuse(501), "does not implement a request"),
        ("if-match:", Fault::Refuse(412), "refuses writes whose condition holds"),
    ] {
        relay.plan(move |head| if head.contains(header) { fault } else { Fault::None });
        let opened = Bucket::from_url_with(&relay.url("ignored"), config.clone()).await;
        assert_eq!(opened.unwrap_err(), Error::Unsupported { reason });
    }
    assert!(!server.curl("GET", "").unwrap().contains("ignored/probes/"));
}

#[tokio::test]
async fn a_fenced_writer_does_not_recreate_a_deleted_manifest() {
    let Some(server) = server() else { return };
    let bucket = Bucket::from_url_with(&server.url("deleted"), config()).await.unwrap();
    let former = bucket.log("orders", Generation(5)).await.unwrap();
    bucket.log("orders", Generation(6)).await.unwrap().append("new").await.unwrap();
    server.curl("DELETE", "/deleted/logs/orders/manifest").unwrap();

    assert!(matches!(former.append("stale").await, Err(Error::Unknown { .. })));
    assert!(matches!(bucket.log("orders", Generation(5)).await, Err(Error::Missing { .. })));
}

#[tokio::test]
async fn a_fault_at_every_other_put_of_an_object_changes_no_result() {
    let Some(server) = server() else { return };
    let relay = Relay::start(&server);

    let faults =
        [Fault::LoseAnswer, Fault::ReplaceAnswer(500), Fault::Refuse(409), Fault::Refuse(503)];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut disturbed = BTreeSet::new();
        relay.plan(move |head| {
            let request = head.lines().next().unwrap().to_owned();
            if !request.starts_with("PUT") || disturbed.remove(&request) {
                return Fault::None;
            }
            disturbed.insert(request);
            fault
        });

        let url = relay.url(&format!("faults {number}/%C3%A4"));
        let bucket = Bucket::from_url_with(&url, config()).await.unwrap();
        bucket.election("a/b").with_ttl(MINUTE).campaign().await.unwrap().unlock().await.unwrap();
        for index in 1..=5 {
            let log = bucket.log("a/b \u{e4}+", TOKEN).await.unwrap();
            assert_eq!(log.append(format!("r{index}")).await, Ok(index));
        }
        bucket.log("a/b \u{e4}+", TOKEN).await.unwrap().truncate_prefix(3).await.unwrap();
        assert_eq!(read_all(&mut bucket.reader("a/b \u{e4}+")).await.unwrap(), "r3 r4 r5");
    }
}

#[tokio::test]
async fn an_outage_ends_a_leadership_and_names_its_cause() {
    let Some(server) = server() else { return };
    let relay = Relay::start(&server);
    let bucket = Bucket::from_url(&relay.url("outage")).await.unwrap();
    let election = bucket.election("billing").with_ttl(Duration::from_secs(5));
    let lock = election.campaign().await.unwrap();

    relay.plan(|_| Fault::Refuse(503));
    let unavailable = Error::Unavailable { reason: "HTTP status 503".to_owned() };
    assert_eq!(election.campaign().await.unwrap_err(), unavailable);
    timeout(MINUTE, lock.lost()).await.unwrap();

    relay.plan(|_| Fault::None);
    assert!(election.campaign().await.unwrap().token() > lock.token());
}

#[tokio::test]
async fn a_download_may_outlast_the_timeout_while_data_arrives() {
    let Some(server) = server() else { return };
    let record = "x".repeat(60_000);
    let direct = Bucket::from_url(&server.url("slow")).await.unwrap();
    direct.log("orders", TOKEN).await.unwrap().append(&record).await.unwrap();

    let relay = Relay::start(&server);
    let mut config = config();
    config.timeout = Duration::from_secs(5);
    let bucket = Bucket::from_url_with(&relay.url("slow"), config).await.unwrap();
    relay.plan(|_| Fault::Trickle(Duration::from_millis(10)));

    let mut reader = bucket.reader("orders");
    let (entry, log) = tokio::join!(reader.follow(), bucket.log("orders", TOKEN));
    assert_eq!(entry.unwrap().data, record);
    assert_eq!(log.unwrap().append("r2").await, Ok(2));
}

#[test]
#[ignore = "campaign"]
fn the_conformance_kit_passes() {
    let Some(server) = server() else { return };
    let mut config = Config::default();
    config.segment_bytes = 256;
    let bucket = futures::executor::block_on(Bucket::from_url_with(&server.url("kit"), config));
    crate::storage::check_with_kit(&bucket.unwrap());
}

#[tokio::test]
#[ignore = "campaign"]
async fn lists_longer_than_a_page_work() {
    let Some(server) = Server::start() else { return };
    let bucket = Bucket::from_url_with(&server.url("pages"), config()).await.unwrap();
    let log = bucket.log("orders", TOKEN).await.unwrap();
    let records = Vec::from_iter((1..=1100).map(|index| format!("record{index}")));
    for record in &records {
        log.append(record).await.unwrap();
    }
    assert_eq!(read_all(&mut bucket.reader("orders")).await.unwrap(), records.join(" "));

    log.truncate_prefix(1091).await.unwrap();
    assert_eq!(server.curl("GET", "").unwrap().matches("/0000000000").count(), 10);
}
