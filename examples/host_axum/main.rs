//! A shop with Raft, CRDTs, two-phase commit and gossip, all on the port of its axum server.
//!
//! `README.md` beside this file starts three processes on one machine.

mod state;

use std::error::Error;
use std::sync::Arc;
use std::{env, io};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::serve::ListenerExt as _;
use quorate::crdt::{OrSet, Replicated};
use quorate::membership::Cluster;
use quorate::transactions::Participant;
use quorate::{Host, HostConfig, Node, NodeId};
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
    let config = HostConfig::from_file(settings)?;
    let host = Host::start(config).await?;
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
type Reply = Result<String, (StatusCode, String)>;

async fn vote(shop: Shared, Path(name): Path<String>) -> Reply {
    let votes = shop.poll.write(name).await;
    Ok(format!("{}\n", votes.map_err(failed)?))
}

async fn count_votes(shop: Shared, Path(name): Path<String>) -> Reply {
    let votes = shop.poll.read(move |poll| poll.votes(&name)).await;
    Ok(format!("{}\n", votes.map_err(failed)?))
}

async fn add_item(shop: Shared, Path(name): Path<String>, item: String) -> Reply {
    let added = shop.carts.value::<OrSet<String>>(name).write(|cart| cart.add(item)).await;
    added.map_err(failed)?;
    Ok("added\n".to_owned())
}

async fn list_items(shop: Shared, Path(name): Path<String>) -> Reply {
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
fn failed(error: impl Error) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
}

/// Returns a future that is ready after SIGTERM, or on Windows after Ctrl-C.
fn termination() -> io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut signals = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut signals = tokio::signal::windows::ctrl_c()?;

    Ok(async move { _ = signals.recv().await })
}
