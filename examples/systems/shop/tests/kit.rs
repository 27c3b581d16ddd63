//! Runs the program, and calls it as its users do.

#![expect(clippy::disallowed_methods, reason = "these tests wait for real processes")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use quorate_harness::{Process, Signal};
use serde_json::{Value, json};

use crate::http::{Message, call, get};

/// Dropping it asks the process to stop, so that it removes its temporary data.
pub(crate) struct Program(Process);

pub(crate) struct Shop {
    pub(crate) program: Program,
    pub(crate) address: SocketAddr,
    pub(crate) page: SocketAddr,
    pub(crate) logs: PathBuf,
}

impl Program {
    /// Returns the second word of each of the first `lines`.
    pub(crate) fn start(arguments: &[&str], lines: usize) -> (Self, Vec<String>) {
        Self::spawn(&mut command(arguments), lines)
    }

    fn spawn(command: &mut Command, lines: usize) -> (Self, Vec<String>) {
        let program = Self(Process::spawn(command.stdout(Stdio::piped())).unwrap());
        let next_value = |_| {
            let line = program.0.read_line_within(Duration::MAX).expect("the program runs");
            line.split_once(' ').unwrap().1.to_owned()
        };
        let values = (0..lines).map(next_value).collect();
        (program, values)
    }

    pub(crate) fn end(&mut self, signal: Signal) -> ExitStatus {
        if self.0.try_wait().unwrap().is_none() {
            self.0.signal(signal).unwrap();
        }
        self.0.wait().unwrap()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.end(Signal::Terminate);
    }
}

impl Shop {
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::start_program(Path::new(PROGRAM), arguments)
    }

    /// Starts another version of the shop.
    pub(crate) fn start_program(path: &Path, arguments: &[&str]) -> Self {
        let (program, lines) =
            Program::spawn(Command::new(path).args(ANY_PORTS).args(arguments), 3);
        let logs = PathBuf::from(&lines[2]);
        Self { program, address: address_of(&lines[0]), page: address_of(&lines[1]), logs }
    }

    pub(crate) fn act(&self, action: &Value) {
        let body = action.to_string();
        let headers = ["content-type: application/json"];
        let response = answered(|| call(self.page, "POST /api/actions", &headers, &body));
        assert_eq!(response.status(), 204, "{response:?}");
    }

    pub(crate) fn fault(&self, action: &str, target: &str) {
        self.act(&json!({ "action": action, "target": target }));
    }

    pub(crate) fn state(&self) -> Value {
        get(self.page, "/api/state").json()
    }

    pub(crate) fn processes(&self) -> Vec<Value> {
        self.state()["processes"].as_array().unwrap().clone()
    }

    /// Waits for a process of `tier` with `role`, other than `former`.
    pub(crate) fn holder(&self, tier: &str, role: &str, former: &str) -> String {
        eventually(&format!("a {role} of {tier}"), || {
            let holds = |it: &Value| it["tier"] == tier && it["status"]["role"] == role;
            let holder = self.processes().into_iter().find(|it| holds(it) && it["name"] != former);
            Some(holder?["name"].as_str()?.to_owned())
        })
    }

    pub(crate) fn call(&self, request: &str, headers: &[&str], body: &str) -> Message {
        answered(|| call(self.address, request, headers, body))
    }

    pub(crate) fn product(&self, id: u32) -> Value {
        self.call(&format!("GET /products/{id}"), &[], "").json()
    }

    pub(crate) fn set_price(&self, id: u32, price: u64) -> Message {
        let body = json!({ "price": price }).to_string();
        self.call(&format!("PUT /products/{id}/price"), &[], &body)
    }

    pub(crate) fn order(&self, key: &str, form: &Value) -> Message {
        self.call("POST /orders", &[&format!("idempotency-key: {key}")], &form.to_string())
    }

    /// Reads `path` as the client that has got the response `write`.
    pub(crate) fn read_after(&self, write: &Message, path: &str) -> Value {
        let header = format!("read-after: {}", write.header("read-after").unwrap());
        self.call(&format!("GET {path}"), &[&header], "").json()
    }

    /// Waits until the saga of an order has ended, and returns the order.
    pub(crate) fn finished(&self, placed: &Message) -> Value {
        let path = format!("/orders/{}", placed.json()["number"]);
        let read = || Some(self.read_after(placed, &path)).filter(|it| it["state"] != "open");
        eventually("the end of the order", read)
    }

    pub(crate) fn audit(&self) -> Value {
        answered(|| get(self.page, "/api/audit")).json()
    }

    /// Stops the clients, and checks all promises once no order is open.
    pub(crate) fn assert_promises(&self) {
        self.act(&json!({ "action": "rate", "rate": 0 }));
        let audit = eventually("all sagas", || Some(self.audit()).filter(|it| it["open"] == 0));
        assert_eq!(audit["money"], audit["money_at_start"], "{audit}");
        assert_eq!(audit["goods"], audit["goods_delivered"], "{audit}");
        for violations in ["wrong_shipments", "duplicates", "old_token_writes"] {
            assert_eq!(audit[violations], 0, "{audit}");
        }
        let clients = &get(self.page, "/status").json()["facts"];
        assert_eq!([&clients["missed writes"], &clients["old prices"]], ["0", "0"]);
    }
}

pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(arguments);
    command
}

/// A shop has 32 processes, so the tests take turns.
pub(crate) fn turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock()
}

pub(crate) fn address_of(url: &str) -> SocketAddr {
    url.split('/').nth(2).unwrap().parse().unwrap()
}

pub(crate) fn eventually<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "waited in vain for {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// Repeats a request that a busy machine or a fault has made fail.
fn answered(request: impl Fn() -> Message) -> Message {
    eventually("an answer below 500", || Some(request()).filter(|it| it.status() < 500))
}

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_shop");
pub(crate) const ANY_PORTS: [&str; 4] = ["--listen", "127.0.0.1:0", "--page", "127.0.0.1:0"];
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
