//! Leases of clients.

use futures::{TryStreamExt as _, stream};
use mini_etcd::proto::*;
use tonic::Code;

use crate::kit::{assert_error, put, start, until};

#[tokio::test]
async fn a_client_may_choose_a_negative_id() {
    let (_cluster, [client]) = start(&[]).await;
    let grant = LeaseGrantRequest { ttl: 600, id: -5 };
    assert_eq!(client.call::<LeaseResponse>("LeaseGrant", grant).await.unwrap().id, -5);
    assert_error(
        client.call::<Empty>("LeaseGrant", grant).await,
        Code::FailedPrecondition,
        "lease already exists",
    );
    client.call::<Empty>("Put", PutRequest { lease: -5, ..put("k", "") }).await.unwrap();
    assert_eq!(client.get("k").await.unwrap().unwrap().lease, -5);
    let mut is_negative = Compare { key: "k".into(), ..Compare::default() };
    is_negative.set_target(compare::Target::Lease);
    is_negative.set_result(compare::Relation::Less);
    let txn = TxnRequest { compare: vec![is_negative], ..TxnRequest::default() };
    assert!(client.call::<TxnResponse>("Txn", txn).await.unwrap().succeeded);

    let request = LeaseTimeToLiveRequest { id: -5, keys: true };
    let found: LeaseTimeToLiveResponse = client.call("LeaseTimeToLive", request).await.unwrap();
    assert_eq!((found.granted_ttl, found.keys), (600, vec!["k".into()]));
    client.call::<Empty>("LeaseRevoke", Lease { id: -5 }).await.unwrap();
    assert_eq!(client.get("k").await.unwrap(), None);
}

#[tokio::test]
async fn a_short_ttl_is_raised_and_the_server_does_not_renew_it() {
    let (_cluster, [client]) = start(&[]).await;
    let lease: LeaseResponse =
        client.call("LeaseGrant", LeaseGrantRequest { ttl: 1, id: 0 }).await.unwrap();
    assert_eq!(lease.ttl, 2);
    let ttl = async |method| {
        client.call::<LeaseResponse>(method, Lease { id: lease.id }).await.unwrap().ttl
    };
    until(async || ttl("LeaseTimeToLive").await == -1).await;
    assert_eq!(ttl("LeaseKeepAlive").await, 0);
}

#[tokio::test]
async fn keep_alives_share_commits_and_keep_their_order() {
    let (_cluster, [client]) = start(&[]).await;
    let ids = [client.grant(600).await.unwrap(), 77, client.grant(700).await.unwrap()];
    let before = client.status().await.unwrap().raft_index;
    let requests = stream::iter(ids.map(|id| Lease { id }).repeat(500));
    let answers = client.stream::<_, LeaseResponse>("LeaseKeepAlive", requests).await.unwrap();
    let ttls: Vec<i64> = answers.map_ok(|answer| answer.ttl).try_collect().await.unwrap();
    assert_eq!(ttls, [600, 0, 700].repeat(500));
    assert!(client.status().await.unwrap().raft_index < before + 150);
}
