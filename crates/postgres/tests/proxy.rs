//! A link to the server that fails at a chosen statement.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use crate::lab::{Lab, holds_soon};

pub(crate) struct Proxy {
    pub(crate) url: String,
    trap: Arc<Mutex<Option<Trap>>>,
    server_port: Arc<Mutex<u16>>,
}

#[derive(Debug)]
pub(crate) enum Fault {
    /// The connection ends before the server has got the statement.
    LoseRequest,
    /// The connection ends after the server has answered.
    LoseAnswer,
    /// The connection is silent until the sender is dropped.
    Hold(oneshot::Receiver<()>),
}

/// Applies `fault` to the first statement with the text `at`, from the one with `after` on.
struct Trap {
    after: &'static str,
    at: &'static str,
    fault: Fault,
}

impl Proxy {
    pub(crate) async fn start(lab: &Lab) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = lab.url_through(listener.local_addr().unwrap().port());
        let port = Arc::new(Mutex::new(lab.server.port()));
        let proxy = Self { url, trap: Arc::default(), server_port: Arc::clone(&port) };
        let trap = Arc::clone(&proxy.trap);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, *port.lock(), Arc::clone(&trap)));
            }
        });
        proxy
    }

    /// Leads new connections to the server of `lab`, as a name that has moved does.
    pub(crate) fn redirect(&self, lab: &Lab) {
        *self.server_port.lock() = lab.server.port();
    }

    pub(crate) fn arm(&self, after: &'static str, at: &'static str, fault: Fault) {
        *self.trap.lock() = Some(Trap { after, at, fault });
    }

    /// Arms a hold, which lasts until the result is dropped.
    pub(crate) fn hold(&self, after: &'static str, at: &'static str) -> oneshot::Sender<()> {
        let (release, released) = oneshot::channel();
        self.arm(after, at, Fault::Hold(released));
        release
    }

    pub(crate) async fn until_sprung(&self) {
        assert!(holds_soon(async || self.trap.lock().is_none()).await, "no statement has matched");
    }
}

async fn forward(
    mut client: TcpStream,
    port: u16,
    trap: Arc<Mutex<Option<Trap>>>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut request = vec![0; 1 << 16];
    let mut answer = vec![0; 1 << 16];
    let mut is_primed = false;
    loop {
        let length = tokio::select! {
            length = client.read(&mut request) => length?,
            length = server.read(&mut answer) => {
                let length @ 1.. = length? else { return Ok(()) };
                if is_fatal(&answer[..length]) {
                    return Ok(());
                }
                client.write_all(&answer[..length]).await?;
                continue;
            }
        };
        if length == 0 || is_fatal(&request[..length]) {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&request[..length]).to_lowercase();
        let sprung = trap.lock().take_if(|trap| {
            is_primed |= text.contains(trap.after);
            is_primed && text.contains(trap.at)
        });
        match sprung.map(|trap| trap.fault) {
            Some(Fault::LoseRequest) => return Ok(()),
            Some(Fault::LoseAnswer) => {
                server.write_all(&request[..length]).await?;
                return server.read_u8().await.map(drop);
            }
            Some(Fault::Hold(released)) => drop(released.await),
            None => {}
        }
        server.write_all(&request[..length]).await?;
    }
}

fn is_fatal(bytes: &[u8]) -> bool {
    bytes.windows(FATAL.len()).any(|window| window == FATAL.as_bytes())
}

/// A text that ends each connection. It stands for a payload that is too large for a slow link.
pub(crate) const FATAL: &str = "too heavy";

/// Texts that occur only in one statement of the crate.
pub(crate) const COMMIT: &str = "commit\0";
pub(crate) const CLAIM: &str = "room.sagas";
pub(crate) const WRITE: &str = "w.releases";
pub(crate) const FINISH: &str = "w.outcome";
pub(crate) const NUMBER: &str = "from taken";
pub(crate) const CONFIRM: &str = "set sent = $4";
