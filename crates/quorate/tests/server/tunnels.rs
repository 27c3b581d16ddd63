//! Hosts without a port of their own, in services of axum and tonic.

use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate::host::{AdminError, MemberChange, Operable, PartStatus, StartError, verify_backup};
use quorate::internal::{AdminClient, Role, Security, Selection, check_address};
use quorate::{Config, CustomPart, Host, NodeId};
use quorate_harness::Site;
use quorate_harness::wait_async::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::server::{Server, TcpIncoming};

use crate::server::notes::{Node, add, all, open, send};
use crate::server::site::node_config;
use crate::server::tls::{Authority, authority, issue};

fn url(site: &Site, scheme: &str, id: u64) -> String {
    let path = if scheme == "http" { "/quorate" } else { "" };
    format!("{scheme}://{}{path}", site.address(id))
}

fn config(site: &Site, scheme: &str, id: u64) -> Config {
    let mut config = node_config(site, id, &[]);
    config.peers = [1, 2].map(|peer| (NodeId(peer), url(site, scheme, peer))).into();
    config
}

async fn serve(site: &Site, scheme: &str, id: u64, authority: &Authority) -> (Host, Node) {
    let mut config = config(site, scheme, id);
    config.tls = Some(issue(&config.data, authority, &[&format!("n{id}"), "node"]));
    let host = Host::start(config).await.unwrap();
    let notes = open(&host, "notes").await.unwrap();

    let listener = TcpListener::bind(site.address(id)).await.unwrap();
    if scheme == "http" {
        let routes = axum::Router::new().nest_service("/quorate", host.http_service().unwrap());
        let routes = routes.fallback_service(host.monitoring_service());
        tokio::spawn(axum::serve(listener, routes).into_future());
    } else {
        let server = Server::builder().add_service(host.grpc_service().unwrap());
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    }
    (host, notes)
}

async fn admin(address: String, security: &Security) -> Result<AdminClient, AdminError> {
    AdminClient::connect(&[address], security, None, Duration::from_secs(30)).await
}

async fn get(site: &Site, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(site.address(1)).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: shop\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = [0; 12];
    stream.read_exact(&mut head).await.unwrap();
    String::from_utf8_lossy(&head[9..]).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_and_operators_pass_with_their_rights_and_strangers_do_not() {
    for scheme in ["http", "grpc"] {
        let site = Site::new();
        let ours = authority();
        let (host, first) = serve(&site, scheme, 1, &ours).await;
        let (_, second) = serve(&site, scheme, 2, &ours).await;
        assert_eq!(host.status().await.address, None);

        let long = "x".repeat(2 << 20);
        add(&first, &long).await.unwrap();
        // One of two simultaneous connections gives way, and may lose its frames.
        until(async || {
            send(&second, 1, "hello");
            all(&first).await.len() > 1
        })
        .await;

        let holder = |issuer, label| {
            Security::load(&issue(&site.directory(3), issuer, &[label]), &[]).unwrap()
        };
        let address = || url(&site, scheme, 2);
        let foreign = authority();
        for stranger in [Security::default(), holder(&foreign, "admin"), holder(&ours, "other")] {
            assert!(admin(address(), &stranger).await.is_err(), "{scheme}");
        }

        let writer = admin(address(), &holder(&ours, "writer")).await.unwrap();
        assert!(writer.statuses().await.unwrap().values().all(Result::is_ok));
        let removal = MemberChange::Remove { node: NodeId(1), is_forced: true };
        let changed = writer.change(removal, Role::Voter, Selection::default()).await.map(drop);
        for refused in [changed, writer.backup(Selection::default(), Vec::new()).await] {
            assert!(refused.unwrap_err().to_string().ends_with("lacks the right `admin`"));
        }

        let mut file = Vec::new();
        let operator = admin(address(), &holder(&ours, "admin")).await.unwrap();
        operator.backup(Selection::default(), &mut file).await.unwrap();
        assert!(verify_backup(&*file).unwrap().parts["notes"] > long.len() as u64);
    }
}

#[tokio::test]
async fn browsers_are_refused_and_probes_follow_the_parts() {
    let site = Site::new();
    let ours = authority();
    let (host, notes) = serve(&site, "http", 1, &ours).await;
    let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
    assert_eq!(get(&site, "/quorate", "").await, "400");
    assert_eq!(get(&site, "/quorate", &format!("{upgrade}Origin: null\r\n")).await, "400");
    assert_eq!(host.status().await.refused, 2);
    assert_eq!(get(&site, "/quorate", upgrade).await, "101");

    let wrong_path = admin(format!("http://{}/other", site.address(1)), &Security::default()).await;
    assert!(wrong_path.unwrap_err().to_string().contains("404 Not Found: mount `http_service`"));

    for (path, code) in [("/livez", "200"), ("/readyz", "503"), ("/metrics", "200"), ("/", "404")] {
        assert_eq!(get(&site, path, "").await, code, "{path} of a held part");
    }
    let _second = serve(&site, "http", 2, &ours).await;
    let _other = open(&host, "other").await.unwrap();
    until(async || get(&site, "/readyz", "").await == "200").await;

    notes.post(|_, _, _| panic!("on purpose")).unwrap();
    notes.stopped().await.unwrap_err();
    for (path, code) in [("/livez", "503"), ("/livez/other", "200"), ("/readyz/other", "200")] {
        assert_eq!(get(&site, path, "").await, code, "{path} after a panic");
    }
}

/// Serves requests while the other parts cannot.
struct Cache;

impl Operable for Cache {
    fn status(&self, status: PartStatus) -> BoxFuture<'_, PartStatus> {
        ready(status).boxed()
    }

    fn decides_readiness(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn a_custom_part_can_decide_the_readiness_alone() {
    let site = Site::new();
    let (host, _held) = serve(&site, "http", 1, &authority()).await;
    assert_eq!(get(&site, "/readyz", "").await, "503");

    CustomPart::on(&host, "cache", Cache).await.unwrap();
    assert_eq!(get(&site, "/readyz", "").await, "200");
    assert_eq!(get(&site, "/readyz/notes", "").await, "503");
}

#[tokio::test]
async fn a_service_needs_tls_or_trust_even_on_loopback() {
    let site = Site::new();
    let host = Host::start(config(&site, "http", 1)).await.unwrap();
    assert!(matches!(host.http_service(), Err(StartError::Invalid { key: "tls", .. })));
    assert!(matches!(host.grpc_service(), Err(StartError::Invalid { key: "tls", .. })));
}

#[test]
fn an_address_names_one_host_and_no_secret() {
    for good in ["http://shop", "http://[::1]/a/b", " grpc://shop-2:50051/ ", "shop:7100"] {
        assert_eq!(check_address(good), Ok(()), "{good}");
    }
    for bad in ["ftp://a", "http://", "http://u:p@a/", "http://a/?key=1", "http://a/b c", "a:1,b:2"]
    {
        assert!(check_address(bad).is_err(), "{bad}");
    }
}
