//! Requests of `wrk` pass through `shop proxy` or HAProxy to the same backends.
//!
//! ```text
//!   processor 0        processor 1        processor 0
//!      wrk ------------> proxy ------------> three ports of the backend
//! ```

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::{env, fs, io, thread};

use super::server::{Server, request};
use super::{backend, wrk};
use crate::check::check;
use crate::node::cluster::{free_addresses, patiently};
use crate::report::{Results, Row};
use crate::rounds::{in_turns, medians};

/// Measures the time and the processor time for each request.
pub fn run(is_quick: bool) -> io::Result<Results> {
    if thread::available_parallelism()?.get() < 2 {
        return Err(io::Error::other("the comparison of proxies needs two processors"));
    }
    let size = if is_quick { QUICK } else { FULL };
    let version = haproxy_version()?;
    let program = super::program()?;
    let directory = tempfile::tempdir()?;
    let backends = free_addresses(BACKENDS);
    let _backend = start_backend(&backends)?;
    let ours = Proxy::ours(&program, &backends)?;
    let theirs = Proxy::theirs(directory.path(), &backends)?;

    let mut sides = [Some(ours), Some(theirs)];
    in_turns(&mut sides, 1, |proxy| proxy.measure(WARM_UP_SECONDS))?;
    let costs = in_turns(&mut sides, size.rounds, |proxy| proxy.measure(size.round_seconds))?;
    Ok(Results { rows: rows(&costs, version), ..Results::default() })
}

struct Proxy {
    name: &'static str,
    server: Server,
    address: String,
}

impl Proxy {
    fn ours(program: &Path, backends: &[String]) -> io::Result<Self> {
        let mut command = pinned(PROXY_PROCESSOR, program);
        command.args(["proxy", "--listen", "127.0.0.1:0", "--to", &backends.join(",")]);
        let mut server = Server::start(&mut command)?;
        let address = server.printed_address("proxy")?;
        ensure_serves(&address)?;
        Ok(Self { name: "shop proxy", server, address })
    }

    fn theirs(directory: &Path, backends: &[String]) -> io::Result<Self> {
        let address = free_addresses(1).remove(0);
        let mut configuration = format!("{CONFIGURATION}  bind {address}\n");
        for (index, backend) in backends.iter().enumerate() {
            configuration += &format!("  server backend-{index} {backend}\n");
        }
        let file = directory.join("haproxy.cfg");
        fs::write(&file, configuration)?;
        let server = Server::start(pinned(PROXY_PROCESSOR, HAPROXY).args(["-db", "-f"]).arg(file))?;
        ensure_serves(&address)?;
        Ok(Self { name: "HAProxy", server, address })
    }

    fn measure(&self, seconds: u32) -> io::Result<Cost> {
        let before = self.server.cpu()?;
        let summary = wrk::run(pinned(LOAD_PROCESSOR, "wrk"), &self.address, seconds);
        let summary = summary.map_err(|it| io::Error::other(format!("{}: {it}", self.name)))?;
        let cpu = self.server.cpu()? - before;
        Ok(Cost {
            time_us: 1e6 / summary.requests_per_second,
            cpu_us: cpu.as_secs_f64() * 1e6 / summary.requests,
        })
    }
}

/// The costs of one request.
struct Cost {
    time_us: f64,
    cpu_us: f64,
}

fn rows(costs: &[Vec<Cost>; 2], version: &'static str) -> Vec<Row> {
    let row = |name, [ours, peer_value]: [f64; 2], note| Row {
        family: "shop",
        row: name,
        peer: "HAProxy",
        version,
        unit: "us",
        ours,
        peer_value,
        spread: None,
        target: None,
        note,
    };
    let load = format!("proxy, {} connections", wrk::CONNECTIONS);
    let times = medians(costs, |cost| cost.time_us);
    let [our_rate, their_rate] = times.map(|time_us| 1e6 / time_us);
    let note = format!("{our_rate:.0} and {their_rate:.0} requests a second");
    let mut time = Row { target: Some(AIM), ..row(format!("**{load}**"), times, note) };
    time.note_floor(FLOOR);

    let [ours, theirs] = medians(costs, |cost| 100.0 * cost.cpu_us / cost.time_us);
    let note = format!("the proxies use {ours:.0} and {theirs:.0} % of their processor");
    vec![time, row(format!("{load}, CPU time"), medians(costs, |cost| cost.cpu_us), note)]
}

fn start_backend(addresses: &[String]) -> io::Result<Server> {
    let mut command = pinned(LOAD_PROCESSOR, env::current_exe()?);
    let server = Server::start(command.args(["child", "shop"]).args(addresses))?;
    for address in addresses {
        ensure_serves(address)?;
    }
    Ok(server)
}

/// Waits for the first response, and checks its body, at which `wrk` does not look.
fn ensure_serves(address: &str) -> io::Result<()> {
    check("the body", patiently(|| request(address, "GET /products/7", ""))?, backend::body())
}

fn pinned(processor: u32, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", &processor.to_string()]).arg(program);
    command
}

/// Reads `2.6.12` from `HAProxy version 2.6.12-1+deb12u4`.
fn haproxy_version() -> io::Result<&'static str> {
    let missing = || io::Error::other(format!("{HAPROXY} is missing: install the package haproxy"));
    let output = Command::new(HAPROXY).arg("-v").output().map_err(|_| missing())?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split([' ', '-']).nth(2).ok_or_else(missing)?;
    Ok(version.to_owned().leak())
}

struct Size {
    rounds: usize,
    round_seconds: u32,
}

const FULL: Size = Size { rounds: 7, round_seconds: 4 };
const QUICK: Size = Size { rounds: 1, round_seconds: 2 };
const WARM_UP_SECONDS: u32 = 1;

/// The smallest acceptable ratio, and the ratio in the column `target`.
const FLOOR: f64 = 0.4;
const AIM: f64 = 0.9;

/// As many as the shop has zones.
const BACKENDS: usize = 3;

const LOAD_PROCESSOR: u32 = 0;
const PROXY_PROCESSOR: u32 = 1;

/// The `PATH` of ordinary users lacks this directory.
const HAPROXY: &str = "/usr/sbin/haproxy";

/// Has active and passive health checks, retries and timeouts, like our proxy.
const CONFIGURATION: &str = "\
global
  nbthread 1
  maxconn 400
listen proxy
  mode http
  balance roundrobin
  http-reuse always
  timeout client 60s
  timeout connect 1s
  timeout server 1s
  retries 2
  option redispatch
  option httpchk GET /readyz
  default-server check inter 1s observe layer7
";
