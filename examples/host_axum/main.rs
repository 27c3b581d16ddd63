//! A shop with Raft, CRDTs, two-phase commit and gossip, all on the port of its axum server.
//!
//! `README.md` beside this file starts three processes on one machine.

mod state;

use std::error::Error;
use std::sync::Arc;
use std::{env, io};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use axum::serve::ListenerExt as _;
use quorate::crdt::{OrSet, Replicated};
use quorate::membership::Cluster;
use quorate::transactions::Participant;
use quorate::{Config, Host, Node, NodeId};
use tokio::net::TcpListener;

use crate::state::{Account, Poll};

struct Shop {
    poll: Node<Poll>,
    carts: Replicated,
    bank: Participant<Account>,
    cluster: Cluster,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [settings, address] = &arguments[..] else {
        return Err("name the settings and the address, such as: node.toml 127.0.0.1:8081".into());
    };
    let terminated = termination()?;

    // Without this option, small messages between the nodes wait for each other.
    let listener = TcpListener::bind(address).await?.tap_io(|socket| _ = socket.set_nodelay(true));

    // book: start
    let host = Host::start(Config::from_file(settings)?).await?;
    let shop = Shop {
        poll: Node::on(&host, "poll").await?,
        carts: Replicated::on(&host, "carts").await?,
        bank: Participant::on(&host, "bank").await?,
        cluster: Cluster::on(&host).await?,
    };

    let routes = routes(shop)
        .nest_service("/quorate", host.http_service()?)
        .fallback_service(host.monitoring_service());
    axum::serve(listener, routes).with_graceful_shutdown(terminated).await?;

    // The connections of the peers outlast the server, so a leader can still hand over.
    host.stop().await;
    // book: end
    Ok(())
}

fn routes(shop: Shop) -> Router {
    Router::new()
        .route("/votes/{name}", get(count_votes).post(vote))
        .route("/carts/{name}", get(list_items).post(add_item))
        .route("/transfers/{from}/{to}/{amount}", post(transfer))
        .route("/balance", get(balance))
        .route("/members", get(list_members))
        .with_state(Arc::new(shop))
}

type Shared = State<Arc<Shop>>;
type Failure = (StatusCode, String);
type Reply = Result<String, Failure>;

async fn vote(shop: Shared, Path(name): Path<String>) -> Reply {
    let votes = shop.poll.write(name).await;
    Ok(format!("{}\n", votes.map_err(failed)?))
}

async fn count_votes(shop: Shared, Path(name): Path<String>) -> Reply {
    let votes = shop.poll.read(move |poll| poll.votes(&name)).await;
    Ok(format!("{}\n", votes.map_err(failed)?))
}

async fn add_item(
    shop: Shared,
    Path(name): Path<String>,
    item: String,
) -> Result<impl IntoResponse, Failure> {
    let added = shop.carts.value(name).write_with_receipt(|cart| OrSet::add(cart, item)).await;
    let token = added.map_err(failed)?.token;
    Ok(([(READ_AFTER, token.to_string())], "added\n"))
}

async fn list_items(shop: Shared, Path(name): Path<String>, headers: HeaderMap) -> Reply {
    // A load balancer may have sent the client's last write to another host.
    if let Some(text) = headers.get(READ_AFTER) {
        let token = text.to_str().map_err(bad_request)?.parse().map_err(bad_request)?;
        shop.carts.wait_for(token).await.map_err(failed)?;
    }
    let list = shop.carts.value::<OrSet<String>>(name).read(|cart| lines(cart.iter())).await;
    list.map_err(failed)
}

async fn transfer(shop: Shared, Path((from, to, amount)): Path<(u64, u64, u32)>) -> Reply {
    let amount = i64::from(amount);
    let changes = [(NodeId(from), -amount), (NodeId(to), amount)];
    shop.bank.transact(changes).await.map_err(failed)?;
    Ok("transferred\n".to_owned())
}

async fn balance(shop: Shared) -> Reply {
    let balance = shop.bank.read(Account::balance).await;
    Ok(format!("{}\n", balance.map_err(failed)?))
}

async fn list_members(shop: Shared) -> String {
    lines(shop.cluster.members().iter().map(|member| member.node))
}

fn lines(items: impl Iterator<Item: ToString>) -> String {
    items.map(|item| item.to_string() + "\n").collect()
}

/// A failed write may have had its effect, so this is not 503, which clients would repeat.
fn failed(error: impl Error) -> Failure {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
}

fn bad_request(error: impl Error) -> Failure {
    (StatusCode::BAD_REQUEST, format!("{error}\n"))
}

/// Returns a future that is ready after SIGTERM, or on Windows after Ctrl-C.
fn termination() -> io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut signals = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut signals = tokio::signal::windows::ctrl_c()?;

    Ok(async move { _ = signals.recv().await })
}

/// The header with the token of a write to a cart. A client repeats it in its next read.
const READ_AFTER: &str = "read-after";
