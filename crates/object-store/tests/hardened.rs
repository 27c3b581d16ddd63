//! A server as careful operators run it: a limited key, versioning, Object Lock, and an ingress.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{fs, thread};

use quorate_harness::s3::{ACCESS_KEY, Fault, Relay, SECRET_KEY, Server};
use quorate_harness::wait;
use quorate_object_store::{Bucket, Error};

use crate::lab::{MINUTE, TOKEN, config, read_all};
use crate::server::server;

#[tokio::test(flavor = "multi_thread")]
async fn the_rights_of_the_guide_suffice_and_leave_no_old_versions() {
    let Some(server) = Server::start_hardened() else { return };
    let bucket = Bucket::from_url_with(&server.url("quorate"), config()).await.unwrap();
    let lock = bucket.election("billing").with_ttl(MINUTE).campaign().await.unwrap();
    let log = bucket.log("orders", lock.token()).await.unwrap();
    for index in 1..=20 {
        assert_eq!(log.append(format!("r{index}")).await, Ok(index));
    }
    log.truncate_prefix(19).await.unwrap();
    lock.unlock().await.unwrap();

    assert_eq!(read_all(&mut bucket.reader("orders")).await.unwrap(), "r19 r20");
    assert_eq!(bucket.problems(), [""; 0]);
    for key in ["logs/orders/manifest<", "elections/billing<"] {
        let is_pruned = || {
            let count = server.curl("GET", "?versions=")?.matches(key).count();
            if count == 1 { Ok(()) } else { Err(format!("{count} versions of {key}")) }
        };
        wait::until(60, is_pruned).unwrap();
    }

    let outside = server.url("quorate").replace("/quorate?", "/other?");
    assert!(matches!(Bucket::from_url(&outside).await, Err(Error::Denied { .. })));
}

#[tokio::test]
async fn a_missing_right_to_delete_or_a_lock_is_a_problem_that_names_its_cure() {
    let Some(server) = Server::start_hardened() else { return };
    let problems = async |url: String| {
        let bucket = Bucket::from_url(&url).await.unwrap();
        let problems = bucket.problems().concat();
        let log = bucket.log("orders", TOKEN).await.unwrap();
        assert!(log.append("r1").await.is_ok() && log.append("r2").await.is_ok());
        problems
    };

    let url = server.url_with_policy("quorate", |policy| policy.replace("s3:Delete", "s3:Get"));
    let without_rights = problems(url).await;
    assert!(without_rights.contains("allow s3:DeleteObject "), "{without_rights}");
    assert!(without_rights.contains("allow s3:DeleteObjectVersion"), "{without_rights}");

    server.lock_objects();
    let locked = problems(server.url("quorate")).await;
    assert!(locked.contains("without versioning and Object Lock"), "{locked}");
    let left = server.curl("GET", "").unwrap();
    assert_eq!(left.matches("quorate/probes/").count(), 2, "only those of the first key: {left}");
}

#[tokio::test]
async fn a_writer_outlasts_any_answer_that_is_not_of_the_store() {
    let Some(server) = server() else { return };
    let relay = Relay::start(&server);
    let bucket = Bucket::from_url(&relay.url("ingress")).await.unwrap();
    let log = bucket.log("orders", TOKEN).await.unwrap();

    let faults = [
        Fault::Answer { status: 404, body: "404 page not found" },
        Fault::Answer { status: 403, body: "<html>blocked</html>" },
        Fault::Answer { status: 400, body: "<Error><Code>Unheard</Code></Error>" },
        Fault::Refuse(404),
    ];
    for (index, fault) in (1..).zip(faults) {
        let plan_outage = || {
            let mut requests = 0;
            relay.plan(move |_| {
                requests += 1;
                if requests <= 5 { fault } else { Fault::None }
            });
        };
        plan_outage();
        assert_eq!(log.append("r").await, Ok(index), "{fault:?}");
        plan_outage();
        assert_eq!(bucket.reader("orders").next().await.unwrap().unwrap().index, 1, "{fault:?}");
    }
}

#[tokio::test]
async fn the_code_of_the_store_names_a_permanent_cause() {
    let Some(server) = server() else { return };
    let relay = Relay::start(&server);
    for (status, body, expected) in [
        (403, "<Error><Code>RequestTimeTooSkewed</Code></Error>", "set the wrong clock"),
        (400, "<Error><Code>InvalidRequest</Code></Error>", "refuses this kind of request"),
        (400, "<Error><Code>KMS.DisabledException</Code></Error>", "(KMS.DisabledException)"),
    ] {
        relay.plan(move |_| Fault::Answer { status, body });
        let error = Bucket::from_url(&relay.url("codes")).await.unwrap_err();
        assert!(
            matches!(&error, Error::Invalid { reason } if reason.contains(expected)),
            "{error}"
        );
    }
}

/// The relay answers as Amazon does, by its documents for `GetObject` and `PutObject`.
#[tokio::test]
async fn a_log_works_if_missing_keys_are_denied_and_checksums_are_demanded() {
    let Some(server) = server() else { return };
    let relay = Relay::start(&server);
    relay.plan(|head| {
        if head.starts_with("PUT") && !head.contains("x-amz-checksum-sha256:") {
            return Fault::Answer { status: 400, body: "<Code>InvalidRequest</Code>" };
        }
        Fault::DenyMissingKey
    });

    let bucket = Bucket::from_url_with(&relay.url("amazon"), config()).await.unwrap();
    let _other = bucket.election("ab").with_ttl(MINUTE).campaign().await.unwrap();
    let lock = bucket.election("a").with_ttl(MINUTE).campaign().await.unwrap();
    assert_eq!(bucket.log("orders", lock.token()).await.unwrap().append("r1").await, Ok(1));

    // A denied key that exists is not absent.
    relay.plan(|head| {
        let is_read = head.starts_with("GET /shop/amazon/");
        let denied = Fault::Answer { status: 403, body: "<Code>AccessDenied</Code>" };
        if is_read { denied } else { Fault::None }
    });
    for name in ["a", "ab"] {
        let leader = bucket.election(name).leader().await;
        assert!(matches!(leader, Err(Error::Denied { .. })), "{name}: {leader:?}");
    }
    let log = bucket.log("orders", lock.token()).await;
    assert!(matches!(log, Err(Error::Denied { .. })), "{log:?}");
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the agent is a real server")]
async fn a_request_for_credentials_that_hangs_is_repeated() {
    let Some(server) = server() else { return };
    let agent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = agent.local_addr().unwrap();
    let requests = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&requests);
    let (keep_open, _hanging) = mpsc::channel();
    thread::spawn(move || {
        keep_open.send(agent.accept().unwrap()).unwrap();
        let (mut client, _) = agent.accept().unwrap();
        _ = client.read(&mut [0; 4096]).unwrap();
        counted.fetch_add(1, Ordering::Relaxed);
        let body = format!(
            r#"{{"AccessKeyId": "{ACCESS_KEY}", "SecretAccessKey": "{SECRET_KEY}", "Token": "",
                "Expiration": "2200-01-01T00:00:00Z"}}"#
        );
        write!(client, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    });

    let token = tempfile::NamedTempFile::new().unwrap();
    fs::write(&token, "token").unwrap();
    let url = format!(
        "s3://shop/role?endpoint={}&aws_container_credentials_full_uri=http://{address}\
         &aws_container_authorization_token_file={}&metadata_endpoint=http://{address}",
        server.endpoint(),
        token.path().display()
    );
    let mut config = config();
    config.timeout = Duration::from_secs(60);
    Bucket::from_url_with(&url, config).await.unwrap();
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}
