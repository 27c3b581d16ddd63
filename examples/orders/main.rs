//! An order service that runs as any number of replicas on one PostgreSQL database.
//!
//! `DATABASE_URL=postgres:///shop cargo run -p quorate-orders -- 127.0.0.1:8081`
//!
//! The README has the requests to try.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the output is the example")]

mod checkout;
mod routes;
mod steps;

use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;
use std::{env, io};

use quorate_postgres::outbox::{self, Event, Relay};
use quorate_postgres::saga::{self, Definition, Sagas};
use quorate_postgres::workflow::{Functions, Workflows};
use quorate_postgres::{BoxError, Config, Database};
use sqlx::PgPool;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let Err(error) = serve().await else { return ExitCode::SUCCESS };
    eprintln!("orders: {error}");
    ExitCode::FAILURE
}

async fn serve() -> Result<(), BoxError> {
    let address = env::args().nth(1).ok_or("pass an address, such as 127.0.0.1:8081")?;
    let url = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL, as to postgres:///shop")?;
    let listener =
        TcpListener::bind(&address).await.map_err(|error| format!("{address}: {error}"))?;
    let pool = PgPool::connect(&url).await.map_err(|error| format!("DATABASE_URL: {error}"))?;
    sqlx::raw_sql(include_str!("tables.sql")).execute(&pool).await?;

    let mut config = Config::new("shop");
    config.lease = Duration::from_secs(setting("LEASE_SECONDS", config.lease.as_secs())?);
    let payment_time = Duration::from_secs(setting("PAYMENT_SECONDS", 60)?);
    let database = Database::open(pool, config).await?;

    let functions = Functions::with_state(database.clone());
    let functions = match setting("CHECKOUT_VERSION", 1)? {
        1 => functions.with("checkout", checkout::version_1),
        2 => functions.with("checkout", checkout::version_2),
        _ => return Err("set CHECKOUT_VERSION to 1 or 2".into()),
    };
    let workflows = Workflows::start(&database, saga::Config::default(), functions).await?;

    let order = Definition::new("order").step("reserve", &[]).pivot("pay", &["reserve"]);
    let services = database.clone();
    let act = move |task| steps::act(services.clone(), task);
    let sagas = Sagas::start(&database, saga::Config::new([order]), act).await?;
    let relay = Relay::start(&database, outbox::Config::new("stdout"), print).await?;

    let stop = stop_signal()?;
    println!("listening on {}", listener.local_addr()?);
    let shop =
        routes::Shop { database, sagas: sagas.clone(), workflows: workflows.clone(), payment_time };
    axum::serve(listener, routes::all(shop)).with_graceful_shutdown(stop).await?;
    tokio::join!(sagas.stop(), workflows.stop(), relay.stop());
    Ok(())
}

/// Reads a number from the environment.
fn setting(name: &str, default: u64) -> Result<u64, String> {
    let Ok(text) = env::var(name) else { return Ok(default) };
    text.trim().parse().map_err(|_| format!("set {name} to a whole number"))
}

/// The destination of the events is the output of the process.
async fn print(events: Vec<Event>) -> Result<(), BoxError> {
    for Event { key, payload, .. } in events {
        writeln!(io::stdout(), "event: order {} {}", key.escape_ascii(), payload.escape_ascii())?;
    }
    Ok(())
}

/// Returns a future that ends with Ctrl-C, or with the SIGTERM of a service manager.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut other = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut other = tokio::signal::windows::ctrl_close()?;
    Ok(async move {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = other.recv() => {}
        }
    })
}
