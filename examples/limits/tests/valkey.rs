//! Restarts, lost scripts, foreign values and wrong settings.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_harness::guide;
use quorate_harness::valkey::Server;
use quorate_resilience::rate::shared::{CheckError, RedisStore, Store as _, StoreError, redis};

use crate::stores::{command, limiter};

fn patient() -> redis::AsyncConnectionConfig {
    redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None)
}

#[tokio::test]
async fn a_restart_is_an_outage_only_while_the_server_is_down() {
    let Some(mut server) = Server::start() else { return };
    let limiter = limiter(RedisStore::from_url(&server.url()).unwrap(), 10);
    limiter.check("ada").await.unwrap();

    server.restart();
    limiter.check("ada").await.unwrap();

    server.crash();
    let error = limiter.check("ada").await.unwrap_err();
    assert!(matches!(error, CheckError::Store(StoreError::Unavailable { .. })), "{error}");

    server.restart();
    limiter.check("ada").await.unwrap();
    assert_eq!(limiter.status().outages, 1);
}

#[tokio::test]
async fn a_flush_of_the_scripts_is_no_outage() {
    let Some(server) = Server::start() else { return };
    let limiter = limiter(RedisStore::from_url(&server.url()).unwrap(), 2);

    for _ in 0..2 {
        limiter.check("ada").await.unwrap();
        command::<()>(&server, &["SCRIPT", "FLUSH"]);
    }
    assert!(matches!(limiter.check("ada").await, Err(CheckError::Limited { .. })));
}

#[tokio::test]
async fn a_failover_is_no_outage_once_the_name_has_moved() {
    let (Some(former), Some(primary)) = (Server::start(), Server::start()) else { return };
    let address = Arc::new(Mutex::new(former.url()));
    let name = Arc::clone(&address);
    let store = RedisStore::new(move || {
        let client = redis::Client::open(name.lock().unwrap().as_str()).unwrap();
        async move { client.get_multiplexed_async_connection_with_config(&patient()).await }
    });
    let limiter = limiter(store, 10);
    limiter.check("ada").await.unwrap();

    command::<()>(&former, &["REPLICAOF", "127.0.0.1", &primary.port().to_string()]);
    *address.lock().unwrap() = primary.url();
    limiter.check("ada").await.unwrap();
    assert_eq!(limiter.status().outages, 0);
}

#[tokio::test]
async fn connecting_may_take_longer_than_a_request() {
    let Some(server) = Server::start() else { return };
    let client = redis::Client::open(server.url()).unwrap();
    let (finish, finished) = tokio::sync::watch::channel(false);
    let store = RedisStore::new(move || {
        let client = client.clone();
        let mut finished = finished.clone();
        let is_first = !*finished.borrow();
        async move {
            assert!(is_first, "the first attempt was abandoned");
            finished.wait_for(|is_finished| *is_finished).await.unwrap();
            client.get_multiplexed_async_connection_with_config(&patient()).await
        }
    });
    let limiter = limiter(store.clone(), 10);

    // As after the timeout of a limiter.
    tokio::time::timeout(Duration::from_millis(1), limiter.check("ada")).await.unwrap_err();
    store.reset();
    finish.send(true).unwrap();
    limiter.check("ada").await.unwrap();
}

#[tokio::test]
async fn a_server_that_takes_no_writes_for_now_is_unavailable() {
    let Some(server) = Server::start() else { return };
    let Some(other) = Server::start() else { return };
    let limiter = limiter(RedisStore::from_url(&server.url()).unwrap(), 10);
    let replica_of = format!("REPLICAOF 127.0.0.1 {}", other.port());
    for (fault, cure) in [
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
        (&replica_of, "REPLICAOF NO ONE"),
    ] {
        command::<()>(&server, &Vec::from_iter(fault.split(' ')));
        let error = limiter.ping().await.unwrap_err();
        assert!(matches!(error, StoreError::Unavailable { .. }), "{fault}: {error}");
        command::<()>(&server, &Vec::from_iter(cure.split(' ')));
        limiter.ping().await.unwrap();
    }
}

#[tokio::test]
async fn a_ping_tests_each_right_of_the_guide_and_no_key_is_stored_in_the_clear() {
    let Some(server) = Server::start() else { return };
    let rights = Vec::from_iter(guide::block_with("ACL SETUSER").split(' '));
    let url = format!("redis://shop:secret@127.0.0.1:{}", server.port());
    let limiter = || limiter(RedisStore::from_url(&url).unwrap(), 10);
    command::<()>(&server, &rights);
    limiter().check("ada@example.org").await.unwrap();
    let [key]: [String; 1] = command(&server, &["KEYS", "quorate:limit:[12]:*"]);
    assert!(!key.contains("example"), "{key}");

    for right in rights.iter().filter(|word| word.starts_with('+')) {
        command::<()>(&server, &["ACL", "SETUSER", "shop", &right.replace('+', "-")]);
        let error = limiter().ping().await.unwrap_err();
        assert!(matches!(error, StoreError::Misconfigured { .. }), "{right}: {error}");
        command::<()>(&server, &rights);
        limiter().ping().await.unwrap();
    }
}

#[tokio::test]
async fn a_corrupt_bucket_is_replaced() {
    let Some(server) = Server::start() else { return };
    let limiter = limiter(RedisStore::from_url(&server.url()).unwrap(), 10);
    limiter.check("ada").await.unwrap();
    let [key]: [String; 1] = command(&server, &["KEYS", "quorate:limit:[12]:*"]);

    for write in ["SET", "LPUSH"] {
        command::<()>(&server, &["DEL", &key]);
        command::<()>(&server, &[write, &key, "nan -1"]);
        limiter.check("ada").await.unwrap();
    }
}

#[tokio::test]
async fn wrong_settings_are_misconfigurations_without_a_secret() {
    let Some(server) = Server::start() else { return };
    for line in [
        "ACL SETUSER shop on >secret ~quorate:limit:* +evalsha +script|load +time +mget +set",
        "ACL SETUSER reader on >secret ~* +evalsha +script|load +time +mget",
        "ACL SETUSER other on >secret ~other:* +@all",
        "ACL SETUSER default >secret",
    ] {
        command::<()>(&server, &Vec::from_iter(line.split(' ')));
    }
    let open = |login: &str, path: &str| {
        RedisStore::from_url(&format!("redis://{login}127.0.0.1:{}{path}", server.port()))
    };
    limiter(open("shop:secret@", "").unwrap(), 1).check("ada").await.unwrap();

    for (login, path) in [
        ("", ""),
        ("shop:old-secret@", ""),
        ("reader:secret@", ""),
        ("other:secret@", ""),
        (":secret@", "/99"),
        ("shop:secret@", "/2"),
    ] {
        let store = open(login, path).unwrap();
        let limiter = limiter(store.clone(), 1);
        let error = limiter.check("secret").await.unwrap_err();
        let shown = format!("{error} {error:?} {store:?} {limiter:?}");
        assert!(matches!(error, CheckError::Store(StoreError::Misconfigured { .. })), "{shown}");
        assert!(!shown.contains("secret"), "{shown}");
    }
    assert!(!open(":secret@", "?protocol=secret").unwrap_err().to_string().contains("secret"));
}
