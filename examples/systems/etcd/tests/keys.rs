//! Ranges, writes and compactions. `cargo xtask clients` compares many more with etcd.

use mini_etcd::proto::request_op::Request;
use mini_etcd::proto::response_op::Response;
use mini_etcd::proto::*;
use tonic::Code;

use crate::kit::{assert_error, compact, delete, fill, put, puts, range, start};

#[tokio::test]
async fn the_header_of_a_past_range_has_the_newest_revision() {
    let (_cluster, [client]) = start(&[]).await;
    client.put("k", "old").await.unwrap();
    client.put("k", "new").await.unwrap();
    let past = client.range(RangeRequest { revision: 2, ..range("k", "") }).await.unwrap();
    assert_eq!(past.kvs[0].value, "old");
    let header = past.header.unwrap();
    assert_eq!((header.revision, header.member_id), (3, 1));
    assert_eq!(header.raft_term, client.status().await.unwrap().raft_term);
    assert_ne!(header.cluster_id, 0);
}

#[tokio::test]
async fn a_range_end_of_one_zero_byte_has_no_limit_and_an_empty_one_names_one_key() {
    let (_cluster, [client]) = start(&[]).await;
    client
        .call::<Empty>("Txn", puts(["a", "b", "b\0", "c"].map(|key| put(key, ""))))
        .await
        .unwrap();
    for (key, end, count) in
        [("b", "", 1), ("b", "\0", 3), ("\0", "\0", 4), ("b", "c", 2), ("c", "a", 0)]
    {
        assert_eq!(client.range(range(key, end)).await.unwrap().count, count, "{key:?} {end:?}");
    }
}

#[tokio::test]
async fn a_compaction_fails_only_up_to_an_earlier_one_of_a_client() {
    let (_cluster, [first, second]) = start(&["--history-bytes", "1000"]).await;
    compact(&first, 1).await.unwrap();
    for _ in 0..20 {
        first.put("k", "v").await.unwrap();
    }
    let compacted = "mvcc: required revision has been compacted";
    assert_error(
        first.range(RangeRequest { revision: 5, ..range("k", "") }).await,
        Code::OutOfRange,
        compacted,
    );
    compact(&first, 5).await.unwrap();
    assert_error(compact(&second, 5).await, Code::OutOfRange, compacted);
    assert_error(
        compact(&second, 22).await,
        Code::OutOfRange,
        "mvcc: required revision is a future revision",
    );
}

#[tokio::test]
async fn each_page_counts_the_remaining_keys_of_its_revision() {
    let (_cluster, [client]) = start(&[]).await;
    fill(&client, 25).await;
    let mut request = RangeRequest { limit: 500, revision: 26, ..range("k", "l") };
    for remaining in [2500, 2000, 1500, 1000, 500] {
        let page = client.range(request.clone()).await.unwrap();
        assert_eq!((page.count, page.kvs.len(), page.more), (remaining, 500, remaining > 500));
        delete(&client, "k02499", "").await;
        let present = client.range(RangeRequest { revision: 0, ..request.clone() }).await.unwrap();
        assert_eq!(present.count, remaining - 1);
        request.key = [&page.kvs[499].key[..], b"\0"].concat().into();
    }
}

#[tokio::test]
async fn a_conflict_returns_the_largest_value() {
    let (_cluster, [client]) = start(&[]).await;
    let value = vec![7; (3 << 19) - 100];
    client.put("k", value.clone()).await.unwrap();
    let mut txn = puts([put("k", value.clone())]);
    txn.compare.push(Compare { key: "k".into(), ..Compare::default() });
    txn.failure.push(RequestOp { request: Some(Request::RequestRange(range("k", ""))) });
    let answer: TxnResponse = client.call("Txn", txn).await.unwrap();
    let Some(Response::ResponseRange(found)) = &answer.responses[0].response else {
        panic!("no range")
    };
    assert!(!answer.succeeded && found.kvs[0].value == value);
}

#[tokio::test]
async fn invalid_writes_have_the_errors_of_etcd_and_change_nothing() {
    let (_cluster, [client]) = start(&[]).await;
    let keep_value = PutRequest { ignore_value: true, ..put("k", "") };
    let mut delete_and_keep = puts([keep_value.clone()]);
    let all = DeleteRangeRequest { key: "a".into(), range_end: "\0".into(), prev_kv: false };
    delete_and_keep
        .success
        .insert(0, RequestOp { request: Some(Request::RequestDeleteRange(all)) });
    for (txn, text) in [
        (puts([put("", "")]), "key is not provided"),
        (puts([put("k", ""), put("k", "")]), "duplicate key given in txn request"),
        (delete_and_keep, "duplicate key given in txn request"),
        (puts([put("a", ""), keep_value]), "key not found"),
        (puts((0..129).map(|key| put(key.to_string(), ""))), "too many operations in txn request"),
        (puts([put("k", vec![0; 3 << 19])]), "request is too large"),
    ] {
        assert_error(client.call::<Empty>("Txn", txn).await, Code::InvalidArgument, text);
    }
    assert_eq!(client.put("z", "").await.unwrap(), 2);
    assert_eq!(client.range(range("\0", "\0")).await.unwrap().count, 1);
}

#[tokio::test]
async fn a_nested_transaction_shares_the_revision_and_sees_the_old_conditions() {
    let (_cluster, [client]) = start(&[]).await;
    let range_is_empty = Compare { key: "a".into(), range_end: "z".into(), ..Compare::default() };
    let mut inner = puts([put("b", "inner")]);
    inner.compare.push(range_is_empty.clone());
    inner.success.push(RequestOp { request: Some(Request::RequestRange(range("a", "z"))) });
    let mut outer = puts([put("a", "outer")]);
    outer.success.push(nested(inner));

    for is_first in [true, false] {
        let answer: TxnResponse = client.call("Txn", outer.clone()).await.unwrap();
        let Some(Response::ResponseTxn(inner)) = &answer.responses[1].response else {
            panic!("no nested answer")
        };
        assert_eq!((inner.succeeded, inner.responses.len()), (is_first, 2 * usize::from(is_first)));
    }
    let entries = client.range(range("a", "z")).await.unwrap().kvs;
    assert!(entries.iter().map(|entry| entry.create_revision).eq([2, 2]));

    // A transaction that only reads takes another path.
    let reading = TxnRequest { compare: vec![range_is_empty], ..TxnRequest::default() };
    assert!(!client.call::<TxnResponse>("Txn", reading).await.unwrap().succeeded);
}

#[tokio::test]
async fn nested_transactions_share_the_limit_of_operations() {
    let (_cluster, [client]) = start(&[]).await;
    let around = |inner| TxnRequest { success: vec![nested(inner)], ..TxnRequest::default() };
    let many = |count| puts((0..count).map(|key: u32| put(key.to_string(), "")));
    let deep = |levels| (0..levels).fold(many(1), |inner, _| around(inner));
    for txn in [around(many(127)), deep(40)] {
        client.call::<TxnResponse>("Txn", txn).await.unwrap();
    }

    let empty = || nested(TxnRequest::default());
    let wide =
        TxnRequest { success: vec![empty(); 64], failure: vec![empty(); 64], compare: vec![] };
    for txn in [around(many(128)), deep(129), around(wide)] {
        let refused = client.call::<Empty>("Txn", txn).await;
        assert_error(refused, Code::InvalidArgument, "too many operations in txn request");
    }
}

fn nested(inner: TxnRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestTxn(inner)) }
}
