//! The port of the live page.
//!
//! The port has no password, and its actions kill processes. A page of another site must therefore
//! not reach it through the reader's browser.

use std::net::SocketAddr;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderValue, ORIGIN,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Method, Request, StatusCode};
use quorate_systems::Failure;
use serde_json::json;
use tokio::net::TcpListener;

use super::{Console, Shop, files};
use crate::http::{self, Problem, Response};
use crate::monitor;

/// Never ends.
pub(crate) async fn serve(listener: TcpListener, console: &Console) -> Result<(), Failure> {
    let address = listener.local_addr()?;
    let shop = Arc::clone(console.shop());
    http::serve(listener, move |request| respond(Arc::clone(&shop), address, request)).await;
    Ok(())
}

async fn respond(shop: Arc<Shop>, address: SocketAddr, request: Request<Incoming>) -> Response {
    let mut response = route(shop, address, request).await.unwrap_or_else(Response::from);
    let headers = response.headers_mut();
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(HeaderValue::from_static(POLICY));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn route(
    shop: Arc<Shop>,
    address: SocketAddr,
    request: Request<Incoming>,
) -> Result<Response, Problem> {
    check_origin(request.headers(), address)?;
    let path = request.uri().path();
    if request.method() == Method::POST && path == "/api/actions" {
        return act(shop, request).await;
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "only /api/actions takes POST"));
    }
    match path {
        "/api/state" => Ok(http::json(StatusCode::OK, &shop.state())),
        "/api/audit" => {
            Ok(http::json(StatusCode::OK, &shop.audit().await.map_err(Problem::unavailable)?))
        }
        "/api/targets" => {
            let mut targets = shop.targets();
            let labels = json!({ "process": "console", "tier": "console", "zone": "" });
            targets.push(json!({ "targets": [address], "labels": labels }));
            Ok(http::json(StatusCode::OK, &targets))
        }
        "/metrics" | "/livez" | "/readyz" | "/status" => {
            Ok(monitor::respond(&*shop.clients, &request).await)
        }
        _ => files::respond(path),
    }
}

async fn act(shop: Arc<Shop>, request: Request<Incoming>) -> Result<Response, Problem> {
    // A form of another site cannot send this type, and a script has to ask first.
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or_default();
    if !kind.trim().eq_ignore_ascii_case("application/json") {
        let text = "an action needs the header `Content-Type: application/json`";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let action = http::parse_json(http::buffer(request).await?.body())?;
    // An action must not stop half-way if its connection breaks.
    tokio::spawn(async move { shop.act(action).await }).await.map_err(Problem::unavailable)??;
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}

/// The check of the host stops a site that points its own name at loopback (DNS rebinding). The
/// port may differ, as through a tunnel.
fn check_origin(headers: &HeaderMap, address: SocketAddr) -> Result<(), Problem> {
    let refuse = |text| Err(Problem::new(StatusCode::FORBIDDEN, text));
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let is_loopback = host.parse::<Authority>().is_ok_and(|host| {
        let name = host.host().trim_start_matches('[').trim_end_matches(']');
        name.eq_ignore_ascii_case("localhost")
            || name.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
    });
    if !is_loopback {
        return refuse(format!("open the page as http://{address}"));
    }
    let is_own = |origin: &HeaderValue| origin.as_bytes() == format!("http://{host}").as_bytes();
    // Browsers send no `Origin` for pictures, scripts and links, but they do send this header.
    let site = headers.get("sec-fetch-site");
    let is_foreign_site = site.is_some_and(|site| site != "same-origin" && site != "none");
    let is_link = headers.get("sec-fetch-dest").is_some_and(|target| target == "document");
    if !headers.get_all(ORIGIN).iter().all(is_own) || (is_foreign_site && !is_link) {
        return refuse("the page takes no requests from other origins".to_owned());
    }
    Ok(())
}

const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; \
                      frame-ancestors 'none'";
