//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, value_parser};
use hyper::Uri;

use crate::clients::RATE_MAX;
use crate::proxy::Balancing;

/// Starts a small shop of 31 processes, with a page on which to watch and break them.
#[derive(Debug, Parser)]
#[command(name = "shop", version, args_conflicts_with_subcommands = true)]
pub struct Arguments {
    /// The address of the shop's load balancer, on loopback. Port 0 takes a free port.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8400")]
    #[arg(value_parser = parse_loopback)]
    pub(crate) listen: SocketAddr,
    /// The address of the live page, on loopback.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8401")]
    #[arg(value_parser = parse_loopback)]
    pub(crate) page: SocketAddr,
    /// The directory for lasting data and the logs. Default: a temporary one.
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// The requests that the simulated customers send in a second.
    #[arg(long, value_name = "N", default_value_t = 200)]
    #[arg(value_parser = value_parser!(u32).range(..=i64::from(RATE_MAX)))]
    pub(crate) rate: u32,
    #[arg(long, value_name = "URL", value_parser = parse_collector, help = ZIPKIN_HELP)]
    pub(crate) zipkin: Option<String>,
    /// Does not open the page in a browser.
    #[arg(long)]
    pub(crate) no_browser: bool,
    /// Runs a plan of faults, and checks that no money, order or write is lost.
    #[arg(long, conflicts_with_all = ["listen", "page", "data"])]
    pub(crate) demo: bool,
    #[command(subcommand)]
    pub(crate) part: Option<Part>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Part {
    /// Runs only the proxy, on one thread, in front of HTTP servers of your own.
    Proxy(ProxyArguments),
    /// Runs the process that the first line of the standard input describes.
    #[command(hide = true)]
    Child,
}

#[derive(Args, Debug)]
pub(crate) struct ProxyArguments {
    /// The address for clients, on loopback.
    #[arg(long, value_name = "IP:PORT", value_parser = parse_loopback)]
    pub(crate) listen: SocketAddr,
    /// The servers. Each one must answer `GET /readyz` with 200.
    #[arg(long, value_name = "IP:PORT,..", value_delimiter = ',', required = true)]
    #[arg(value_parser = parse_address)]
    pub(crate) to: Vec<SocketAddr>,
    /// The rule that chooses a server.
    #[arg(long, value_enum, default_value = "peak-ewma")]
    pub(crate) balancer: Balancing,
    /// The time for all attempts of a request. A repeatable attempt gets half of the rest.
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    #[arg(value_parser = value_parser!(u32).range(10..))]
    pub(crate) timeout_ms: u32,
    /// The address for /metrics, /livez, /readyz and /status, on loopback.
    #[arg(long, value_name = "IP:PORT", value_parser = parse_loopback)]
    pub(crate) http: Option<SocketAddr>,
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = match text.trim().strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => text.trim().to_owned(),
    };
    text.parse().map_err(|_| "an address looks like 127.0.0.1:8400")
}

fn parse_loopback(text: &str) -> Result<SocketAddr, &'static str> {
    let address = parse_address(text)?;
    if !address.ip().is_loopback() {
        return Err("the port has no authentication: use 127.0.0.1, and a tunnel of ssh from afar");
    }
    Ok(address)
}

fn parse_collector(text: &str) -> Result<String, &'static str> {
    match text.parse::<Uri>() {
        Ok(url) if url.scheme_str() == Some("http") && url.path() != "/" => Ok(text.to_owned()),
        _ => Err("a collector looks like http://127.0.0.1:9411/api/v2/spans"),
    }
}

const ZIPKIN_HELP: &str =
    "The collector for traces in Zipkin's format, such as http://127.0.0.1:9411/api/v2/spans";
