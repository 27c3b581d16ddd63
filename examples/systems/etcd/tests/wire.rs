//! The JSON gateway, metrics, and bad input.

use mini_etcd::proto::*;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tonic::Code;

use crate::kit::{bounded, http, start};

#[tokio::test]
async fn the_gateway_speaks_as_patroni_expects() {
    let (cluster, [client]) = start(&[]).await;
    let post = async |path: &str, body: &str| {
        let (status, body) = http(cluster.address(1), &format!("POST /v3/{path}"), body).await;
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };
    let listed = post("cluster/member/list", "").await.1;
    assert_eq!(
        listed["members"][0]["clientURLs"],
        json!([format!("http://{}", cluster.address(1))])
    );
    assert_eq!(post("lease/grant", r#"{"TTL":600,"ID":"7","other":"}\""}"#).await.1["ID"], "7");
    assert_eq!(post("lease/keepalive", r#"{"ID":7}"#).await.1["result"]["TTL"], "600");
    let text = "etcdserver: requested lease not found";
    let unknown = json!({ "code": 5, "error": text, "message": text });
    assert_eq!(post("kv/put", r#"{"key":"aw==","lease":8}"#).await, (404, unknown));

    // The watch stays open after the end of its request.
    let mut stream = TcpStream::connect(cluster.address(1)).await.unwrap();
    let body = r#"{"create_request":{"key":"aw=="}}"#;
    let request =
        format!("POST /v3/watch HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(stream).lines();
    while !bounded(lines.next_line()).await.unwrap().unwrap().contains(r#""created":true"#) {}
    client.put("k", "").await.unwrap();
    let line: Value = bounded(lines.next_line()).await.unwrap().unwrap().parse().unwrap();
    let entry =
        json!({ "key": "aw==", "create_revision": "2", "mod_revision": "2", "version": "1" });
    assert_eq!(line["result"]["events"], json!([{ "kv": entry }]));
}

#[tokio::test]
async fn the_metrics_have_the_names_that_the_alerts_of_etcd_read() {
    let (cluster, [client]) = start(&["--quota-backend-bytes=1000"]).await;
    client.put("key", "value").await.unwrap();
    client.put("", "").await.unwrap_err();

    let metrics = http(cluster.address(1), "GET /metrics", "").await.1;
    let put = r#"grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put""#;
    for line in [
        "etcd_server_has_leader 1",
        "etcd_server_leader_changes_seen_total 1",
        "etcd_server_proposals_failed_total 0",
        "etcd_mvcc_db_total_size_in_bytes 8",
        "etcd_mvcc_db_total_size_in_use_in_bytes 8",
        "etcd_server_quota_backend_bytes 1000",
        "# TYPE etcd_disk_wal_fsync_duration_seconds histogram",
        &format!(r#"grpc_server_handled_total{{{put},grpc_code="OK"}} 1"#),
        &format!(r#"grpc_server_handled_total{{{put},grpc_code="InvalidArgument"}} 1"#),
        &format!("grpc_server_handling_seconds_count{{{put}}} 2"),
        "quorate_has_leader 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} in {metrics}");
    }
    assert!(metrics.ends_with("# EOF\n") && metrics.matches("# EOF").count() == 1);
}

#[tokio::test]
async fn bad_input_ends_only_its_own_call() {
    let (cluster, [client]) = start(&[]).await;
    for (body, status, text) in [
        ("[]", 400, "JSON object"),
        (r#"{"success":"#, 400, "unexpected EOF"),
        ("{}{}", 400, "one request"),
        (r#"{"compare":"a secret"}"#, 400, "invalid TxnRequest"),
        (&r#"{"a":"#.repeat(100), 400, "32 levels"),
        (&format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(16_400)), 400, "16384 values"),
        (r#"{"compare":[{"key":"aw==","target":9}]}"#, 501, "this kind of condition"),
    ] {
        let answer = http(cluster.address(1), "POST /v3/kv/txn", body).await;
        assert!(answer.0 == status && answer.1.contains(text), "{answer:?}");
        assert!(!answer.1.contains("secret"));
    }
    let mut stream = TcpStream::connect(cluster.address(1)).await.unwrap();
    stream.write_all(&[0xff; 100]).await.unwrap();
    _ = bounded(stream.read_to_end(&mut Vec::new())).await;

    let code = async |method, value| {
        client.call::<Empty>(method, UnlockRequest { key: value }).await.unwrap_err().code()
    };
    assert_eq!(code("Put", vec![1; 3 << 20].into()).await, Code::ResourceExhausted);
    assert_eq!(code("LeaseGrant", "no number".into()).await, Code::Internal);
    assert_eq!(code("/etcdserverpb.KV/RangeStream", "k".into()).await, Code::Unimplemented);
    assert_eq!(client.put("k", "").await.unwrap(), 2);
}

#[tokio::test]
async fn a_url_as_the_authority_is_accepted_however_its_frames_are_cut() {
    let (cluster, [_]) = start(&[]).await;
    for piece_bytes in [1, 1000] {
        let mut stream = TcpStream::connect(cluster.address(1)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        for piece in include_bytes!("vectors/status_of_etcdctl_3_4").chunks(piece_bytes) {
            stream.write_all(piece).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        let mut answer = Vec::new();
        while !answer.ends_with(b"3.5.24") {
            answer.push(bounded(stream.read_u8()).await.unwrap());
        }
    }
}
