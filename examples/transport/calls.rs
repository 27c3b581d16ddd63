//! A client makes 1,000 calls a second, while the process of its server is killed ten times. The
//! server writes each request that runs to a file. The client compares its outcomes with that file.
//!
//! ```text
//! cargo example transport_calls
//! ```

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use bytes::Buf as _;
use quorate_transport::Tokio;
use quorate_transport::rpc::{Client, Config, Request, RequestError, Response, Server};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;
type Outcome = std::result::Result<Response, RequestError>;

const KILLS: u32 = 10;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match &arguments[..] {
        [] => demonstrate().await,
        [role, address, journal] if role == "server" => serve(address, journal).await,
        _ => Err("this example takes no arguments".into()),
    };
    if let Err(error) = result {
        eprintln!("transport_calls: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Runs the server until it is killed, or until its parent process ends.
async fn serve(address: &str, journal: &str) -> Result {
    let journal = File::options().append(true).open(journal)?;
    let service = move |request: Request| {
        // The system keeps this write even if the process is killed right after it.
        (&journal).write_all(&request.body).expect("the disk has room for the journal");
        async move {
            sleep(Duration::from_millis(2)).await;
            request.body
        }
    };
    let _server = Server::start(Tokio, address.parse()?, service)?;
    tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink())).await??;
    Ok(())
}

async fn demonstrate() -> Result {
    call_once().await?;

    let (address, _reservation) = reserve_port()?;
    let journal = tempfile::NamedTempFile::new()?;
    let mut config = Config::default();
    config.max_backoff = Duration::from_millis(100);
    let client = Client::with_config(Tokio, address, config);

    let mut server = start_server(address, journal.path())?;
    let mut calls = JoinSet::new();
    tokio::select! {
        () = keep_calling(&client, &mut calls) => {}
        killed = keep_killing(&mut server, address, journal.path()) => killed?,
    }
    let outcomes = calls.join_all().await;
    server.kill()?;
    server.wait()?;
    report(&outcomes, &fs::read(journal.path())?)
}

/// Calls a server in this process.
async fn call_once() -> Result {
    // book: remote-procedure-call
    let echo = |request: Request| async move { request.body };
    let server = Server::start(Tokio, "127.0.0.1:0".parse()?, echo)?;

    let client = Client::new(Tokio, server.address());
    match client.call("hello", Duration::from_secs(10)).await {
        Ok(response) => assert_eq!(response.body, "hello"),
        Err(error @ RequestError::Unknown(_)) => println!("it may have run: {error}"),
        Err(error) => println!("it did not run, so a retry is safe: {error}"),
    }
    // book: end
    Ok(())
}

/// Reserves a free port with a socket that is bound, but does not listen. On Linux, a server can
/// still listen at that port. Other systems need the socket to be closed first.
fn reserve_port() -> io::Result<(SocketAddr, Option<TcpSocket>)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    let reservation = if cfg!(target_os = "linux") { Some(socket) } else { None };
    Ok((address, reservation))
}

/// Begins a call each millisecond. The body of a request is its number.
async fn keep_calling(client: &Client, calls: &mut JoinSet<(u64, Outcome)>) {
    let mut ticks = interval(Duration::from_millis(1));
    for number in 0..=u64::MAX {
        ticks.tick().await;
        let client = client.clone();
        let body = number.to_be_bytes().to_vec();
        calls.spawn(async move { (number, client.call(body, Duration::from_secs(1)).await) });
    }
}

async fn keep_killing(server: &mut Child, address: SocketAddr, journal: &Path) -> Result {
    for _ in 0..KILLS {
        sleep(Duration::from_millis(1200)).await;
        server.kill()?;
        server.wait()?;
        sleep(Duration::from_millis(150)).await;
        *server = start_server(address, journal)?;
    }
    sleep(Duration::from_millis(1200)).await;
    Ok(())
}

fn start_server(address: SocketAddr, journal: &Path) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["server", &address.to_string()]).arg(journal).stdin(Stdio::piped()).spawn()
}

fn report(outcomes: &[(u64, Outcome)], mut journal: &[u8]) -> Result {
    let mut runs: BTreeMap<u64, u64> = BTreeMap::new();
    while let Ok(number) = journal.try_get_u64() {
        *runs.entry(number).or_default() += 1;
    }
    let mut rows = BTreeMap::new();
    for name in ["response", "not sent", "unknown"] {
        rows.insert(name, Row::default());
    }
    let mut wrong = 0;
    for (number, outcome) in outcomes {
        let ran = runs.get(number).copied().unwrap_or(0);
        let (name, is_right) = match outcome {
            Ok(response) => ("response", ran == 1 && response.body == number.to_be_bytes()[..]),
            Err(RequestError::Unknown(_)) => ("unknown", ran <= 1),
            Err(RequestError::NotSent(_)) => ("not sent", ran == 0),
            Err(_) => ("rejected", ran == 0),
        };
        let row = rows.entry(name).or_default();
        row.calls += 1;
        row.runs += ran;
        if !is_right {
            wrong += 1;
        }
    }
    println!("outcome     calls     ran");
    for name in ["response", "not sent", "rejected", "unknown"] {
        if let Some(row) = rows.get(name) {
            println!("{name:<9}{:>8}{:>8}", grouped(row.calls), grouped(row.runs));
        }
    }
    println!("server killed {KILLS} times, wrong outcomes: {wrong}");
    match (wrong, rows["response"].calls) {
        (0, 1..) => Ok(()),
        (0, 0) => Err("the server has never answered".into()),
        _ => Err("some outcomes contradict the journal".into()),
    }
}

/// The calls with one kind of outcome.
#[derive(Default)]
struct Row {
    calls: u64,
    /// How often the server has run these calls.
    runs: u64,
}

fn grouped(count: u64) -> String {
    if count < 1000 { count.to_string() } else { format!("{},{:03}", count / 1000, count % 1000) }
}
