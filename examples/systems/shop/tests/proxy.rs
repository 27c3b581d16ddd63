//! `shop proxy` in front of servers that misbehave.

use std::io::{BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use parking_lot::Mutex;
use serde_json::Value;

use crate::http::{Message, call, get, send};
use crate::kit::{Program, address_of, eventually};

/// The path of a request chooses its answer.
struct Server {
    address: SocketAddr,
    is_ready: AtomicBool,
    /// Without the probes.
    requests: Mutex<Vec<Message>>,
}

struct Proxy {
    _program: Program,
    address: SocketAddr,
    admin: SocketAddr,
    servers: Vec<Arc<Server>>,
}

impl Server {
    fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let is_ready = AtomicBool::new(true);
        let server = Arc::new(Self { address, is_ready, requests: Mutex::default() });
        let accepting = Arc::clone(&server);
        let accept = move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let server = Arc::clone(&accepting);
                thread::Builder::new().spawn(move || server.serve(&stream)).unwrap();
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        server
    }

    fn serve(&self, mut stream: &TcpStream) {
        let mut reader = BufReader::new(stream);
        while let Some(request) = Message::read(&mut reader) {
            let path = request.first_line.split(' ').nth(1).unwrap().to_owned();
            let is_head = request.first_line.starts_with("HEAD");
            if path != "/readyz" {
                self.requests.lock().push(request);
            }
            let response = match path.as_str() {
                "/long" => &long_response(),
                "/readyz" if !self.is_ready.load(Ordering::Relaxed) => FAILED,
                "/fail" => FAILED,
                "/hang" => continue,
                "/crash" => return,
                "/truncated" => "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nok",
                "/huge" => "HTTP/1.1 200 OK\r\ncontent-length: 99999999999\r\n\r\nok",
                "/zipped" => "HTTP/1.1 200 OK\r\ntransfer-encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
                "/upgrade" => "HTTP/1.1 101 Switching Protocols\r\nupgrade: x\r\n\r\n",
                "/old" => "HTTP/1.0 200 OK\r\n\r\nok",
                "/chunked" => {
                    "HTTP/1.1 200 OK\r\nconnection: x-hop\r\nx-hop: 1\r\n\
                     transfer-encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n"
                }
                _ if is_head => "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n",
                _ => "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok",
            };
            _ = stream.write_all(response.as_bytes());
            if matches!(path.as_str(), "/truncated" | "/old") {
                return;
            }
        }
    }
}

impl Proxy {
    fn start(servers: usize) -> Self {
        let servers: Vec<_> = (0..servers).map(|_| Server::start()).collect();
        let to: Vec<_> = servers.iter().map(|server| server.address.to_string()).collect();
        let ports = ["proxy", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        let to = to.join(",");
        let arguments = [&ports[..], &["--balancer", "round-robin", "--to", &to]].concat();
        let (program, lines) = Program::start(&arguments, 2);
        let [address, admin] = [0, 1].map(|line| address_of(&lines[line]));
        let proxy = Self { _program: program, address, admin, servers };
        proxy.wait_until_up(&vec![true; proxy.servers.len()]);
        proxy
    }

    fn upstreams(&self) -> Vec<Value> {
        get(self.admin, "/status").json()["upstreams"].as_array().unwrap().clone()
    }

    fn wait_until_up(&self, expected: &[bool]) {
        eventually("the health checks", || {
            let mut upstreams = self.upstreams().into_iter().zip(expected);
            upstreams.all(|(upstream, is_up)| upstream["is_up"] == *is_up).then_some(())
        });
    }

    /// Returns the requests that each server has got since the last call.
    fn take_counts(&self) -> Vec<usize> {
        self.servers.iter().map(|it| std::mem::take(&mut *it.requests.lock()).len()).collect()
    }

    fn last_request(&self) -> Message {
        self.servers[0].requests.lock().pop().unwrap()
    }
}

/// Has 1,000 chunks of 1,000 bytes.
fn long_response() -> String {
    let chunks = format!("3e8\r\n{}\r\n", "x".repeat(1000)).repeat(1000);
    format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{chunks}0\r\n\r\n")
}

#[test]
fn only_a_request_that_may_run_twice_is_repeated_and_at_other_servers() {
    let cases: [(&str, &[&str], u16, usize); 7] = [
        ("GET /fail", &[], 500, 3),
        ("PUT /crash", &[], 502, 3),
        ("GET /truncated", &[], 502, 3),
        ("POST /fail", &["idempotency-key: 1"], 500, 3),
        ("POST /fail", &["idempotency-key: "], 500, 1),
        ("POST /fail", &[], 500, 1),
        ("POST /crash", &[], 502, 1),
    ];
    let proxy = Proxy::start(3);
    for (request, headers, status, attempts) in cases {
        assert_eq!(call(proxy.address, request, headers, "body").status(), status, "{request}");
        for server in &proxy.servers {
            assert!(server.requests.lock().iter().all(|seen| seen.body == "body"));
        }
        let counts = proxy.take_counts();
        assert_eq!(counts.iter().sum::<usize>(), attempts, "{request}");
        assert_eq!(counts.iter().max(), Some(&1), "{request}");
    }
}

#[test]
fn retries_stay_within_their_budget() {
    let proxy = Proxy::start(2);
    for _ in 0..200 {
        assert_eq!(get(proxy.address, "/fail").status(), 500);
    }
    let attempts: usize = proxy.take_counts().iter().sum();
    let facts = &get(proxy.admin, "/status").json()["facts"];
    assert_eq!(facts["retries"], (attempts - 200).to_string());
    assert_ne!(facts["retries over budget"], "0");
}

#[test]
fn a_server_that_fails_its_health_check_gets_no_requests_until_it_passes() {
    let proxy = Proxy::start(2);
    for (is_ready, counts) in [(false, [0, 10]), (true, [5, 5])] {
        proxy.servers[0].is_ready.store(is_ready, Ordering::Relaxed);
        proxy.wait_until_up(&[is_ready, true]);
        for _ in 0..10 {
            assert_eq!(get(proxy.address, "/").body, "ok");
        }
        assert_eq!(proxy.take_counts(), counts);
    }
}

#[test]
fn a_breaker_opens_for_a_server_that_does_not_answer_and_closes_again() {
    let proxy = Proxy::start(1);
    for _ in 0..5 {
        assert_eq!(call(proxy.address, "POST /crash", &[], "").status(), 502);
    }
    assert_ne!(proxy.upstreams()[0]["breaker"], "closed");
    eventually("a closed breaker", || {
        get(proxy.address, "/");
        (proxy.upstreams()[0]["breaker"] == "closed").then_some(())
    });
}

#[test]
fn a_few_requests_that_fail_everywhere_leave_the_servers_in_service() {
    let proxy = Proxy::start(3);
    for path in ["/huge", "/zipped", "/upgrade"] {
        for _ in 0..15 {
            assert_eq!(get(proxy.address, path).status(), 502, "{path}");
        }
        assert_eq!(proxy.take_counts().iter().sum::<usize>(), 15, "{path} is not repeated");
    }
    // Each request reaches all three servers, and counts against only its first one.
    for _ in 0..6 {
        assert_eq!(get(proxy.address, "/crash").status(), 502);
    }
    assert!(proxy.upstreams().iter().any(|upstream| upstream["breaker"] == "closed"));
    assert_eq!(get(proxy.address, "/").body, "ok");
}

#[test]
fn a_client_that_closes_its_half_gets_its_answer_and_keeps_its_trace() {
    let proxy = Proxy::start(1);
    let trace = format!("00-{}-{}-01", "a".repeat(32), "b".repeat(16));
    let mut stream = TcpStream::connect(proxy.address).unwrap();
    write!(stream, "GET / HTTP/1.1\r\ntraceparent: {trace}\r\n\r\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(Message::read(&mut BufReader::new(stream)).unwrap().body, "ok");
    assert_eq!(proxy.last_request().header("traceparent"), Some(trace.as_str()));
}

#[test]
fn a_deadline_only_shrinks_and_a_short_one_counts_against_no_server() {
    let proxy = Proxy::start(1);
    for (header, most) in [("timeout-ms: 1500", 1500), ("timeout-ms: 99999999999999", 2000)] {
        call(proxy.address, "POST /", &[header], "");
        let passed: u32 = proxy.last_request().header("timeout-ms").unwrap().parse().unwrap();
        assert!((1..=most).contains(&passed), "{passed}");
    }
    for _ in 0..10 {
        assert_eq!(call(proxy.address, "POST /hang", &["timeout-ms: 20"], "").status(), 504);
    }
    assert_eq!(proxy.upstreams()[0]["breaker"], "closed");
    for header in ["timeout-ms: 0", "timeout-ms: -1", "timeout-ms: 1s"] {
        assert_eq!(call(proxy.address, "GET /", &[header], "").status(), 400);
    }
}

#[test]
fn a_message_is_framed_anew_without_the_headers_of_its_connection() {
    let proxy = Proxy::start(1);
    let request = "POST http://shop/a?b=%20 HTTP/1.1\r\nhost: other\r\nconnection: x-hop\r\n\
                   x-hop: 1\r\nx-kept: 1\r\nupgrade: h2c\r\ntransfer-encoding: chunked\r\n\r\n\
                   2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
    assert_eq!(send(proxy.address, request).unwrap().body, "ok");
    let seen = proxy.last_request();
    assert_eq!((seen.first_line.as_str(), seen.body.as_str()), ("POST /a?b=%20 HTTP/1.1", "abc"));
    let headers = ["host", "x-kept", "x-hop", "upgrade", "transfer-encoding"];
    assert_eq!(headers.map(|name| seen.header(name)), [Some("shop"), Some("1"), None, None, None]);

    assert_eq!(send(proxy.address, "GET / HTTP/1.0\r\n\r\n").unwrap().body, "ok");
    assert!(proxy.last_request().header("host").is_some());
    // The request after `/old` finds its connection closed, and must not fail.
    for path in ["/chunked", "/old", "/"] {
        let response = call(proxy.address, &format!("POST {path}"), &[], "");
        assert_eq!((response.body.as_str(), response.header("x-hop")), ("ok", None), "{path}");
    }
    let head = call(proxy.address, "HEAD /", &[], "");
    assert_eq!((head.header("content-length"), head.body.as_str()), (Some("2"), ""));
}

#[test]
fn input_past_a_limit_is_refused_and_harms_no_other_request() {
    let proxy = Proxy::start(1);
    let long_header = format!("GET / HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(100_000));
    let cases = [
        ("POST / HTTP/1.1\r\ncontent-length: 99999999999\r\n\r\n", 413),
        ("POST / HTTP/1.1\r\ntimeout-ms: 50\r\ncontent-length: 9\r\n\r\nhalf", 408),
        ("POST / HTTP/1.1\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nab", 400),
        ("CONNECT shop:443 HTTP/1.1\r\n\r\n", 405),
        ("GET / HTTP/1.1\r\nhost: a\r\nhost: b\r\n\r\n", 400),
        ("PUT / HTTP/1.1\r\ntransfer-encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 400),
        ("nonsense\r\n\r\n", 400),
        (long_header.as_str(), 431),
    ];
    for (request, status) in cases {
        assert_eq!(send(proxy.address, request).unwrap().status(), status, "{request:.60}");
    }
    assert_eq!(proxy.take_counts(), [0]);
    assert_eq!(call(proxy.address, "POST /long", &[], "").body.len(), 1_000_000);
    let huge = get(proxy.address, "/huge");
    assert_eq!((huge.status(), huge.body.contains("longer than")), (502, true));
    assert_eq!(call(proxy.address, "POST /", &[], &"x".repeat(64 << 10)).body, "ok");
}

const FAILED: &str = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\n\r\n";
