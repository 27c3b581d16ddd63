//! A session that moves to the next server whenever it loses its connection.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::sleep;

use crate::client::{Client, Response};
use crate::wire::{Connect, Request};

/// The servers, and what has happened to the sessions at them.
pub(super) struct Servers {
    pub(super) addresses: [SocketAddr; 3],
    pub(super) moves: Cell<u64>,
    pub(super) sessions_lost: Cell<u64>,
}

pub(super) struct Session<'a> {
    servers: &'a Servers,
    /// The position of its server.
    server: usize,
    client: Client,
}

impl Servers {
    /// Tries the servers in turn, beginning at `server`. Replaces an expired session.
    async fn connect(&self, server: &mut usize, mut connect: Connect) -> Client {
        loop {
            match Client::connect(self.addresses[*server % 3], connect).await {
                Ok(client) if client.session.timeout_ms > 0 => return client,
                Ok(_) => {
                    self.sessions_lost.set(self.sessions_lost.get() + 1);
                    connect.session = 0;
                }
                Err(_) => {
                    *server += 1;
                    sleep(Duration::from_millis(20)).await;
                }
            }
        }
    }
}

impl<'a> Session<'a> {
    pub(super) async fn open(servers: &'a Servers, mut server: usize) -> Self {
        let connect = Connect { timeout_ms: TIMEOUT_MS, ..Connect::default() };
        let client = servers.connect(&mut server, connect).await;
        Self { servers, server, client }
    }

    /// Sends a request once. Returns `None` if its outcome is unknown.
    pub(super) async fn call(&mut self, request: Request<'_>) -> Option<Response> {
        let response = self.client.call(request).await.ok();
        if response.is_none() {
            self.move_on().await;
        }
        response
    }

    /// Repeats a request until it has a response.
    pub(super) async fn insist(&mut self, request: Request<'_>) -> Response {
        loop {
            if let Some(response) = self.call(request.clone()).await {
                return response;
            }
        }
    }

    /// Waits for an event, or for the loss of the connection with its watches.
    pub(super) async fn wait_for_event(&mut self) {
        if self.client.next_event().await.is_err() {
            self.move_on().await;
        }
    }

    async fn move_on(&mut self) {
        self.server += 1;
        self.client = self.servers.connect(&mut self.server, self.client.resumption()).await;
        self.servers.moves.set(self.servers.moves.get() + 1);
    }
}

const TIMEOUT_MS: i32 = 10_000;
