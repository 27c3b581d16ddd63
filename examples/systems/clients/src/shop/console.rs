//! Starts a shop, and controls it through the API of its live page.

use std::path::PathBuf;

use quorate_harness::wait;
use serde_json::{Value, json};

use super::Setup;
use super::curl::Curl;
use crate::http;
use crate::process::{self, Process};
use crate::report::{ensure, ensure_equal};

/// A running shop. Dropping it sends SIGTERM, so that the console also ends its children.
pub(super) struct Console {
    /// The URL of the balancer.
    pub(super) shop: String,
    /// The URL of the live page.
    pub(super) page: String,
    /// The directory with a log for each process.
    pub(super) logs: PathBuf,
    pub(super) curl: Curl,
    page_port: u16,
    _process: Terminated,
}

/// A process that has metrics.
pub(super) struct Target {
    pub(super) process: String,
    pub(super) metrics_url: String,
}

impl Console {
    /// Starts a shop on free ports, and waits until it is ready.
    pub(super) fn start(setup: Setup<'_>, arguments: &[&str]) -> Result<Self, String> {
        let mut command = process::isolated(setup.program, setup.directory);
        command.args(["--listen", "127.0.0.1:0", "--page", "127.0.0.1:0", "--no-browser"]);
        command.arg("--data").arg(setup.directory.join("data")).args(arguments);
        let mut guard = Terminated(None);
        let process = guard.0.insert(Process::start("shop", &mut command)?);
        let logs = wait::until(PATIENCE_SECONDS, || {
            process.ensure_running()?;
            printed(process, "logs")
        })?;
        let page = printed(process, "page")?;
        let page_port = page.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        Ok(Self {
            shop: printed(process, "shop")?,
            page_port: page_port.ok_or_else(|| format!("{page} has no port"))?,
            page,
            logs: logs.into(),
            curl: Curl::new(setup.directory),
            _process: guard,
        })
    }

    pub(super) fn act(&self, action: &Value) -> Result<(), String> {
        let status = http::status(self.page_port, "POST /api/actions", &action.to_string())?;
        ensure_equal(status, 204).map_err(|why| format!("{action}: {why}"))
    }

    /// Starts a canary, or ends it if `percent` is 0.
    pub(super) fn set_canary(&self, canary: Canary) -> Result<(), String> {
        let Canary { percent, is_failing, is_sticky } = canary;
        self.act(&json!({
            "action": "canary",
            "percent": percent,
            "is_failing": is_failing,
            "is_sticky": is_sticky,
        }))
    }

    pub(super) fn state(&self) -> Result<Value, String> {
        self.get("/api/state")
    }

    /// Returns the entry of one process in the state.
    pub(super) fn process(&self, name: &str) -> Result<Value, String> {
        let state = self.state()?;
        let found = http::elements(&state["processes"]).iter().find(|it| it["name"] == name);
        found.cloned().ok_or_else(|| format!("the state has no process {name}"))
    }

    /// Returns the processes that the console offers to Prometheus.
    pub(super) fn targets(&self) -> Result<Vec<Target>, String> {
        let mut targets = Vec::new();
        for group in http::elements(&self.get("/api/targets")?) {
            let process = text(&group["labels"]["process"])?.to_owned();
            let metrics_url = format!("http://{}/metrics", text(&group["targets"][0])?);
            targets.push(Target { process, metrics_url });
        }
        ensure(!targets.is_empty(), "the console has no targets")?;
        Ok(targets)
    }

    fn get(&self, path: &str) -> Result<Value, String> {
        let mut response = http::request(self.page_port, &format!("GET {path}"), "", 1)?;
        ensure_equal(response.status, 200)?;
        Ok(response.messages.remove(0))
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Canary {
    pub(super) percent: u32,
    pub(super) is_failing: bool,
    pub(super) is_sticky: bool,
}

pub(super) fn text(value: &Value) -> Result<&str, String> {
    value.as_str().ok_or_else(|| format!("expected a string, found {value}"))
}

/// Ends a process by SIGTERM instead of SIGKILL.
struct Terminated(Option<Process>);

impl Drop for Terminated {
    fn drop(&mut self) {
        if let Some(process) = self.0.take() {
            // A process that does not end in time is killed.
            _ = process.interrupt();
        }
    }
}

/// Returns the rest of the line that begins with `name`.
fn printed(process: &Process, name: &str) -> Result<String, String> {
    let stdout = process.stdout()?;
    let mut lines = stdout.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    let rest = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    rest.map(str::to_owned).ok_or_else(|| format!("the shop has printed no line `{name}`"))
}

/// The time limit for a start, or for a change that takes a few seconds on an idle machine.
pub(super) const PATIENCE_SECONDS: u64 = 60;
