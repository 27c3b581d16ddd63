//! Idempotent Receiver: a TCP server loses answers and is killed, a client repeats its request, and
//! the card is charged once.
//!
//! ```text
//! cargo example transactions_payments
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use parking_lot::Mutex;
use quorate_core::{Timer as _, Wire as _};
use quorate_harness::{Ports, Process, follow_parent};
use quorate_transactions::receiver::Record;
use quorate_transactions::{Begin, Receiver};
use quorate_transport::rpc::{Client, Request, Response, Server};
use quorate_transport::{Tokio, TokioTimer};
use quorate_wal::{Config, Index, Visible, Wal};
use tokio::task::spawn_blocking;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => demonstrate().await,
        [role, address, folder, losses] if role == "server" => {
            serve(address, Ledger::open(folder.as_ref())?, losses.parse()?).await
        }
        _ => Err("this example takes no arguments".into()),
    }
}

/// The charges. Each record of the log has an amount, and the record of the receiver for it.
struct Ledger {
    log: Wal,
    charges: Vec<u64>,
    receiver: Receiver,
    timer: TokioTimer,
}

impl Ledger {
    fn open(folder: &Path) -> Result<Self> {
        let (log, _) = Wal::open(folder, Config::default())?;
        let timer = TokioTimer::new();
        let mut charges = Vec::new();
        let mut receiver = Receiver::default();
        let mut records = log.tail(Index(1), Visible::Durable);
        while let Some((_, mut record)) = records.next_timeout(Duration::ZERO)? {
            charges.push(record.try_get_u64()?);
            receiver.restore(timer.now(), Record::decode(&mut record)?);
        }
        Ok(Self { log, charges, receiver, timer })
    }

    /// Answers a request such as `ada/order-7 30`: a key that the client has chosen, and an amount.
    fn charge(&mut self, request: &[u8]) -> Result<Response> {
        let (key, amount) = str::from_utf8(request)?.split_once(' ').ok_or("no amount")?;
        let amount = amount.parse()?;
        // book: idempotent-receiver
        // The amount is the only parameter, so it serves as the fingerprint.
        match self.receiver.begin(self.timer.now(), key, amount)? {
            Begin::Execute => {}
            Begin::Replay(answer) => return Ok(answer.into()),
            Begin::InFlight => return Ok((ASK_AGAIN, Bytes::new()).into()),
            Begin::Mismatch => {
                return Ok((REFUSED, Bytes::from("the key has another amount")).into());
            }
        }
        self.charges.push(amount);
        let answer = format!("charged {amount}, receipt {}", self.charges.len());
        // The charge and its key are one record, so a crash keeps both or neither.
        let mut record = BytesMut::new();
        record.put_u64(amount);
        self.receiver.finish(self.timer.now(), key, answer.clone())?.encode(&mut record);
        if let Err(error) = self.log.append(record).and_then(|ack| ack.wait()) {
            // The receiver must not replay an answer that the log may lack.
            eprintln!("the server stops, because its log has failed: {error}");
            std::process::exit(1);
        }
        println!("{answer}");
        Ok(answer.into())
        // book: end
    }
}

/// Runs the server until it is killed. Its first answers, as many as `losses`, are never sent.
async fn serve(address: &str, ledger: Ledger, losses: u32) -> Result {
    follow_parent(drop);
    let ledger = Arc::new(Mutex::new(ledger));
    let requests = AtomicU32::new(0);
    let _server = Server::start(Tokio, address.parse()?, move |request: Request| {
        let ledger = Arc::clone(&ledger);
        // The server may drop the future of a request, but this task always runs to its end.
        let response = spawn_blocking(move || ledger.lock().charge(&request.body));
        let is_lost = requests.fetch_add(1, Ordering::Relaxed) < losses;
        async move {
            if is_lost {
                std::future::pending::<()>().await;
            }
            let response = response.await.ok().and_then(Result::ok);
            response.unwrap_or_else(|| (ASK_AGAIN, Bytes::new()).into())
        }
    })?;
    println!("ready");
    std::future::pending().await
}

/// Repeats `request` until it is answered. Its key makes that safe after every kind of error.
async fn pay(client: Client, request: &'static str) -> Result<Response> {
    for attempt in 1..=50 {
        match client.call(request, Duration::from_millis(300)).await {
            Ok(Response { status: ASK_AGAIN, .. }) => {}
            Ok(response) => {
                let answer = String::from_utf8_lossy(&response.body);
                println!("`{request}`, attempt {attempt}: {answer}");
                return Ok(response);
            }
            Err(error) => println!("`{request}`, attempt {attempt}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("the server does not answer".into())
}

async fn demonstrate() -> Result {
    let folder = tempfile::tempdir()?;
    let ports = Ports::reserve(1)?;
    let address = ports.addresses()[0].to_string();
    let start_server = |losses: &str| -> Result<Process> {
        let server = Process::spawn_self(&[&"server", &address, &folder.path(), &losses])?;
        server.wait_for("ready")?;
        Ok(server)
    };
    let client = Client::new(Tokio, &address);

    let mut server = start_server("50")?;
    let payment = tokio::spawn(pay(client.clone(), "ada/order-7 30"));
    server.wait_for("charged")?;
    println!("the server has charged the card, and is killed before it answers");
    server.kill()?;
    let mut server = start_server("2")?;
    println!("the server runs again, and loses two more answers");
    assert_eq!(payment.await??, "charged 30, receipt 1".into());

    // A faulty client uses the key for another payment.
    assert_eq!(pay(client, "ada/order-7 45").await?.status, REFUSED);

    server.kill()?;
    let charges = Ledger::open(folder.path())?.charges;
    println!("charges in the log: {charges:?}");
    assert_eq!(charges, [30]);
    Ok(())
}

/// The status of a response after which the client repeats its request.
const ASK_AGAIN: u16 = 1;

/// The status of a response that refuses a request for good.
const REFUSED: u16 = 2;
