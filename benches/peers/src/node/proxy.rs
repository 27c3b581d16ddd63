//! A TCP proxy on loopback that delays all bytes, and does not limit their rate.
//!
//! It uses threads, because the timers of tokio round up to whole milliseconds.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

/// Accepts connections until it is dropped. Each one lasts until one of its ends closes.
pub struct Proxy {
    address: SocketAddr,
    link: Arc<Link>,
}

impl Proxy {
    /// Starts a proxy for `server`, which need not listen yet.
    pub fn start(server: String, one_way: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let link = Arc::new(Link { server, one_way, ..Link::default() });
        let proxy = Self { address: listener.local_addr()?, link: Arc::clone(&link) };

        thread::spawn(move || {
            for client in listener.incoming() {
                if link.is_stopped.load(Ordering::SeqCst) {
                    break;
                }
                // After a failure, the client finds its connection closed, and dials again.
                _ = client.and_then(|client| link.connect(client));
            }
        });
        Ok(proxy)
    }

    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the number of delivered bytes, in both directions.
    pub fn carried_bytes(&self) -> u64 {
        self.link.carried_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.link.is_stopped.store(true, Ordering::SeqCst);
        // Only a connection wakes the listener.
        _ = TcpStream::connect(self.address);
    }
}

#[derive(Default)]
struct Link {
    server: String,
    one_way: Duration,
    carried_bytes: AtomicU64,
    is_stopped: AtomicBool,
}

impl Link {
    fn connect(self: &Arc<Self>, client: TcpStream) -> io::Result<()> {
        let server = TcpStream::connect(&self.server)?;
        self.forward(client.try_clone()?, server.try_clone()?)?;
        self.forward(server, client)
    }

    /// Reads and writes in separate threads, so that the delays of successive chunks overlap.
    fn forward(self: &Arc<Self>, from: TcpStream, to: TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let (sender, receiver) = sync_channel(MAX_CHUNKS);
        let link = Arc::clone(self);
        thread::spawn(move || receive(from, &sender));
        thread::spawn(move || link.deliver(&receiver, to));
        Ok(())
    }

    fn deliver(&self, chunks: &Receiver<Chunk>, mut to: TcpStream) {
        for chunk in chunks {
            thread::sleep(self.one_way.saturating_sub(chunk.received_at.elapsed()));
            if to.write_all(&chunk.bytes).is_err() {
                break;
            }
            self.carried_bytes.fetch_add(chunk.bytes.len() as u64, Ordering::Relaxed);
        }
        _ = to.shutdown(Shutdown::Write);
    }
}

struct Chunk {
    received_at: Instant,
    bytes: Vec<u8>,
}

fn receive(mut from: TcpStream, chunks: &SyncSender<Chunk>) {
    let mut buffer = vec![0; MAX_CHUNK_BYTES];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let chunk = Chunk { received_at: Instant::now(), bytes: buffer[..length].to_vec() };
        if chunks.send(chunk).is_err() {
            break;
        }
    }
}

/// Far more than arrive within a delay of some milliseconds.
const MAX_CHUNKS: usize = 1024;
const MAX_CHUNK_BYTES: usize = 64 << 10;
