//! Work Queue: at-most-once, at-least-once and effectively-once delivery, side by side. Each queue
//! has three payments. One worker process is killed before it pays, and one just after it has paid.
//! A third one does what is left.
//!
//! ```text
//! cargo example coordination_queue
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use quorate::coordination::{Received, WorkQueue};
use quorate::{ClientConfig, Config, NodeId};
use quorate_harness::{Process, follow_parent};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Deserialize, Serialize)]
struct Payment {
    to: String,
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => timeout(Duration::from_secs(120), demonstrate()).await?,
        [address, guarantee, bank, stop] => work(address, guarantee, bank.as_ref(), stop).await,
        _ => Err("this example takes no arguments".into()),
    }
}

/// Runs a worker, which is no member. It waits to be killed at the point `stop`.
async fn work(address: &str, guarantee: &str, bank: &Path, stop: &str) -> Result {
    follow_parent(drop);
    let queue = WorkQueue::<Payment>::remote(ClientConfig::new([address]))?;
    let queue = queue.named(guarantee).with_visibility_timeout(Duration::from_secs(5));
    loop {
        let received = queue.receive().await?;
        if guarantee == AT_MOST_ONCE {
            queue.ack(received.receipt).await?;
        }
        stop_if(stop == "before").await;
        pay(bank, &received, guarantee == EFFECTIVELY_ONCE)?;
        stop_if(stop == "after").await;
        if guarantee != AT_MOST_ONCE {
            queue.ack(received.receipt).await?;
        }
        println!("done {}", received.job.to);
    }
}

/// Makes a payment, which is a file in the directory of its receiver.
///
/// An idempotent payment is named after the id of its job. The effect and the record of the id are
/// then one atomic step, as a row with a unique key is in a database.
fn pay(bank: &Path, received: &Received<Payment>, is_idempotent: bool) -> Result {
    let Received { job, id, attempt, .. } = received;
    let name = if is_idempotent { id.to_string() } else { format!("{id}-{attempt}") };
    match File::create_new(bank.join(&job.to).join(name)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.into()),
        _ => Ok(()),
    }
}

/// Takes one job through the queue, without a crash.
async fn deliver_one(member: &WorkQueue<Payment>) -> Result {
    // book: work-queue
    let mails = member.named::<String>("mails").with_visibility_timeout(Duration::from_secs(30));
    mails.send("welcome, Ada".to_owned()).await?;

    // A worker, in any process. It acknowledges only after the work is done.
    let received = mails.receive().await?;
    println!("attempt {}: {}", received.attempt, received.job);
    mails.ack(received.receipt).await?;
    // book: end
    assert_eq!(mails.stats().await?.bytes, 0);
    Ok(())
}

async fn stop_if(is_reached: bool) {
    if is_reached {
        println!("stopped");
        std::future::pending().await
    }
}

async fn demonstrate() -> Result {
    // One member keeps the example short. In production, there are three.
    let directory = tempfile::tempdir()?;
    let peers = [(NodeId(1), "127.0.0.1:0")];
    let mut config = Config::new(NodeId(1), directory.path().join("member"), peers);
    config.client_address = Some("127.0.0.1:0".to_owned());
    let member = WorkQueue::<Payment>::start(config).await?;
    let status = member.node().ok_or("this process is a member")?.status().await?;
    let address = status.client_address.ok_or("the port for clients is open")?.to_string();

    deliver_one(&member).await?;

    let mut survivors = Vec::new();
    for (guarantee, _) in EXPECTED {
        let bank = directory.path().join(guarantee);
        for (to, stop) in PAYMENTS {
            fs::create_dir_all(bank.join(to))?;
            member.named(guarantee).send(Payment { to: to.to_owned() }).await?;
            let mut worker = Process::spawn_self(&[&address, &guarantee, &bank, &stop])?;
            if stop == "never" {
                worker.wait_for(&format!("done {to}"))?;
                survivors.push(worker);
            } else {
                worker.wait_for("stopped")?;
                worker.kill()?;
            }
        }
    }

    println!("payments made     killed before paying  killed after paying  not killed");
    for (guarantee, expected) in EXPECTED {
        while member.named::<Payment>(guarantee).stats().await?.bytes > 0 {
            sleep(Duration::from_millis(100)).await;
        }
        let mut counts = Vec::new();
        for (to, _) in PAYMENTS {
            counts.push(fs::read_dir(directory.path().join(guarantee).join(to))?.count());
        }
        println!("{guarantee:16}  {:20}  {:19}  {:10}", counts[0], counts[1], counts[2]);
        assert_eq!(counts, expected);
    }
    drop(survivors);
    member.stop().await;
    Ok(())
}

const AT_MOST_ONCE: &str = "at most once";
const EFFECTIVELY_ONCE: &str = "effectively once";

/// The receiver of each payment, and the point at which its first worker is killed.
const PAYMENTS: [(&str, &str); 3] = [("ada", "before"), ("bob", "after"), ("eve", "never")];

/// How often each guarantee makes these payments.
const EXPECTED: [(&str, [usize; 3]); 3] =
    [(AT_MOST_ONCE, [0, 1, 1]), ("at least once", [1, 2, 1]), (EFFECTIVELY_ONCE, [1, 1, 1])];
