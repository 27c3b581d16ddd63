//! Deadline: a request passes through three servers. Each server passes the remaining time on, and
//! a server that cannot finish in time does not begin.
//!
//! ```text
//! cargo example resilience_deadline
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_core::Timer as _;
use quorate_resilience::Deadline;
use quorate_transport::Tokio;
use quorate_transport::rpc::{Client, Context, Request, Server};

const MILLI: Duration = Duration::from_millis(1);
/// The time that each server works before it calls the next one.
const WORK: Duration = Duration::from_millis(400);

/// Calls a server. The answer lists how many milliseconds each server on the path had.
async fn call(server: &Client, deadline: Deadline) -> String {
    // book: deadline
    // The request has the remaining time, because the monotonic clocks of two nodes cannot be
    // compared.
    match server.call_in(&Context::from(Some(deadline.at())), "").await {
        Ok(response) => String::from_utf8_lossy(&response.body).into_owned(),
        Err(error) => error.to_string(),
    }
    // book: end
}

/// Answers a request after its own work and that of the next server.
async fn serve(request: Request, next: Option<Client>) -> String {
    // book: deadline
    // `WORK` is the time that this server needs before it calls the next one.
    // The next server gets at most 5 s, even if the caller allows more.
    let own = Deadline::within(Tokio.now(), 5_000 * MILLI);
    let deadline = request.context.until.map_or(own, Deadline::from);
    let left = deadline.remaining(Tokio.now());
    let result = if left < WORK {
        "too late to begin".into()
    } else {
        Tokio.sleep_until(Tokio.now() + WORK).await;
        match next {
            Some(next) => call(&next, deadline.earliest(own)).await,
            None => "done".into(),
        }
    };
    // book: end
    format!("{} ms, {result}", left.as_millis())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut servers = Vec::new();
    let mut first = None;
    for _ in 0..3 {
        let next = first.take();
        let service = move |request| serve(request, next.clone());
        let server = Server::start(Tokio, "127.0.0.1:0".parse()?, service)?;
        first = Some(Client::new(Tokio, server.address()));
        servers.push(server);
    }
    let first = first.ok_or("there are three")?;
    for (millis, servers) in [(60_000, 3), (1_100, 3), (300, 1), (0, 0)] {
        let answer = call(&first, Deadline::within(Tokio.now(), millis * MILLI)).await;
        println!("{millis:5} ms to answer: {answer}");
        let budgets: Vec<u32> = answer.split(" ms, ").filter_map(|it| it.parse().ok()).collect();
        assert_eq!((budgets.len(), answer.ends_with("done")), (servers, millis == 60_000));
        assert!(budgets.windows(2).all(|hop| hop[1] + 400 <= hop[0]), "the budget shrinks");
    }
    println!("ok");
    Ok(())
}
