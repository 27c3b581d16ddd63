//! The JSON gateway, TLS, and bad input.

use std::sync::Arc;

use mini_etcd::proto::*;
use quorate_systems::Cluster;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};
use tonic::Code;

use crate::kit::{PROGRAM, bounded, http, start};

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
    let unknown = json!({ "code": 5, "message": "etcdserver: requested lease not found" });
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
async fn bad_input_ends_only_its_own_call() {
    let (cluster, [client]) = start(&[]).await;
    for (body, status, text) in [
        ("[]", 400, "JSON object"),
        (r#"{"success":"#, 400, "unexpected EOF"),
        ("{}{}", 400, "one request"),
        (r#"{"compare":"a secret"}"#, 400, "invalid TxnRequest"),
        (&r#"{"a":"#.repeat(100), 400, "32 levels"),
        (&format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(16_400)), 400, "16384 values"),
        (r#"{"success":[{"request_txn":{"success":[]}}]}"#, 501, "nested transactions"),
        (r#"{"compare":[{"key":"aw==","range_end":"AA=="}]}"#, 501, "conditions on ranges"),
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
async fn with_an_authority_only_its_clients_are_served() {
    let [server, trusted, stranger] =
        [(); 3].map(|()| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    let directory = tempfile::tempdir().unwrap();
    let files = [
        ("cert", server.cert.pem()),
        ("key", server.signing_key.serialize_pem()),
        ("trusted-ca", trusted.cert.pem()),
    ];
    let arguments = files.map(|(name, pem)| {
        // As an editor on Windows saves it.
        let path = directory.path().join(name);
        std::fs::write(&path, format!("\u{feff}{}", pem.replace('\n', " \r\n"))).unwrap();
        format!("--{name}-file={}", path.display())
    });
    let cluster = Cluster::found(PROGRAM, 1, &arguments.each_ref().map(String::as_str)).unwrap();

    for (identity, is_served) in [(Some(trusted), true), (Some(stranger), false), (None, false)] {
        let mut roots = RootCertStore::empty();
        roots.add(server.cert.der().clone()).unwrap();
        #[expect(deprecated, reason = "the crates use `ring` too, which builds without cmake")]
        let config = ClientConfig::builder_with_provider(crypto::ring::default_provider().into());
        let config =
            config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let config = match identity {
            Some(identity) => {
                let key = identity.signing_key.serialize_der().try_into().unwrap();
                config.with_client_auth_cert(vec![identity.cert.der().clone()], key).unwrap()
            }
            None => config.with_no_client_auth(),
        };
        let stream = TcpStream::connect(cluster.address(1)).await.unwrap();
        let connector = TlsConnector::from(Arc::new(config));
        let mut stream = connector.connect("localhost".try_into().unwrap(), stream).await.unwrap();
        _ = stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await;
        let mut answer = Vec::new();
        _ = bounded(stream.read_to_end(&mut answer)).await;
        assert_eq!(
            answer.ends_with(br#"{"etcdserver":"3.5.16","etcdcluster":"3.5.0"}"#),
            is_served
        );
    }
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
        while !answer.ends_with(b"3.5.16") {
            answer.push(bounded(stream.read_u8()).await.unwrap());
        }
    }
}
