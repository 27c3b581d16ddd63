//! A CRDT counter on the hosts, which must keep each acknowledged increment and invent none.
//!
//! `Replicated` has no remote client, so each member serves the counter on a port of its own. A
//! request is one byte, and its answer is the count in decimal digits.

use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::crdt::Replicated;
use quorate_crdt::GCounter;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::Outcome;

#[derive(Default)]
pub(crate) struct Tally(Mutex<Bounds>);

/// The counts that the answers so far allow.
#[derive(Debug, Default)]
struct Bounds {
    min: u128,
    max: u128,
}

impl Tally {
    /// Adds 1 at the member with `address`. Returns whether that was acknowledged.
    pub(crate) async fn increment(&self, address: SocketAddr) -> bool {
        // An increment without an answer may or may not count.
        let Ok(stream) = TcpStream::connect(address).await else { return false };
        let is_acknowledged = call(stream, INCREMENT).await.is_ok();

        let mut bounds = self.0.lock();
        bounds.min += u128::from(is_acknowledged);
        bounds.max += 1;
        is_acknowledged
    }

    /// Fails unless all members have the same, allowed count. No increment may run meanwhile.
    pub(crate) async fn check(&self, addresses: &[SocketAddr]) -> Outcome<()> {
        let mut counts = Vec::new();
        for address in addresses {
            counts.push(call(TcpStream::connect(address).await?, READ).await?);
        }

        let mut bounds = self.0.lock();
        let count = counts[0];
        if counts.iter().any(|it| *it != count) || count < bounds.min || count > bounds.max {
            return Err(format!("the counts are {counts:?}, and not one within {bounds:?}").into());
        }

        // Raise the minimum, so that unanswered increments cannot hide a later loss.
        bounds.min = count;
        Ok(())
    }
}

/// Serves the counter of one member. Returns only if the port fails.
pub(crate) async fn serve(address: SocketAddr, part: Replicated) -> Outcome<()> {
    let listener = TcpListener::bind(address).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let part = part.clone();
        tokio::spawn(async move { timeout(CALL_MAX, answer(stream, &part)).await });
    }
}

async fn answer(mut stream: TcpStream, part: &Replicated) -> Outcome<()> {
    let counter = part.value::<GCounter>("tally");
    if stream.read_u8().await? == INCREMENT {
        counter.write(|counter| counter.add(1)).await?;
    }
    let count = counter.read(GCounter::value).await?;

    // The count must survive the loss of this directory.
    part.flush().await?;
    Ok(stream.write_all(count.to_string().as_bytes()).await?)
}

async fn call(mut stream: TcpStream, request: u8) -> Outcome<u128> {
    let mut digits = String::new();
    stream.write_u8(request).await?;
    timeout(CALL_MAX, stream.read_to_string(&mut digits)).await??;
    Ok(digits.parse()?)
}

const INCREMENT: u8 = b'+';

const READ: u8 = b'?';

const CALL_MAX: Duration = Duration::from_secs(2);
