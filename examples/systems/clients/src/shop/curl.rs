//! Sends requests with `curl`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::process;
use crate::report::ensure;

/// Runs `curl` in the directory of a group.
pub(super) struct Curl {
    directory: PathBuf,
}

#[derive(Debug, PartialEq)]
pub(super) struct Response {
    pub(super) status: u16,
    /// Names are in lower case.
    headers: BTreeMap<String, String>,
    pub(super) body: String,
}

impl Curl {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
    }

    pub(super) fn send(&self, url: &str, options: &[&str]) -> Result<Response, String> {
        self.send_all(url, options)?.pop().ok_or_else(|| format!("{url} has no response"))
    }

    /// Sends a request for each URL of a pattern such as `/products/[0-9]`, one after the other.
    pub(super) fn send_all(&self, urls: &str, options: &[&str]) -> Result<Vec<Response>, String> {
        let mut command = process::isolated("curl", &self.directory);
        command.args(["--silent", "--show-error", "--include", "--write-out", SEPARATOR]);
        let output = process::run("curl", command.args(options).arg(urls))?;
        let parse = |text| Response::parse(text).ok_or_else(|| format!("{urls}: {text:?}"));
        output.split_terminator(SEPARATOR).map(parse).collect()
    }

    /// Posts an order to the balancer at `shop`.
    pub(super) fn order(&self, shop: &str, key: &str, order: &Value) -> Result<Response, String> {
        let key = format!("idempotency-key: {key}");
        let options = ["--header", &key, "--header", JSON_TYPE, "--data", &order.to_string()];
        self.send(&format!("{shop}/orders"), &options)
    }
}

impl Response {
    fn parse(text: &str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let mut lines = head.lines();
        let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
        let mut headers = BTreeMap::new();
        for line in lines {
            let (name, value) = line.split_once(':')?;
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
        Some(Self { status, headers, body: body.to_owned() })
    }

    pub(super) fn header(&self, name: &str) -> Result<&str, String> {
        let value = self.headers.get(name).map(String::as_str);
        value.ok_or_else(|| format!("expected the header {name} in {self:?}"))
    }

    pub(super) fn ensure_status(&self, status: u16) -> Result<(), String> {
        ensure(self.status == status, &format!("expected status {status}, found {self:?}"))
    }

    /// Returns the body of a response that must have `status`.
    pub(super) fn json(&self, status: u16) -> Result<Value, String> {
        self.ensure_status(status)?;
        serde_json::from_str(&self.body).map_err(|error| format!("{}: {error}", self.body))
    }
}

pub(super) const JSON_TYPE: &str = "content-type: application/json";

/// Follows each response. ASCII's record separator occurs neither in JSON nor in metrics.
const SEPARATOR: &str = "\x1e";
