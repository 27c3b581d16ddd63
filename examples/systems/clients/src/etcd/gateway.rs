//! Sends the same random JSON requests to both servers, and compares the answers.

mod generator;

use std::collections::{BTreeMap, BTreeSet};

use quorate_harness::wait;
use serde_json::{Value, json};

use self::generator::{Generator, Request};
use super::cluster::{Cluster, FOUNDERS, Server, Setup};
use super::{CONTROL_VERSION, REPORTED_VERSION};
use crate::files;
use crate::http::{self, Response};
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_equal};

/// Reports one case for each path. `differences.txt` gets all requests with different answers.
pub(super) fn compare(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let control = Cluster::found(Setup { server: Server::Etcd, ..setup }, "store")?;
    let mut comparison = Comparison {
        control_member: control.leader()?,
        control,
        ours: Cluster::found(setup, "store")?,
        generator: Generator::new(SEED),
        tallies: BTreeMap::new(),
        nested_answers: 0,
    };
    let result = comparison.run();
    let mut log = String::new();
    for (path, Tally { accepted, refused, differences }) in &comparison.tallies {
        let result = match differences.iter().min_by_key(|text| text.len()) {
            Some(text) => Err(format!("{} answers differ, such as\n{text}", differences.len())),
            None => ensure(*accepted > 0, "etcd has refused all requests"),
        };
        report.case(&format!("{path}, {accepted} valid and {refused} invalid requests"), result);
        log += &differences.concat();
    }
    files::write(&setup.directory.join("differences.txt"), &log)?;
    result?;
    for line in ["GET /version", "GET /health"] {
        let get = |cluster: &Cluster<'_>| http::request(cluster.client_port(1), line, "", 1);
        // etcd agrees on its cluster version some seconds after the start.
        let compare = || {
            let expected = describe(&get(&comparison.control)?);
            let expected = expected.replace(CONTROL_VERSION, REPORTED_VERSION);
            ensure_equal(describe(&get(&comparison.ours)?), expected)
        };
        report.case(line, wait::until(COMMAND_SECONDS, compare));
    }
    let result = ensure(comparison.nested_answers >= NESTED_ANSWERS_MIN, "too few have run");
    report.case(&format!("{} answers have nested transactions", comparison.nested_answers), result);
    Ok(())
}

struct Comparison<'a> {
    control: Cluster<'a>,
    /// All requests go to the leader of etcd. Its other members skip the reads of a transaction,
    /// and so apply one that a read of a missing revision has failed at the called member.
    control_member: u64,
    ours: Cluster<'a>,
    generator: Generator,
    tallies: BTreeMap<&'static str, Tally>,
    nested_answers: usize,
}

#[derive(Default)]
struct Tally {
    accepted: usize,
    refused: usize,
    differences: Vec<String>,
}

impl Comparison<'_> {
    fn run(&mut self) -> Result<(), String> {
        let everything = Request::new("kv/range", json!({ "key": "AA==", "range_end": "AA==" }));
        for member in FOUNDERS.into_iter().cycle().take(ROUNDS) {
            // This read also brings the member up to date for serializable reads.
            let found = post(&self.ours, member, &everything)?;
            let expected = post(&self.control, self.control_member, &everything)?;
            ensure_equal(describe(&found), describe(&expected))
                .map_err(|why| format!("the stores have diverged\n{why}"))?;
            for _ in 0..DRAWS_PER_ROUND {
                for request in self.generator.draw() {
                    self.send(member, request)?;
                }
            }
        }
        Ok(())
    }

    fn send(&mut self, member: u64, mut request: Request) -> Result<(), String> {
        if self.has_ties(&request)? {
            request.body["sort_target"] = json!("KEY");
        }
        let expected = post(&self.control, self.control_member, &request)?;
        let found = post(&self.ours, member, &request)?;
        let tally = self.tallies.entry(request.path).or_default();
        if expected.status == 200 {
            tally.accepted += 1;
            if describe(&expected).contains("response_txn") {
                self.nested_answers += 1;
            }
            self.generator.observe(&request, &expected.messages[0]);
        } else {
            tally.refused += 1;
        }
        if found != expected && !names_other_error(&request, &expected, &found) {
            let Request { path, body } = request;
            let expected = describe(&expected);
            let found = describe(&found);
            tally
                .differences
                .push(format!("{path} {body}\nexpected {expected}\nfound    {found}\n"));
        }
        Ok(())
    }

    /// Returns whether the request sorts equal values, whose order etcd does not specify.
    fn has_ties(&self, request: &Request) -> Result<bool, String> {
        let field = match request.body["sort_target"].as_str() {
            Some("VERSION") => "version",
            Some("CREATE") => "create_revision",
            Some("MOD") => "mod_revision",
            _ => return Ok(false),
        };
        let mut unlimited = Request::new(request.path, request.body.clone());
        unlimited.body["limit"] = json!(0);
        let response = post(&self.control, self.control_member, &unlimited)?;
        let entries = http::elements(&response.messages[0]["kvs"]);
        let values: BTreeSet<_> = entries.iter().map(|entry| entry[field].as_str()).collect();
        Ok(values.len() < entries.len())
    }
}

/// If a put keeps the value of a missing key, and names a missing lease, etcd reports the key, and
/// mini-etcd the lease.
fn names_other_error(request: &Request, expected: &Response, found: &Response) -> bool {
    request.body.to_string().contains(r#""ignore_value":true"#)
        && describe(expected).contains("etcdserver: key not found")
        && describe(found).contains("etcdserver: requested lease not found")
}

/// Returns the normalized answer of one member.
fn post(cluster: &Cluster<'_>, member: u64, request: &Request) -> Result<Response, String> {
    // A watch confirms its creation, and then sends its past events or its cancellation.
    let count = if request.path == "watch" { 2 } else { 1 };
    let line = format!("POST /v3/{}", request.path);
    let port = cluster.client_port(member);
    let mut response = http::request(port, &line, &request.body.to_string(), count)?;
    for message in &mut response.messages {
        normalize(message);
    }
    Ok(response)
}

/// Masks ids, terms and the time left of a lease, and sorts lists without a specified order.
fn normalize(message: &mut Value) {
    let Some(fields) = message.as_object_mut() else { return };
    // mini-etcd also has the field of etcd 3.4, which repeats the message.
    if fields.get("error") == fields.get("message") {
        fields.remove("error");
    }

    let has_time_left = fields.contains_key("grantedTTL");
    for (name, value) in fields {
        match (name.as_str(), value) {
            ("cluster_id" | "member_id" | "raft_term", Value::String(text)) => *text = "*".into(),
            ("TTL", Value::String(text)) if has_time_left => *text = "*".into(),
            ("keys" | "leases", Value::Array(items)) => items.sort_by_key(Value::to_string),
            (_, value) => normalize(value),
        }
    }
}

fn describe(response: &Response) -> String {
    format!("{} {}", response.status, json!(response.messages))
}

const SEED: u64 = 1;

/// Our members take turns in rounds, and the whole stores are compared before each round.
const ROUNDS: usize = 100;
const DRAWS_PER_ROUND: usize = 50;

/// Most nested transactions are refused for a duplicate key or a missing lease.
const NESTED_ANSWERS_MIN: usize = 50;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_varying_fields_are_normalized() {
        for (mut message, expected) in [
            (
                json!({ "result": { "header": { "member_id": "7", "revision": "7" } } }),
                json!({ "result": { "header": { "member_id": "*", "revision": "7" } } }),
            ),
            (
                json!({ "TTL": "8", "grantedTTL": "9", "keys": ["b", "a"] }),
                json!({ "TTL": "*", "grantedTTL": "9", "keys": ["a", "b"] }),
            ),
            (json!({ "TTL": "-1", "kvs": [2, 1] }), json!({ "TTL": "-1", "kvs": [2, 1] })),
            (json!({ "raft_term": 2 }), json!({ "raft_term": 2 })),
        ] {
            normalize(&mut message);
            assert_eq!(message, expected);
        }
    }
}
