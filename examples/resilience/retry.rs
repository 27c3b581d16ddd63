//! Retry with Backoff and Budget: a server counts requests, and loses every other answer. The
//! example shows which calls are repeated, and what limits the number of tries.
//!
//! ```text
//! cargo example resilience_retry
//! ```

use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU32;
use std::thread;
use std::time::Duration;

use quorate_core::Timer as _;
use quorate_resilience::retry::{
    Allowance, Attempt, Budget, Class, Config, Delays, GiveUp, Policy, Retry, retry, retry_blocking,
};
use quorate_transport::ThreadTimer;

/// Counts the distinct keys that it receives. Answers every second call with the count, and closes
/// the other connections without an answer.
fn serve(listener: TcpListener, calls: usize) -> io::Result<()> {
    let mut seen = BTreeSet::new();
    for (call, connection) in listener.incoming().take(calls).enumerate() {
        let mut connection = connection?;
        let mut key = [0];
        connection.read_exact(&mut key)?;
        seen.insert(key);
        if call % 2 == 1 {
            connection.write_all(&[u8::try_from(seen.len()).unwrap_or(u8::MAX)])?;
        }
    }
    Ok(())
}

/// Returns the count of the server. An error says whether the call may be repeated.
fn add(server: SocketAddr, key: u8) -> Result<u8, Class> {
    // Without a connection, the request has no effect. After that, its effect is unknown.
    let mut server = TcpStream::connect(server).map_err(|_| Class::Transient)?;
    let mut sum = [0];
    let answered = server.write_all(&[key]).and_then(|()| server.read_exact(&mut sum));
    answered.map(|()| sum[0]).map_err(|_| Class::Unknown)
}

/// Repeats a call whose first attempt fails.
async fn fetch(timer: &ThreadTimer, seed: u64) -> Result<(), Box<dyn Error>> {
    let get_page = async |attempt: Attempt| match attempt.number {
        1 => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
        _ => Ok("page"),
    };
    // book: retry
    // All callers of one callee share the policy and the budget.
    let policy = Policy::new(Config { is_idempotent: true, ..Config::default() })?;
    let budget = Budget::new(Allowance::default())?;

    // Each call has its own `seed` for the jitter, and one deadline for all attempts.
    let tries = Retry::new(&policy, seed, Some(timer.now() + Duration::from_secs(10)));
    let classify = |error: &io::Error| match error.kind() {
        io::ErrorKind::ConnectionRefused => Class::Transient,
        _ => Class::Unknown, // The call may have run.
    };
    let page = retry(timer, tries, Some(&budget), classify, get_page).await?;
    // book: end
    assert_eq!(page, "page");
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "the server is a thread")]
fn main() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let server = thread::spawn(|| serve(listener, 3));
    let timer = ThreadTimer::start()?;
    let delays = Delays { base: Duration::from_millis(1), ..Delays::default() };
    let careful = Config { delays, ..Config::default() };
    let call = |config, key, deadline, budget: Option<&Budget>| {
        let tries = Retry::new(&Policy::new(config)?, key, deadline);
        let key = u8::try_from(key).unwrap_or(u8::MAX);
        let called = retry_blocking(&timer, tries, budget, |class| *class, |_| add(address, key));
        Ok::<_, quorate_resilience::ConfigError>(called)
    };

    // The answer is lost, so the client does not know whether the server has counted the request.
    let lost = call(careful, 1, None, None)?.err().ok_or("the first answer was not lost")?;
    println!("an answer is lost: {lost}");
    assert_eq!((lost.reason, lost.attempts), (GiveUp::NotRepeatable, 1));

    // This call may be repeated, because the server recognizes its key. The count is 2: the server
    // had counted the first request.
    let idempotent = Config { is_idempotent: true, ..careful };
    let sum = call(idempotent, 2, None, None)?.map_err(|_| "the second attempt failed")?;
    println!("an idempotent call is repeated, and the count is {sum}");
    assert_eq!(sum, 2);
    let _ = TcpStream::connect(address)?.write_all(&[3]);
    server.join().map_err(|_| "the server panicked")??;

    // The server is down. No try begins after the deadline, and the call fails as soon as the next
    // try would be too late.
    let patient = Config { attempts: NonZeroU32::MAX, ..careful };
    let deadline = Some(timer.now() + Duration::from_millis(50));
    let late = call(patient, 4, deadline, None)?.err().ok_or("the server answered")?;
    println!("the server is down: {late}");
    assert_eq!(late.reason, GiveUp::Deadline);

    // A hundred failing calls with three tries each would be 300 tries. The budget allows 120.
    let budget = Budget::new(Allowance { minimum_per_second: 0, ..Allowance::default() })?;
    let tries = (0..100).map(|key| Ok(call(careful, key, None, Some(&budget))?.err()));
    let tries: Result<Vec<_>, Box<dyn Error>> = tries.collect();
    let tries: u32 = tries?.into_iter().flatten().map(|failed| failed.attempts).sum();
    println!("100 calls made {tries} tries");
    assert_eq!(tries, 120);
    futures::executor::block_on(fetch(&timer, 7))?;
    println!("ok");
    Ok(())
}
