//! Saga: an agency books a flight and a hotel, and then charges a card, at three TCP services. The
//! process of the agency is killed while it waits for the card. After its restart the card is
//! declined, and both bookings are cancelled.
//!
//! ```text
//! cargo example transactions_travel
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_harness::{Process, follow_parent};
use quorate_transactions::saga::{Config, Definition, Outcome, SagaId, Sagas, StepError, Task};
use quorate_transactions::{Barrier, Gate, Operation};
use quorate_transport::rpc::{Client, Request, Response, Server};
use quorate_transport::{Tokio, TokioTimer};
use quorate_wal::RecordStore;
use tokio::sync::Notify;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => demonstrate().await,
        [role, folder, flight, hotel, card] if role == "agency" => {
            let addresses = [("flight", flight), ("hotel", hotel), ("card", card)];
            book(folder, addresses.map(|(step, it)| (step, Client::new(Tokio, it))).into()).await
        }
        _ => Err("this example takes no arguments".into()),
    }
}

/// Runs the agency. The code is the same for the first start and for a restart.
async fn book(folder: &str, services: BTreeMap<&'static str, Client>) -> Result {
    follow_parent(drop);
    // book: saga
    let trip = Definition::new("trip")
        .step("flight", &[])
        .step("hotel", &[])
        .pivot("card", &["flight", "hotel"]);
    let (log, _) = RecordStore::open(folder, quorate_wal::Config::default())?;
    // `call` sends the request of a step, or its compensation if `task.is_undo()`.
    let act = move |task: Task| call(services[task.step()].clone(), task);
    let (sagas, running) = Sagas::over(Config::new([trip]), log, TokioTimer::new(), act)?;
    tokio::spawn(running);

    // After the restart, the id is known. The call then only waits for the outcome.
    let outcome = sagas.start(SagaId(17), "trip", "Ada to Oslo").await?;
    assert_eq!(outcome, Outcome::Undone("card declined".into()));
    // book: end
    let progress = sagas.progress(SagaId(17)).await?.ok_or("the saga is unknown")?;
    println!("{progress:#}");
    Ok(())
}

/// Runs one attempt of a step or of its undo.
async fn call(service: Client, task: Task) -> std::result::Result<Bytes, StepError> {
    let verb = if task.is_undo() { "cancel" } else { "book" };
    let request = format!("{verb} {}", task.barrier_key());
    match service.call(request, TIMEOUT).await {
        Ok(Response { status: 0, body, .. }) => Ok(body),
        Ok(Response { status: REFUSED, body, .. }) => Err(StepError::Refused(body)),
        _ => Err(StepError::Unknown),
    }
}

/// The three services. They are not killed, so they keep their data in memory.
#[derive(Default)]
struct Services {
    /// The state of each booking at the flight and the hotel service, by its barrier key.
    barriers: Mutex<BTreeMap<String, Barrier>>,
    /// What each service has done.
    histories: Mutex<BTreeMap<&'static str, Vec<&'static str>>>,
    card_is_asked: Notify,
}

impl Services {
    /// Books or cancels. The barrier makes repeated and late requests harmless.
    fn reserve(&self, service: &'static str, request: &Request) -> Response {
        let (operation, effect, key) =
            match str::from_utf8(&request.body).map(|it| it.split_once(' ')) {
                Ok(Some(("book", key))) => (Operation::Try, "booked", key),
                Ok(Some(("cancel", key))) => (Operation::Cancel, "cancelled", key),
                _ => return (REFUSED, Bytes::from("invalid request")).into(),
            };
        let mut barriers = self.barriers.lock();
        if barriers.entry(key.to_owned()).or_default().enter(operation) == Gate::Run {
            self.note(service, effect);
        }
        effect.into()
    }

    /// Leaves the first request without an answer, and declines all others.
    async fn charge(self: Arc<Self>) -> Response {
        if !self.histories.lock().contains_key("card") {
            self.note("card", "asked");
            self.card_is_asked.notify_one();
            std::future::pending::<()>().await;
        }
        self.note("card", "declined");
        (REFUSED, Bytes::from("card declined")).into()
    }

    fn note(&self, service: &'static str, effect: &'static str) {
        println!("{service}: {effect}");
        self.histories.lock().entry(service).or_default().push(effect);
    }
}

async fn demonstrate() -> Result {
    let services = Arc::new(Services::default());
    let any_port = (Ipv4Addr::LOCALHOST, 0).into();
    let reserving = |name| {
        let services = Arc::clone(&services);
        move |request| std::future::ready(services.reserve(name, &request))
    };
    let bank = Arc::clone(&services);
    let servers = [
        Server::start(Tokio, any_port, reserving("flight"))?,
        Server::start(Tokio, any_port, reserving("hotel"))?,
        Server::start(Tokio, any_port, move |_| Arc::clone(&bank).charge())?,
    ];
    let [flight, hotel, card] = servers.each_ref().map(|server| server.address().to_string());
    let folder = tempfile::tempdir()?;
    let start_agency = || Process::spawn_self(&[&"agency", &folder.path(), &flight, &hotel, &card]);

    let mut agency = start_agency()?;
    tokio::time::timeout(TIMEOUT, services.card_is_asked.notified()).await?;
    agency.kill()?;
    println!("the agency is killed while it waits for the card, and starts again");
    let agency = start_agency()?;

    // Each line of the tree is followed by the view of the service.
    println!("\nsaga {}", agency.wait_for("saga ")?);
    let histories = services.histories.lock().clone();
    for service in ["flight", "hotel", "card"] {
        let line = agency.wait_for("")?;
        assert!(line.contains(service), "the tree has the steps in their order: {line}");
        println!("{line:<42}({})", histories[service].join(", then "));
    }
    assert_eq!(histories["flight"], ["booked", "cancelled"]);
    assert_eq!(histories["hotel"], ["booked", "cancelled"]);
    Ok(())
}

/// The status of a response that refuses a request for good.
const REFUSED: u16 = 1;

const TIMEOUT: Duration = Duration::from_secs(30);
