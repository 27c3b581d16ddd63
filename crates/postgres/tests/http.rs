//! The layer for the header `Idempotency-Key`.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{HeaderValue, Request, StatusCode, request};
use axum::response::{AppendHeaders, IntoResponse as _, Response};
use axum::routing::{any, get};
use axum::{Extension, Router};
use quorate_postgres::http::{IdempotencyLayer, RequestTransaction};
use quorate_postgres::{Database, Error};
use quorate_resilience::Backoff;
use quorate_resilience::http::{Layer as _, ReplayBody, RetryLayer};
use tower_service::Service as _;

use crate::lab::{Lab, ODD, holds_soon, open, soon};
use crate::proxy::{COMMIT, Fault, Proxy};
use crate::script::Calls;

/// A server whose handler adds an effect, and then waits for the test to give its response.
struct App {
    router: Router,
    calls: Calls<RequestTransaction, Response>,
}

impl App {
    fn new(layer: IdempotencyLayer) -> Self {
        let (calls, ask) = Calls::new();
        let handler = async move |Extension(tx): Extension<RequestTransaction>| {
            let insert = sqlx::query("insert into effects values (1)");
            insert.execute(&mut **tx.lock().unwrap()).await.unwrap();
            ask(tx).await.unwrap()
        };
        let router = Router::new().route("/{name}", any(handler)).route("/", get("home"));
        Self { router: router.layer(layer), calls }
    }

    fn spawn(&mut self, request: request::Builder) -> tokio::task::JoinHandle<Response> {
        let response = self.router.call(request.body(Body::empty()).unwrap());
        tokio::spawn(async { response.await.unwrap() })
    }

    /// Sends a request. If the handler runs, it gives `response`.
    async fn send(
        &mut self,
        request: request::Builder,
        body: impl Into<Body>,
        response: Response,
    ) -> Response {
        let mut sending = std::pin::pin!(self.router.call(request.body(body.into()).unwrap()));
        tokio::select! {
            response = &mut sending => return response.unwrap(),
            call = self.calls.next() => call.answer(response),
        }
        soon(sending).await.unwrap()
    }

    async fn status(&mut self, request: request::Builder, code: u16) -> StatusCode {
        self.send(request, "", status(code)).await.status()
    }
}

fn layer(database: &Database) -> IdempotencyLayer {
    strict_layer(database).anonymous()
}

fn strict_layer(database: &Database) -> IdempotencyLayer {
    IdempotencyLayer::new(database, |request| {
        request.headers.get("user").map(|user| user.as_bytes().to_vec())
    })
}

fn post(key: impl AsRef<[u8]>) -> request::Builder {
    Request::post("/orders").header("Idempotency-Key", key.as_ref())
}

fn status(code: u16) -> Response {
    StatusCode::from_u16(code).unwrap().into_response()
}

#[tokio::test]
async fn a_repeat_gets_the_whole_response_and_another_request_422() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database));
    let key = b"it's \xff";
    let odd = HeaderValue::from_bytes(b"\"\xfe").unwrap();
    let headers = AppendHeaders([("link", odd), ("link", HeaderValue::from_static(""))]);
    let first = app.send(post(key), ODD, (StatusCode::CREATED, headers, ODD).into_response()).await;

    let mut app = App::new(layer(&lab.replica(|_| {}).await));
    let mut repeat = app.send(post(b"\"it's \xff\""), ODD, status(200)).await;
    assert_eq!(repeat.headers_mut().remove("idempotent-replayed").unwrap(), "true");
    assert_eq!((repeat.status(), repeat.headers()), (StatusCode::CREATED, first.headers()));
    for response in [first, repeat] {
        assert_eq!(to_bytes(response.into_body(), 100).await.unwrap(), ODD);
    }
    assert_eq!(app.send(post(key), "another", status(200)).await.status(), 422);
    for request in [post(key).method("PUT"), post(key).uri("/other"), post(key).uri("/orders?a")] {
        assert_eq!(app.send(request, ODD, status(200)).await.status(), 422);
    }
    assert_eq!(lab.effects().await, "1");
    assert_eq!(app.send(post(key).header("user", "b"), ODD, status(200)).await.status(), 200);
}

/// With another hash of the caller, a repeat would run again after an upgrade.
#[tokio::test]
async fn a_stored_response_answers_a_repeat_and_a_new_one_has_the_same_hashes() {
    let Some(lab) = Lab::new().await else { return };
    let caller = r"\x76731ec881d7fcdd3643489c402681b233f95ea78aa4c9696d84ecc472c0b872";
    let no_caller = r"\xaf5570f5a1810b7af78caf4bc70a660f0df51e42baf91d4de5b2328de0e83dfc";
    let hash = r"\x39b083f2de08d35a0ced31aaf84e8e1e71aa7d457e7bc577051ebaf461e9ff99";
    lab.run(&format!(
        "delete from quorate.services;
         insert into quorate.responses
         select key, caller, '{hash}', 201, '{{link,set-cookie}}', '{{next,id=7}}', 'stored',
            now() + '1 h'
         from (values ('old'::bytea, '{caller}'::bytea), ('without caller', '{no_caller}'))
            former (key, caller)"
    ))
    .await;
    let mut app = App::new(layer(&lab.replica(|config| config.adopts = true).await));
    let request = |key: &str| post(key).uri("/a?b").header("user", "ada");
    for key in ["old", "without caller"] {
        let repeat = app.send(request(key), "tea", status(200)).await;
        assert_eq!(repeat.status(), 201);
        assert_eq!(repeat.headers()["link"], "next");
        assert_eq!(repeat.headers().get("set-cookie"), None);
        assert_eq!(to_bytes(repeat.into_body(), 100).await.unwrap(), "stored");
    }
    assert_eq!(app.send(request("old"), "coffee", status(200)).await.status(), 422);
    assert_eq!(app.send(request("without caller"), "coffee", status(202)).await.status(), 202);
    let of_bob = post("old").uri("/a?b").header("user", "bob");
    assert_eq!(app.send(of_bob, "tea", status(202)).await.status(), 202);

    assert_eq!(app.send(request("new"), "tea", status(200)).await.status(), 200);
    let key = r"\xc84d4512f6be5dec31321fe5a2a12f2b09f7366d8dae32bb81c36ee4b1027f6a";
    let columns = &format!("select caller, fingerprint from quorate.responses where key = '{key}'");
    assert_eq!(lab.show(columns).await, format!("{caller}|{hash}"));
}

#[tokio::test]
async fn a_key_without_a_caller_gets_401() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(strict_layer(&lab.database).with_optional_key());
    assert_eq!(app.status(post("key"), 200).await, 401);
    assert_eq!(app.status(post("key").header("user", ""), 200).await, 401);
    assert_eq!(app.status(post("key").header("user", "ada"), 200).await, 200);
    assert_eq!(app.status(Request::post("/orders"), 200).await, 200);
    assert_eq!(lab.effects().await, "1 1");
}

#[tokio::test]
async fn neither_cookies_nor_keys_are_stored() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database));
    let request = || post("secret").header("user", "secret");
    let mut token = HeaderValue::from_static("secret");
    token.set_sensitive(true);
    let headers = [("set-cookie", HeaderValue::from_static("secret")), ("x-token", token)];

    let first = app.send(request(), "secret", AppendHeaders(headers).into_response()).await;
    let repeat = app.send(request(), "secret", status(500)).await;
    for name in ["set-cookie", "x-token"] {
        assert!(first.headers().contains_key(name) && !repeat.headers().contains_key(name));
    }
    let has_secret = "select r::text like '%' || encode('secret', 'hex') || '%'
                      from quorate.responses r";
    assert_eq!(lab.show(has_secret).await, "f");
}

/// The first attempt times out at the client, while its handler goes on as behind a proxy.
#[tokio::test]
async fn our_retries_outlast_a_first_attempt_that_still_runs() {
    let Some(lab) = Lab::new().await else { return };
    let App { router, mut calls } = App::new(layer(&lab.database));
    let (gives_up, given_up) = tokio::sync::watch::channel(false);
    let (answers, mut answered) = tokio::sync::mpsc::unbounded_channel();
    let proxy = Impatient { router, given_up, answers };
    let mut client = RetryLayer::new(Backoff::default().max_attempts(100)).layer(proxy);
    let response = tokio::spawn(client.call(post("key").body(Body::empty()).unwrap()));

    let running = calls.next().await;
    gives_up.send_replace(true);
    assert_eq!(soon(answered.recv()).await, Some(StatusCode::CONFLICT));
    running.answer(status(201));
    assert_eq!(soon(response).await.unwrap().unwrap().status(), 201);
    assert_eq!(lab.effects().await, "1");
}

/// Fails the requests that are running when `given_up` is set, and reports the other answers.
#[derive(Clone)]
struct Impatient {
    router: Router,
    given_up: tokio::sync::watch::Receiver<bool>,
    answers: tokio::sync::mpsc::UnboundedSender<StatusCode>,
}

impl tower_service::Service<Request<ReplayBody>> for Impatient {
    type Response = Response;
    type Error = &'static str;
    type Future = futures::future::BoxFuture<'static, Result<Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<ReplayBody>) -> Self::Future {
        let Self { mut router, mut given_up, answers } = self.clone();
        given_up.mark_unchanged();
        let handler = tokio::spawn(router.call(request));
        Box::pin(async move {
            let response = tokio::select! {
                response = handler => response.unwrap().unwrap(),
                _ = given_up.changed() => return Err("timeout"),
            };
            _ = answers.send(response.status());
            Ok(response)
        })
    }
}

#[tokio::test]
async fn a_concurrent_repeat_gets_409_until_the_first_request_has_ended() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database));
    let first = app.spawn(post("key"));
    let running = app.calls.next().await;
    assert_eq!(app.status(post("key"), 200).await, 409);
    assert_eq!(app.status(post("other key"), 400).await, 400);
    running.answer(status(201));
    assert_eq!(first.await.unwrap().status(), 201);
    for repeat in Vec::from_iter((0..8).map(|_| app.spawn(post("key")))) {
        assert_eq!(soon(repeat).await.unwrap().status(), 201);
    }
    assert_eq!(lab.effects().await, "1");
}

#[tokio::test]
async fn the_status_decides_what_is_committed() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database));
    for (code, effects, repeat) in
        [(303, "1", 303), (402, "", 402), (401, "", 200), (429, "", 200), (500, "", 200)]
    {
        lab.run("delete from effects").await;
        assert_eq!(app.status(post(code.to_string()), code).await, code);
        assert_eq!(lab.effects().await, effects, "{code}");
        assert_eq!(app.status(post(code.to_string()), 200).await, repeat);
    }
}

#[tokio::test]
async fn invalid_keys_and_long_bodies_have_no_effect() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database));
    let twice = post("a").header("Idempotency-Key", "b");
    for request in [Request::post("/orders"), post(""), post("\"\""), post([b'a'; 1025]), twice] {
        assert_eq!(app.status(request, 200).await, 400);
    }
    let endless = || {
        let chunk = Ok::<_, std::convert::Infallible>(Bytes::from(vec![0; 4096]));
        Body::from_stream(futures::stream::repeat(chunk))
    };
    assert_eq!(app.send(post("key"), endless(), status(200)).await.status(), 413);
    assert_eq!(app.send(post("key"), "", endless().into_response()).await.status(), 500);
    assert_eq!(app.status(Request::get("/"), 500).await, 200);
    assert_eq!(lab.effects().await, "");
}

#[tokio::test]
async fn requests_without_a_key_commit_unless_a_statement_has_failed() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database).with_optional_key());
    for code in [200, 404, 201] {
        assert_eq!(app.status(Request::post("/orders"), code).await, code);
    }
    let sending = app.spawn(Request::post("/orders"));
    let call = app.calls.next().await;
    let tx = call.argument.clone();
    sqlx::query("select 1 / 0").execute(&mut **tx.lock().unwrap()).await.unwrap_err();
    call.answer(status(200));
    let response = sending.await.unwrap();
    assert_eq!(response.status(), 500);
    assert!(response.extensions().get::<Arc<Error>>().is_some());
    assert!(tx.lock().is_err());
    assert_eq!(lab.effects().await, "1 1");
}

#[tokio::test]
async fn a_request_that_is_dropped_or_hangs_frees_its_key() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database).with_idle_timeout(Duration::MAX));
    let dropped = app.spawn(post("dropped"));
    let _keeps_a_clone = app.calls.next().await;
    dropped.abort();
    assert!(holds_soon(async || app.status(post("dropped"), 201).await == 201).await);

    let mut slow = App::new(layer(&lab.database).with_idle_timeout(Duration::from_secs(2)));
    let hanging = slow.spawn(post("hangs"));
    let late = slow.calls.next().await;
    assert!(holds_soon(async || app.status(post("hangs"), 201).await == 201).await);
    late.answer(status(200));
    assert_eq!(hanging.await.unwrap().status(), 503);
    assert_eq!(lab.effects().await, "1 1");
}

#[tokio::test]
async fn a_lost_commit_is_a_503_whose_repeat_gets_the_response() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let mut app = App::new(layer(&open(&proxy.url, |_| {}).await.unwrap()));
    proxy.arm("effects", COMMIT, Fault::LoseAnswer);
    assert_eq!(app.status(post("key"), 201).await, 503);
    assert_eq!(app.status(post("key"), 200).await, 201);
    assert_eq!(lab.effects().await, "1");
}

#[tokio::test]
async fn serializable_requests_with_different_keys_do_not_conflict() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("alter table effects add level text default current_setting('transaction_isolation')")
        .await;
    let mut app = App::new(layer(&lab.database).with_begin("begin isolation level serializable"));
    let mut running = Vec::new();
    for key in ["a", "b", "c"] {
        running.push((app.spawn(post(key)), app.calls.next().await));
    }
    for (sending, call) in running {
        call.answer(status(200));
        assert_eq!(sending.await.unwrap().status(), 200);
    }
    assert_eq!(lab.show("select distinct level from effects").await, "serializable");
}

#[tokio::test]
async fn a_deferred_constraint_is_no_reason_to_repeat() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("alter table effects add unique (change) deferrable initially deferred").await;
    let mut app = App::new(layer(&lab.database));
    assert_eq!(app.status(post("a"), 200).await, 200);
    assert_eq!(app.status(post("b"), 200).await, 500);
}

#[tokio::test]
async fn a_replay_waits_for_the_synchronous_standby() {
    let Some(lab) = Lab::alone(&["fsync = off"]).await else { return };
    let mut app = App::new(layer(&lab.database));
    let request = async || assert_eq!(app.status(post("key"), 202).await, 202);
    let standby = lab.repeat_without_standby(request).await;
    assert_eq!(standby.effects().await, "1");
}

#[tokio::test]
async fn a_fingerprint_of_the_user_recognizes_a_repeat_with_other_bytes() {
    let Some(lab) = Lab::new().await else { return };
    App::new(layer(&lab.database)).send(post("older"), "TEA", status(201)).await;
    let mut app = App::new(layer(&lab.database).with_fingerprint(|_, it| it.to_ascii_lowercase()));
    app.send(post("key"), "TEA", status(201)).await;

    let cases = [
        (post("key"), "Tea", 201),
        (post("key"), "milk", 422),
        (post("key").uri("/other"), "TEA", 422),
        (post("older"), "TEA", 201),
    ];
    for (request, body, code) in cases {
        assert_eq!(app.send(request, body, status(200)).await.status(), code);
    }
}

#[tokio::test]
async fn errors_about_a_key_link_to_the_documentation() {
    let Some(lab) = Lab::new().await else { return };
    let mut app = App::new(layer(&lab.database).with_documentation("/docs#\"keys\">\n"));
    let url = "/docs#%22keys%22%3E%0A";
    assert_eq!(app.status(post("used"), 201).await, 201);
    let _first = app.spawn(post("running"));
    let _running = app.calls.next().await;

    for (key, code) in [("", 400), ("running", 409), ("used", 422)] {
        let response = app.send(post(key), "another", status(200)).await;
        assert_eq!(response.status(), code);
        let link = format!(r#"<{url}>; rel="describedby"; type="text/html""#);
        assert_eq!(response.headers()["link"], link);
        let body = to_bytes(response.into_body(), 1000).await.unwrap();
        assert!(body.ends_with(format!(",\"type\":\"{url}\"}}\n").as_bytes()), "{body:?}");
    }
}
