//! Two clients call a chain of three servers, while links fail, and servers crash and close.
//!
//! ```text
//! n1, n2 --> n3 --> n4 --> n5        a journal has every outcome, and every start of a service
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use futures::future::{join, join_all, select};
use parking_lot::Mutex;
use quorate_core::{Certainty as _, Instant, Runtime as _, SplitMix64, Timer as _};
use quorate_harness::campaign;
use quorate_sim::{check_seeds, mix};
use quorate_transport::rpc::{Client, Config, Context, Request, RequestError, Response, Server};

use super::faults::{Machine, Site, address, millis, pick};

/// The number of a call, and the server that it is for.
type Key = (u64, u64);

#[derive(Default)]
struct Journal {
    /// The deadline of the first call of each chain, in true time.
    deadlines: BTreeMap<u64, Instant>,
    /// The deadline that each service got, in true time.
    starts: BTreeMap<Key, Instant>,
    /// The requests whose outcome says that they did not run.
    refused: BTreeSet<Key>,
    /// The kinds of outcomes that have occurred.
    kinds: BTreeSet<String>,
    trace: Vec<String>,
    broken: Vec<String>,
}

struct Run {
    seed: u64,
    site: Site,
    config: Config,
    journal: Arc<Mutex<Journal>>,
    /// The running servers, each with its client for the next one.
    servers: Mutex<BTreeMap<u64, (Server, Client)>>,
}

const FIRST: u64 = 3;
const LAST: u64 = 5;
const FAULTS_FOR: Duration = Duration::from_secs(6);

/// The time by which a budget may be too long after one fast link: 1.5 ms in transit, and 1 ms
/// between the encoding of a frame and its write.
const HOP: Duration = Duration::from_micros(2500);

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(!seed);
        let mut config = Config::default();
        config.max_requests = [1, 3, 1024][pick(&mut random, 3)];
        config.max_request_bytes = [100_000, 64 << 20][pick(&mut random, 2)];
        config.max_calls = [4, 65_536][pick(&mut random, 2)];
        config.max_body_bytes = 150_000;
        let site = Site::new(seed, LAST);
        Self { seed, site, config, journal: Arc::default(), servers: Mutex::default() }
    }

    fn client(&self, node: u64, server: u64) -> Client {
        Client::with_config(self.site.machine(node), address(server), self.config.clone())
    }

    fn start(&self, node: u64) {
        let machine = self.site.machine(node);
        let next = self.client(node, node + 1);
        let service = Service {
            node,
            seed: self.seed,
            machine: machine.clone(),
            next: next.clone(),
            journal: self.journal.clone(),
        };
        let service = Arc::new(service);
        let service = move |request| Arc::clone(&service).answer(request);
        let server = Server::with_config(machine, address(node), service, self.config.clone());
        self.servers.lock().insert(node, (server.expect("the port is free"), next));
    }

    async fn disturb(&self) {
        let mut random = SplitMix64::new(mix(self.seed, 0, 0));
        while self.site.time.now() < Instant::default() + FAULTS_FOR {
            self.site.sleep(millis(random.below(500))).await;
            let node = FIRST + random.below(3);
            let kind = random.below(6);
            if 3 <= kind {
                self.site.disturb(&mut random);
                continue;
            }
            let machine = self.site.machine(node);
            let (server, _) = self.servers.lock().remove(&node).expect("it was started");
            match kind {
                0 => machine.inner.crash(),
                1 => machine.spawn(server.close(millis(random.below(400)))),
                _ => drop(server),
            }
            self.site
                .sleep(millis(random.below(2) * random.below(300)) + Duration::from_nanos(1))
                .await;
            self.start(node);
        }
    }

    /// Makes calls until the faults end, and drops some of them. Returns their number.
    async fn keep_calling(&self, node: u64, client: &Client, caller: u64) -> u64 {
        let machine = self.site.machine(node);
        let mut random = SplitMix64::new(mix(self.seed, node, caller));
        let mut count = 0;
        while self.site.time.now() < Instant::default() + FAULTS_FOR {
            machine.sleep(millis(random.below(2) * random.below(200) + 1)).await;
            count += 1;
            let number = node << 40 | caller << 20 | count;
            let until = machine.now() + Duration::from_micros(random.below(600_000));
            self.journal.lock().deadlines.insert(number, machine.true_time(until));
            let padding = if random.below(30) == 0 { 160_000 } else { 40 };
            let body = body(number, pick(&mut random, padding));
            let context = Context::from(Some(until));
            let call = call(&self.journal, &machine, client, &context, (FIRST, body));
            let patience =
                if random.below(5) == 0 { millis(random.below(50)) } else { Duration::MAX };
            select(pin!(call), pin!(machine.sleep(patience))).await;
        }
        count
    }

    async fn run(&self) -> Result<(), String> {
        (FIRST..=LAST).for_each(|node| self.start(node));
        let clients = [1, 2].map(|node| (node, self.client(node, FIRST)));
        let callers = clients.iter().map(|(node, client)| {
            join_all((0..6).map(|caller| self.keep_calling(*node, client, caller)))
        });
        let (counts, ()) = join(join_all(callers), self.disturb()).await;
        self.site.calm().await;
        for ((_, client), counts) in clients.iter().zip(counts) {
            let it = client.stats();
            let ended = it.responses + it.not_sent + it.rejected + it.unknown + it.cancelled;
            if ended != counts.iter().sum::<u64>() {
                return Err(format!("{counts:?} calls were made, and these have ended: {it:?}"));
            }
        }
        let inner = [FIRST, FIRST + 1].map(|node| self.servers.lock()[&node].1.clone());
        let all = || clients.iter().map(|it| &it.1).chain(&inner);
        join_all(all().map(|client| self.recovers(client)))
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        // Requests on broken connections end with their deadlines.
        self.site.sleep(millis(1000)).await;
        let servers = self.servers.lock();
        let stats = all().map(Client::stats).chain(servers.values().map(|it| it.0.stats()));
        let open: Vec<u64> = stats.map(|stats| stats.open).collect();
        if open.iter().all(|open| *open == 0) {
            Ok(())
        } else {
            Err(format!("still open: {open:?}"))
        }
    }

    async fn recovers(&self, client: &Client) -> Result<(), String> {
        let until = self.site.time.now() + self.config.max_backoff + millis(1000);
        while let Err(error) = client.call("", millis(100)).await {
            if until < self.site.time.now() {
                return Err(format!("{client:?} fails after the faults have ended: {error}"));
            }
            self.site.sleep(millis(50)).await;
        }
        Ok(())
    }

    fn judge(&self) -> Result<String, String> {
        let result = self.site.time.run(self.run());
        let journal = &mut *self.journal.lock();
        journal.broken.extend(result.err());
        for (key @ (number, node), until) in &journal.starts {
            if journal.refused.contains(key) {
                journal
                    .broken
                    .push(format!("{key:?} ran, although its outcome says that it did not"));
            }
            let latest = (FIRST..=*node).fold(journal.deadlines[number], |at, _| at + HOP);
            if self.site.is_fast && latest < *until {
                journal.broken.push(format!("{key:?} may run until {until}, not only {latest}"));
            }
        }
        journal.broken.first().cloned().map_or_else(|| Ok(journal.trace.join("\n")), Err)
    }
}

struct Service {
    node: u64,
    seed: u64,
    machine: Machine,
    next: Client,
    journal: Arc<Mutex<Journal>>,
}

impl Service {
    /// Answers with the number of the call and of this node. An empty request only tests the link.
    async fn answer(self: Arc<Self>, request: Request) -> Bytes {
        let Ok(number) = request.body.clone().try_get_u64() else { return Bytes::new() };
        let key = (number, self.node);
        let until = request.context.until.expect("each call has a deadline");
        {
            let mut journal = self.journal.lock();
            if journal.starts.insert(key, self.machine.true_time(until)).is_some() {
                journal.broken.push(format!("{key:?} ran twice"));
            }
            if until <= self.machine.now() {
                journal.broken.push(format!("{key:?} started after its deadline"));
            }
            if request.body != body(number, request.body.len() - 8) {
                journal.broken.push(format!("{key:?} has another body"));
            }
        }
        let mut random = SplitMix64::new(mix(self.seed, number, self.node));
        self.machine.sleep(millis(random.below(2) * random.below(60))).await;
        if random.below(30) == 0 {
            resume_unwind(Box::new(()));
        }
        if self.node < LAST && 0 < random.below(4) {
            let next = (self.node + 1, request.body);
            call(&self.journal, &self.machine, &self.next, &request.context, next).await;
        }
        format!("{key:?}").into()
    }
}

/// Calls the server `request.0`, and notes the outcome.
async fn call(
    journal: &Mutex<Journal>,
    machine: &Machine,
    client: &Client,
    context: &Context,
    request: (u64, Bytes),
) {
    let (server, body) = request;
    let key = (body.clone().get_u64(), server);
    let outcome = client.call_in(context, body).await;
    let mut journal = journal.lock();
    if context.until < Some(machine.now()) {
        journal.broken.push(format!("{key:?} has its outcome after its deadline"));
    }
    match &outcome {
        Ok(response) if *response != Response::from(format!("{key:?}")) => {
            journal.broken.push(format!("{key:?} got {response:?}"));
        }
        Err(error) if error.is_definite() => _ = journal.refused.insert(key),
        Ok(_) | Err(_) => {}
    }
    let kind = match outcome {
        Ok(_) => "Response".to_owned(),
        Err(RequestError::Rejected { reason, .. }) => format!("Rejected {reason:?}"),
        Err(error) => {
            format!("{error:?}").split(['(', ')', ' ']).take(2).collect::<Vec<_>>().join(" ")
        }
    };
    journal.trace.push(format!("{} {key:?} {kind}", machine.inner.now()));
    journal.kinds.insert(kind);
}

fn body(number: u64, padding: usize) -> Bytes {
    let mut body = Vec::new();
    body.put_u64(number);
    body.put_bytes(number.to_le_bytes()[0], padding);
    body.into()
}

#[test]
fn calls_keep_their_laws() {
    let name = "simulation::calls::calls_keep_their_laws";
    check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(30), |seed| Run::new(seed).judge());
}

/// The laws say nothing about outcomes that never occur.
#[test]
fn the_simulation_reaches_each_outcome() {
    let mut missing = BTreeSet::from([
        "Response",
        "NotSent Deadline",
        "NotSent Full",
        "NotSent TooLarge",
        "NotSent Unreachable",
        "NotSent Disconnected",
        "Rejected Overloaded",
        "Unknown Deadline",
        "Unknown Disconnected",
        "Unknown Failed",
    ]);
    let is_complete = (0..100).map(Run::new).any(|run| {
        _ = run.judge();
        missing.retain(|kind| !run.journal.lock().kinds.contains(*kind));
        missing.is_empty()
    });
    assert!(is_complete, "{missing:?}");
}
