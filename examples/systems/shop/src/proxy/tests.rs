//! The parts of the proxy that `shop proxy` does not show: TLS, the rules, and overload.

use std::net::{Ipv4Addr, SocketAddr};

use futures::FutureExt as _;
use hyper::Method;
use quorate_systems::bind;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::pool::Pool;
use super::tls::Connector;
use super::*;
use crate::plan::Tier;

fn listener() -> (TcpListener, SocketAddr) {
    let listener = bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Returns whether a byte of the caller reaches a sidecar that admits only the balancer.
async fn is_admitted(sidecar: &Identity, caller: Option<Connector>) -> bool {
    let (listener, address) = listener();
    let call = async {
        let mut stream = TcpStream::connect(address).await?;
        let Some(caller) = caller else {
            stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await?;
            return stream.read_u8().await;
        };
        let mut stream = caller.connect(stream).await?;
        stream.write_u8(7).await?;
        stream.flush().await?;
        stream.read_u8().await
    };
    let accept = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = sidecar.acceptor(Tier::Balancer).unwrap().accept(stream).await.ok()?;
        stream.read_u8().await.ok()
    };
    tokio::join!(call, accept).1.is_some()
}

#[tokio::test]
async fn a_sidecar_admits_only_its_caller_and_a_caller_only_its_callee() {
    let authority = Authority::new().unwrap();
    let other_authority = Authority::new().unwrap();
    let caller = |authority: &Authority, tier| {
        Some(authority.issue(tier).unwrap().connector(Tier::AppSidecar).unwrap())
    };
    let app = authority.issue(Tier::AppSidecar).unwrap();
    let canary = authority.issue(Tier::CanarySidecar).unwrap();
    let recommender = authority.issue(Tier::RecommenderSidecar).unwrap();
    assert!(is_admitted(&app, caller(&authority, Tier::Balancer)).await);
    assert!(is_admitted(&canary, caller(&authority, Tier::Balancer)).await);

    assert!(!is_admitted(&app, None).await);
    assert!(!is_admitted(&app, caller(&authority, Tier::RecommenderSidecar)).await);
    assert!(!is_admitted(&recommender, caller(&authority, Tier::Balancer)).await);

    // This caller trusts the sidecar, but has the certificate of another shop.
    let mut forged = serde_json::to_value(other_authority.issue(Tier::Balancer).unwrap()).unwrap();
    forged["authority"] = serde_json::to_value(&app).unwrap()["authority"].clone();
    let forged: Identity = serde_json::from_value(forged).unwrap();
    assert!(!is_admitted(&app, forged.connector(Tier::AppSidecar).ok()).await);
}

/// A proxy with two stable servers and a canary. Each server answers with its group.
struct Mesh {
    proxy: Arc<Proxy>,
    address: SocketAddr,
    client: http::Client,
}

impl Mesh {
    async fn start(canary_status: StatusCode) -> Self {
        let target = |group: &'static str| {
            let (listener, address) = listener();
            let respond = move |request: Request<Incoming>| async move {
                let is_canary = group == CANARY && request.uri() != "/readyz";
                http::text(if is_canary { canary_status } else { StatusCode::OK }, group)
            };
            tokio::spawn(http::serve(listener, respond));
            Target { name: group.to_owned(), group, zone: None, address, tls: None }
        };
        let config = Config {
            operation: "test",
            timeout: Duration::from_secs(60),
            attempts: NonZeroU32::new(3).unwrap(),
            balancing: Balancing::RoundRobin,
            local_zone: None,
            is_edge: true,
        };
        let targets = [STABLE, STABLE, CANARY].map(target).into();
        let proxy = Proxy::start(config, targets, Meter::default()).unwrap();
        while !proxy.endpoints.iter().all(Endpoint::is_healthy) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let (listener, address) = listener();
        let served = Arc::clone(&proxy);
        tokio::spawn(http::serve(listener, move |request| Arc::clone(&served).respond(request)));
        Self { proxy, address, client: http::Client::new() }
    }

    fn set_rules(&self, rules: serde_json::Value) -> Result<(), quorate_systems::Failure> {
        self.proxy.set_rules(&serde_json::from_value::<Vec<Rule>>(rules)?)
    }

    async fn get(&self, client: u32) -> Response {
        let request = Request::get(format!("http://{}/", self.address)).header("x-client", client);
        self.client.send(request.body(Bytes::new()).unwrap()).await.unwrap()
    }

    fn canary_requests(&self) -> u64 {
        self.proxy.endpoints[2].describe().requests
    }
}

#[tokio::test]
async fn a_failing_canary_gets_a_tenth_until_it_is_ejected_and_no_client_notices() {
    let mesh = Mesh::start(StatusCode::INTERNAL_SERVER_ERROR).await;
    let rules = serde_json::json!([{ "weights": { "stable": 90, "canary": 10 } }]);
    mesh.set_rules(rules.clone()).unwrap();
    let mut requests = 0;
    while !mesh.proxy.endpoints[2].describe().is_ejected {
        requests += 1;
        assert!(requests < 1000, "the canary is not ejected");
        assert_eq!(mesh.get(0).await.body(), "stable\n");
    }
    let reached = mesh.canary_requests();
    assert!(reached.abs_diff(requests / 10) <= 5, "{reached} of {requests}");
    for _ in 0..50 {
        assert_eq!(mesh.get(0).await.body(), "stable\n");
    }
    assert_eq!(mesh.canary_requests(), reached);

    mesh.set_rules(rules).unwrap();
    assert!(mesh.proxy.endpoints[2].is_healthy(), "a new release starts without an ejection");
}

#[tokio::test]
async fn rules_choose_by_header_and_by_client_and_inject_faults() {
    let mesh = Mesh::start(StatusCode::OK).await;
    mesh.set_rules(serde_json::json!([
        { "headers": { "X-Client": "1000" }, "weights": { "canary": 1 } },
        { "headers": { "x-client": "1001" }, "weights": { "canary": 1 }, "abort_percent": 100 },
        { "weights": { "stable": 1, "canary": 1 }, "sticky_by": "x-client" },
    ]))
    .unwrap();
    assert_eq!(mesh.get(1001).await.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(mesh.canary_requests(), 0);
    assert_eq!(mesh.get(1000).await.body(), "canary\n");
    let mut at_canary = 0;
    for client in 0..40 {
        let first = mesh.get(client).await.into_body();
        for _ in 0..3 {
            assert_eq!(mesh.get(client).await.into_body(), first);
        }
        at_canary += u32::from(first == "canary\n");
    }
    assert!((10..=30).contains(&at_canary), "{at_canary}");
}

#[tokio::test]
async fn invalid_rules_leave_the_old_ones() {
    let mesh = Mesh::start(StatusCode::OK).await;
    mesh.set_rules(serde_json::json!([{ "weights": { "canary": 1 } }])).unwrap();
    let invalid = [
        serde_json::json!([]),
        serde_json::json!([{ "weights": { "stable": 1 } }, { "weights": { "beta": 1 } }]),
        serde_json::json!([{ "weights": { "stable": 0 } }]),
        serde_json::json!([{ "weights": { "stable": 1 }, "abort_percent": 101 }]),
        serde_json::json!([{ "weights": { "stable": 1 }, "sticky": "x-client" }]),
    ];
    for rules in invalid {
        assert!(mesh.set_rules(rules.clone()).is_err(), "{rules}");
        assert_eq!(mesh.get(0).await.body(), "canary\n");
    }
}

#[tokio::test]
async fn an_abandoned_request_leaves_its_connection_to_the_next_one() {
    let (listener, address) = listener();
    let pool = Pool::new(address, None);
    let accept = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert_ne!(stream.read(&mut [0; 100]).await.unwrap(), 0);
        stream
    };
    let mut stream = tokio::select! {
        stream = accept => stream,
        _ = pool.exchange(Request::default()) => panic!("the server has not answered"),
    };
    drop(listener);
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nlate").await.unwrap();

    let serve = async {
        assert_ne!(stream.read(&mut [0; 100]).await.unwrap(), 0, "the connection is closed");
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nnext").await.unwrap();
    };
    // New connections are refused, so this succeeds once the old one is back in the pool.
    let call = async {
        loop {
            if let Ok(response) = pool.exchange(Request::default()).await {
                return response.into_body();
            }
        }
    };
    assert_eq!(tokio::join!(serve, call).1, "next");
}

#[tokio::test]
async fn slow_reads_lower_their_limit_and_waiting_writes_take_no_place_of_reads() {
    let admission = Admission::new(Duration::from_millis(1)).unwrap();
    let count_admitted = |method: Method| {
        let hang = async || std::future::pending().await;
        let mut open: Vec<_> = (0..1000).map(|_| Box::pin(admission.run(&method, hang))).collect();
        open.retain_mut(|request| request.now_or_never().is_none());
        let read = admission.run(&Method::GET, async || Ok(Response::default()));
        (open.len(), read.now_or_never().unwrap().is_ok())
    };
    assert_eq!(count_admitted(Method::GET), (256, false));
    assert_eq!(count_admitted(Method::POST), (256, true));
    for _ in 0..30 {
        let slow = async || {
            tokio::time::sleep(Duration::from_millis(2)).await;
            Ok(Response::default())
        };
        admission.run(&Method::GET, slow).await.unwrap();
    }
    assert_eq!(count_admitted(Method::GET), (32, false));
}
