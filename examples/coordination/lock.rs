//! Distributed Lock with fencing tokens: three processes want to write a report of two parts to a
//! storage server. The holder of the lock is suspended between its two writes, and another process
//! takes over. When the first one resumes, the server refuses its second write.
//!
//! ```text
//! cargo example coordination_lock
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`, and also copy
//! `members.rs`.

mod members;

use std::fs::{self, File};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use members::{Input, Members, Result, this_member};
use parking_lot::Mutex;
use quorate::Config;
use quorate::coordination::{ConsistentCore, Failed, Refused, Txn};
use quorate_clocks::{Generation, GenerationClock, Seen};
use quorate_harness::Signal;
use quorate_transport::Tokio;
use quorate_transport::rpc::{Client, Request, Server};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};

#[tokio::main]
async fn main() -> Result {
    match this_member()? {
        Some((config, input)) => write_report(config, input).await,
        None => demonstrate().await,
    }
}

/// Runs one of the three processes. Its first line of input is the address of the storage server.
async fn write_report(config: Config, mut input: Input) -> Result {
    let id = config.node.0;
    let storage = Client::new(Tokio, input.recv().await.ok_or("the input has ended")?);
    let core = ConsistentCore::start(config).await?;

    // book: fencing-token
    let lock = core.with_ttl(TTL).lock("report").await?;
    // Each write carries the token of the lock.
    let write = |part| storage.call(format!("{} {id} {part}", lock.token()), TIMEOUT);
    println!("part 1: {}", write(1).await?.body.escape_ascii());
    // book: end

    // This wait stands for long work. A check of `lock.lost()` after it would not be enough,
    // because the process can also be suspended between that check and the write.
    input.recv().await;
    println!("part 2: {}", write(2).await?.body.escape_ascii());

    // The store checks the token of its own writes.
    match core.txn(Txn::under(&lock).put("report author", id.to_string())).await {
        Ok(_) => println!("store: accepted"),
        Err(Failed::Refused(Refused::LockLost(_))) => println!("store: refused"),
        Err(error) => return Err(error.into()),
    }

    lock.lost().await;
    println!("lost");
    // The other members need this one for their majority.
    std::future::pending().await
}

/// The storage server. It knows nothing about the lock, except for the greatest token.
struct Storage {
    tokens: GenerationClock,
    /// Each accepted write is a line: token, process and part.
    file: File,
    /// Tells the demonstration which process has written, and with which token.
    writers: UnboundedSender<(usize, Generation)>,
}

impl Storage {
    /// Restores the greatest token, so that former holders stay refused after a restart.
    fn open(path: &Path, writers: UnboundedSender<(usize, Generation)>) -> Result<Self> {
        let file = File::options().create(true).append(true).open(path)?;
        let mut text = fs::read_to_string(path)?;
        // A torn last line was never acknowledged.
        text.truncate(text.rfind('\n').map_or(0, |at| at + 1));
        file.set_len(u64::try_from(text.len())?)?;
        let mut tokens = GenerationClock::default();
        for line in text.lines() {
            let (token, _) = line.split_once(' ').ok_or("a line has no token")?;
            tokens.persisted(Generation(token.parse()?));
        }
        Ok(Self { tokens, file, writers })
    }

    fn write(&mut self, request: &Request) -> Result<String> {
        let line = str::from_utf8(&request.body)?;
        let [token, id, part] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err("a write has a token, a process and a part".into());
        };
        let token = Generation(token.parse()?);
        // book: fencing-token
        // At the storage server, `tokens` is a `GenerationClock`.
        if let Seen::Stale | Seen::Absurd = self.tokens.observe(token) {
            return Ok(format!("token {token} refused, {} seen", self.tokens.current()));
        }
        // `line` has both the token and the data, so a restart finds the token in the file.
        writeln!(self.file, "{line}")?;
        self.file.sync_data()?;
        self.tokens.persisted(token);
        // book: end
        if part == "1" {
            self.writers.send((id.parse()?, token))?;
        }
        Ok("accepted".to_owned())
    }
}

async fn demonstrate() -> Result {
    let start = Instant::now();
    let step = |text: String| println!("{:4.1} s  {text}", start.elapsed().as_secs_f64());
    let members = Members::new()?;
    let path = members.folder.path().join("report");
    let (sender, mut writers) = unbounded_channel();
    // One lock covers the check of the token and the write.
    let storage = Mutex::new(Storage::open(&path, sender)?);
    let server = Server::start(Tokio, (Ipv4Addr::LOCALHOST, 0).into(), move |request| {
        std::future::ready(storage.lock().write(&request).unwrap_or_else(|why| why.to_string()))
    })?;
    let mut processes = members.start_all()?;
    for process in &mut processes {
        process.send(&server.address().to_string())?;
    }

    let (first, old_token) = next_holder(&mut writers).await?;
    assert_eq!(processes[first - 1].wait_for("part 1: ")?, "accepted");
    processes[first - 1].signal(Signal::Stop)?;
    step(format!(
        "n{first} holds the lock with token {old_token}, writes part 1, and is suspended"
    ));

    let (second, new_token) = next_holder(&mut writers).await?;
    let holder = &mut processes[second - 1];
    holder.send("continue")?;
    assert_eq!(holder.wait_for("part 2: ")?, "accepted");
    assert_eq!(holder.wait_for("store: ")?, "accepted");
    step(format!("n{second} takes over with token {new_token}, and writes parts 1 and 2"));

    let outdated = &mut processes[first - 1];
    outdated.send("continue")?;
    outdated.signal(Signal::Continue)?;
    let answer = outdated.wait_for("part 2: ")?;
    step(format!("n{first} resumes, and sends part 2"));
    assert_eq!(outdated.wait_for("store: ")?, "refused");
    outdated.wait_for("lost")?;
    println!("the store refuses the write of n{first}, and its `lost()` has ended");
    println!("the storage server answers: {answer}");

    assert_eq!(answer, format!("token {old_token} refused, {new_token} seen"));
    let accepted = [(old_token, first, 1), (new_token, second, 1), (new_token, second, 2)];
    let accepted = accepted.map(|(token, id, part)| format!("{token} {id} {part}\n"));
    assert_eq!(fs::read_to_string(path)?, accepted.concat());
    Ok(())
}

/// Waits until the storage server has accepted a first part. Returns its process and its token.
async fn next_holder(
    writers: &mut UnboundedReceiver<(usize, Generation)>,
) -> Result<(usize, Generation)> {
    Ok(timeout(TIMEOUT, writers.recv()).await?.ok_or("the storage server has ended")?)
}

/// Half of the default, so that the demonstration is shorter.
const TTL: Duration = Duration::from_secs(5);

const TIMEOUT: Duration = Duration::from_secs(30);
