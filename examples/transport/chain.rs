//! Context Propagation: one deadline and one trace pass through three services.
//!
//! ```text
//! cargo example transport_chain
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_transport::rpc::{Client, Context, Request, Server};
use quorate_transport::{Timer as _, Tokio, TraceContext};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// The time that each service works before it calls the next one.
const WORK: Duration = Duration::from_millis(200);

/// The header of an HTTP request that has reached the shop.
const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Reports its context, works, and then calls the `next` service with the same context.
async fn serve(
    name: &'static str,
    request: Request,
    next: Option<Client>,
    starts: UnboundedSender<(&'static str, Duration, Option<TraceContext>)>,
) -> String {
    let Context { until, trace, .. } = request.context.clone();
    let left = until.map_or(Duration::MAX, |until| until.saturating_duration_since(Tokio.now()));
    _ = starts.send((name, left, trace));
    // At the deadline, the server drops this future, wherever it waits.
    tokio::time::sleep(WORK).await;
    let Some(next) = next else { return name.to_owned() };
    match next.call_in(&request.context, request.body).await {
        Ok(response) => format!("{name}, {}", response.body.escape_ascii()),
        Err(error) => format!("{name}, and then {error}"),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (sender, mut starts) = unbounded_channel();
    let mut servers = Vec::new();
    let mut first = None;
    for name in ["bank", "payments", "shop"] {
        let next = first.take();
        let sender = sender.clone();
        let service = move |request| serve(name, request, next.clone(), sender.clone());
        let server = Server::start(Tokio, "127.0.0.1:0".parse()?, service)?;
        first = Some(Client::new(Tokio, server.address()));
        servers.push(server);
    }
    let shop = first.ok_or("there are three services")?;

    // The second deadline passes while "payments" works, so "bank" never starts.
    for (millis, expected) in [(20_000, 3..=3), (300, 0..=2)] {
        let mut context = Context::from(Some(Tokio.now() + Duration::from_millis(millis)));
        context.trace = TraceContext::from_headers([("traceparent", PARENT)].into_iter());
        println!("an order with {millis} ms:");
        let outcome = shop.call_in(&context, "one tea").await;
        assert!(expected.contains(&starts.len()));
        while let Ok((name, left, trace)) = starts.try_recv() {
            let [(_, parent), _] = trace.ok_or("the trace was lost")?.to_headers();
            println!("  {name:<8} starts with {:>5} ms in {parent}", left.as_millis());
            assert_eq!(parent, PARENT);
        }
        match outcome {
            Ok(response) => println!("  answered by {}", response.body.escape_ascii()),
            Err(error) => println!("  {error}"),
        }
    }
    Ok(())
}
