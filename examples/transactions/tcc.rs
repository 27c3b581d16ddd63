//! TCC: a shop first reserves stock and credit, and then confirms both or cancels both. Requests
//! are lost, late and repeated. A `Barrier` at each service decides which of them may run.
//!
//! The two services are processes with a log each. One is killed before a late request arrives.
//!
//! ```text
//! cargo example transactions_tcc
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_harness::{Ports, Process, follow_parent};
use quorate_transactions::saga::{Config, Definition, Outcome, SagaId, Sagas, StepError, Task};
use quorate_transactions::{Barrier, Gate, Operation};
use quorate_transport::rpc::{Client, Request, Server};
use quorate_transport::{Tokio, TokioTimer};
use quorate_wal::{Index, RecordStore, Visible, Wal};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => demonstrate().await,
        [role, address, folder, units] if role == "service" => {
            serve(address, Service::open(folder, units.parse()?)?).await
        }
        _ => Err("this example takes no arguments".into()),
    }
}

/// A service that has units of stock or of credit. Each order takes one unit.
struct Service {
    log: Wal,
    units: Units,
    barriers: BTreeMap<u64, Barrier>,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
struct Units {
    free: u64,
    reserved: u64,
    used: u64,
}

/// A local transaction of a service: its change and its barrier are one record.
#[derive(Deserialize, Serialize)]
struct Record {
    order: u64,
    barrier: u8,
    units: Units,
}

impl Service {
    fn open(folder: &str, free: u64) -> Result<Self> {
        let (log, _) = Wal::open(folder, quorate_wal::Config::default())?;
        let mut records = log.tail(Index(1), Visible::Durable);
        let units = Units { free, reserved: 0, used: 0 };
        let mut service = Self { log, units, barriers: BTreeMap::new() };
        while let Some((_, record)) = records.next_timeout(Duration::ZERO)? {
            service.apply(&serde_json::from_slice(&record)?)?;
        }
        Ok(service)
    }

    /// Answers a request such as `try 7` with `yes` or `no`, and with the reason.
    fn answer(&mut self, request: &[u8]) -> Result<String> {
        if request == b"show" {
            let Units { free, reserved, used } = self.units;
            return Ok(format!("free {free}, reserved {reserved}, used {used}"));
        }
        let (verb, order) = str::from_utf8(request)?.split_once(' ').ok_or("no order")?;
        let order = order.parse()?;
        let mut units = self.units;
        let (operation, from, to) = match verb {
            "try" => (Operation::Try, &mut units.free, &mut units.reserved),
            "confirm" => (Operation::Confirm, &mut units.reserved, &mut units.used),
            "cancel" => (Operation::Cancel, &mut units.reserved, &mut units.free),
            _ => return Err("unknown request".into()),
        };
        // book: tcc
        // Only `Gate::Run` changes the data. Store the barrier for `Run` and for `NullCancel`.
        let mut barrier = self.barriers.get(&order).copied().unwrap_or_default();
        let gate = barrier.enter(operation);
        // book: end
        match gate {
            // A suspended try may repeat one that was refused below, so its answer is no as well.
            Gate::Refused | Gate::Suspended => return Ok(format!("no, {gate:?}")),
            Gate::AlreadyDone => return Ok(format!("yes, {gate:?}")),
            Gate::NullCancel => {}
            // A refusal must be final. The barrier is closed, so that no copy of this try can run.
            Gate::Run if *from == 0 => {
                barrier = Barrier::default();
                _ = barrier.enter(Operation::Cancel);
                self.store(Record { order, barrier: barrier.into(), units })?;
                return Ok("no, nothing is free".into());
            }
            Gate::Run => {
                *from -= 1;
                *to += 1;
            }
        }
        self.store(Record { order, barrier: barrier.into(), units })?;
        Ok(format!("yes, {gate:?}"))
    }

    fn store(&mut self, record: Record) -> Result {
        self.log.append(serde_json::to_vec(&record)?)?.wait()?;
        self.apply(&record)
    }

    fn apply(&mut self, record: &Record) -> Result {
        self.barriers.insert(record.order, record.barrier.try_into()?);
        self.units = record.units;
        Ok(())
    }
}

/// Runs a service until it is killed.
async fn serve(address: &str, service: Service) -> Result {
    follow_parent(drop);
    let service = Arc::new(Mutex::new(service));
    let _server = Server::start(Tokio, address.parse()?, move |request: Request| {
        let service = Arc::clone(&service);
        // The server may drop the future of a request, but this task always runs to its end.
        let answer = spawn_blocking(move || service.lock().answer(&request.body));
        async { answer.await.ok().and_then(Result::ok).unwrap_or_else(|| "error".into()) }
    })?;
    println!("ready");
    std::future::pending().await
}

/// The connections of the shop. The input of a saga names the fault that its requests meet.
struct Network {
    services: BTreeMap<&'static str, Client>,
    /// The requests that are still on their way to the stock service.
    late: Mutex<Vec<String>>,
}

impl Network {
    /// Runs one attempt of a step such as `try stock`, or of its undo.
    async fn act(self: Arc<Self>, task: Task) -> std::result::Result<Bytes, StepError> {
        // The pivot has no work. Its record is the decision to confirm.
        let Some((verb, service)) = task.step().split_once(' ') else { return Ok(Bytes::new()) };
        let verb = if task.is_undo() { "cancel" } else { verb };
        let request = format!("{verb} {}", task.saga().0);
        match (&task.input()[..], task.attempt()) {
            (b"lost", 1) => return Err(StepError::Unknown),
            (b"late", _) if (verb, service) == ("try", "stock") => {
                self.late.lock().push(request);
                return Err(StepError::Unknown);
            }
            (b"repeated", _) => _ = self.call(service, &request).await,
            _ => {}
        }
        match self.call(service, &request).await {
            Ok(answer) if answer.starts_with("yes") => Ok(answer.into()),
            Ok(answer) if answer.starts_with("no") => Err(StepError::Refused(answer.into())),
            _ => Err(StepError::Unknown),
        }
    }

    async fn call(&self, service: &str, request: &str) -> Result<String> {
        let response = self.services[service].call(request.to_owned(), TIMEOUT).await?;
        let answer = String::from_utf8(response.body.into())?;
        println!("  {service:<7}{request:<11}{answer}");
        Ok(answer)
    }
}

async fn demonstrate() -> Result {
    let folder = tempfile::tempdir()?;
    let ports = Ports::reserve(2)?;
    let [stock, credit] = [0, 1].map(|place| ports.addresses()[place].to_string());
    let start = |name: &str, address: &str, units: &str| -> Result<Process> {
        let service =
            Process::spawn_self(&[&"service", &address, &folder.path().join(name), &units])?;
        service.wait_for("ready")?;
        Ok(service)
    };
    let mut stock_process = start("stock", &stock, "5")?;
    let _credit_process = start("credit", &credit, "2")?;
    let services = [("stock", &stock), ("credit", &credit)];
    let services = services.map(|(name, address)| (name, Client::new(Tokio, address))).into();
    let network = Arc::new(Network { services, late: Mutex::default() });

    // book: tcc
    // The coordinator is a saga, in which the undo of a try is its cancel.
    let order = Definition::new("order")
        .step("try stock", &[])
        .step("try credit", &[])
        .pivot("decide", &["try stock", "try credit"])
        .retryable("confirm stock", &["decide"])
        .retryable("confirm credit", &["decide"]);
    // book: end
    let mut config = Config::new([order]);
    config.step_attempts = 2;
    let (log, _) = RecordStore::open(folder.path().join("shop"), quorate_wal::Config::default())?;
    let acting = Arc::clone(&network);
    let act = move |task| Arc::clone(&acting).act(task);
    let (sagas, running) = Sagas::over(config, log, TokioTimer::new(), act)?;
    tokio::spawn(running);

    let orders = [
        ("repeated", "each request arrives twice", true),
        ("late", "the tries for stock arrive after their cancel", false),
        ("lost", "the first attempt of each request is lost", true),
        ("repeated", "the credit is used up, and each request arrives twice", false),
    ];
    for (id, (fault, story, is_confirmed)) in (1..).zip(orders) {
        println!("order {id}: {story}");
        let outcome = sagas.start(SagaId(id), "order", fault).await?;
        assert_ne!(outcome, Outcome::Parked);
        assert_eq!(matches!(outcome, Outcome::Done(_)), is_confirmed);
    }

    stock_process.kill()?;
    println!("the stock service is killed and starts again, and the late tries arrive");
    let _stock_process = start("stock", &stock, "5")?;
    // The first call may still use the connection to the killed process.
    _ = network.services["stock"].call("show", TIMEOUT).await;
    let late = std::mem::take(&mut *network.late.lock());
    assert_eq!(late.len(), 2);
    for request in late {
        assert_eq!(network.call("stock", &request).await?, "no, Suspended");
    }
    println!("two orders are confirmed, and nothing stays reserved");
    assert_eq!(network.call("stock", "show").await?, "free 3, reserved 0, used 2");
    assert_eq!(network.call("credit", "show").await?, "free 0, reserved 0, used 2");
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(10);
