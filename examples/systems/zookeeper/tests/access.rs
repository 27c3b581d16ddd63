//! Access control lists.

use mini_zookeeper::client::{children, create, delete, exists, get, set};
use mini_zookeeper::wire::{Acl, Read, Reader, Request, Write};

use crate::kit::{Calls as _, open, start};

const LOGIN: Request<'static> = Request::Auth { scheme: b"digest", secret: b"super:test" };

/// `echo -n super:test | openssl sha1 -binary | base64`
const DIGEST: &[u8] = b"super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

fn acl<'a>(permissions: i32, scheme: &'a str, id: &'a str) -> Acl<'a> {
    Acl { permissions, scheme: scheme.as_bytes(), id: id.as_bytes() }
}

fn set_acl<'a>(path: &'a str, acls: &[Acl<'a>]) -> Write<'a> {
    Write::SetAcl { path: path.as_bytes(), acls: acls.to_vec(), version: -1 }
}

#[tokio::test]
async fn each_request_needs_its_permission() {
    let (cluster, mut owner) = start(1, &[]).await;
    let mut stranger = open(&cluster, 1).await;
    owner.ok(LOGIN).await;
    owner.ok(create("/a", "", 0)).await;
    let all = [Acl { permissions: 31, scheme: b"digest", id: DIGEST }, Acl::OPEN];
    let rows: [(Request<'_>, i32); 6] = [
        (get("/a", false), 1),
        (children("/a", false), 1),
        (set("/a", "").into(), 2),
        (create("/a/child", "", 0).into(), 4),
        (delete("/a/child").into(), 8),
        (set_acl("/a", &all).into(), 16),
    ];
    for (request, needed) in rows {
        owner.ok(set_acl("/a", &[all[0], acl(31 - needed, "world", "anyone")])).await;
        assert_eq!(stranger.error(request.clone()).await, -102, "{request:?}");
        stranger.ok(exists("/a", false)).await;
        owner.ok(set_acl("/a", &[all[0], acl(needed, "ip", "127.0.0.0/8")])).await;
        stranger.ok(request).await;
    }
    owner.ok(set_acl("/a", &[acl(31, "ip", "127.0.0.2"), acl(31, "ip", "126.0.0.0/8")])).await;
    assert_eq!(stranger.error(get("/a", false)).await, -102);
}

#[tokio::test]
async fn only_an_administrator_sees_the_hash_of_a_password() {
    let (cluster, mut owner) = start(1, &[]).await;
    let mut stranger = open(&cluster, 1).await;
    owner.ok(LOGIN).await;
    owner.ok(create("/a", "", 0)).await;
    owner.ok(set_acl("/a", &[acl(31, "auth", ""), acl(1, "world", "anyone")])).await;
    for (client, id) in [(&mut owner, DIGEST), (&mut stranger, b"super:x")] {
        let body = client.ok(Request::Read(Read::Acl { path: b"/a" })).await.body;
        let acls = Reader(&body).list(Acl::decode).unwrap();
        assert_eq!(acls[0], Acl { permissions: 31, scheme: b"digest", id });
    }
}

#[tokio::test]
async fn only_the_readers_of_a_node_get_its_events() {
    let (cluster, mut owner) = start(1, &[]).await;
    let mut stranger = open(&cluster, 1).await;
    owner.ok(LOGIN).await;
    for client in [&mut owner, &mut stranger] {
        client.ok(Request::AddWatch { path: b"/", mode: 1 }).await;
    }
    for write in [create("/a", "", 0), set_acl("/a", &[acl(31, "auth", "")]), set("/a", "")] {
        owner.ok(write).await;
    }
    assert_eq!(owner.take_events().await, ["Created /a", "DataChanged /a"]);
    assert_eq!(stranger.take_events().await, ["Created /a"]);
}

#[tokio::test]
async fn invalid_lists_and_unknown_schemes_are_refused() {
    let (_cluster, mut client) = start(1, &[]).await;
    client.ok(create("/a", "", 0)).await;
    assert_eq!(client.error(set_acl("/a", &[])).await, -114);
    let long = format!("user:{}", "x".repeat(70_000));
    let rows = [
        ("auth", ""),
        ("world", "someone"),
        ("digest", "no colon"),
        ("digest", "a:b:c"),
        ("digest", &long),
        ("ip", "10.0.0.0/33"),
        ("sasl", "user"),
    ];
    for (scheme, id) in rows {
        assert_eq!(client.error(set_acl("/a", &[acl(31, scheme, id)])).await, -114, "{scheme}");
    }
    assert_eq!(client.error(Request::Auth { scheme: b"kerberos", secret: b"" }).await, -115);
    assert!(client.call(Request::Ping).await.is_err());
}
