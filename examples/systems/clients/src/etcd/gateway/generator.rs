//! Draws requests for the JSON gateway. Few keys and leases are used, so that requests interact.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_check::quorate_core::SplitMix64;
use serde_json::{Value, json};

/// A seeded source of requests, some of which are invalid.
pub(super) struct Generator {
    random: SplitMix64,
    revision: i64,
    compacted: i64,
}

pub(super) struct Request {
    /// The path below `/v3/`.
    pub(super) path: &'static str,
    pub(super) body: Value,
}

/// The place of a transaction in its request.
#[derive(Clone, Copy)]
struct Nesting {
    depth: usize,
    may_delete: bool,
}

impl Nesting {
    const OUTERMOST: Self = Self { depth: 0, may_delete: true };
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: SplitMix64::new(seed), revision: 1, compacted: 0 }
    }

    /// Returns the next request, after any requests that prepare it.
    pub(super) fn draw(&mut self) -> Vec<Request> {
        let lease = self.pick(&LEASES);
        let (path, body) = match self.below(100) {
            0..30 => ("kv/range", self.range(&["KEY", "VALUE", "VERSION", "CREATE", "MOD"])),
            30..55 => ("kv/put", self.put()),
            55..60 => ("kv/deleterange", self.delete()),
            60..82 => ("kv/txn", self.txn(Nesting::OUTERMOST)),
            82..84 => ("kv/compaction", json!({ "revision": self.revision(), "physical": true })),
            // No lease expires during the run.
            84..89 => ("lease/grant", json!({ "ID": lease, "TTL": 3600 + self.below(100) })),
            89..91 => ("lease/revoke", json!({ "ID": lease })),
            91..94 => ("lease/timetolive", json!({ "ID": lease, "keys": self.chance(70) })),
            94..96 => ("lease/keepalive", json!({ "ID": lease })),
            96 => ("lease/leases", json!({})),
            _ => return self.watch(),
        };
        vec![Request::new(path, body)]
    }

    /// Follows the revisions of the store, from the answer to an accepted request.
    pub(super) fn observe(&mut self, request: &Request, answer: &Value) {
        if let Some(Ok(revision)) = answer["header"]["revision"].as_str().map(str::parse) {
            self.revision = revision;
        }
        if request.path == "kv/compaction" {
            self.compacted = request.body["revision"].as_i64().unwrap_or_default();
        }
    }

    fn range(&mut self, sort_targets: &[&str]) -> Value {
        let mut body = self.keys(75);
        for (field, percent, value) in [
            ("limit", 35, json!(self.below(6) - 1)),
            ("revision", 25, json!(self.revision().to_string())),
            ("sort_order", 40, json!(self.pick(&["NONE", "ASCEND", "DESCEND"]))),
            ("sort_target", 40, json!(self.pick(sort_targets))),
            ("serializable", 15, json!(true)),
            ("keys_only", 15, json!(true)),
            ("count_only", 10, json!(true)),
            ("min_mod_revision", 8, json!(self.revision())),
            ("max_mod_revision", 8, json!(self.revision())),
            ("min_create_revision", 8, json!(self.revision())),
            ("max_create_revision", 8, json!(self.revision())),
        ] {
            if self.chance(percent) {
                body[field] = value;
            }
        }
        body
    }

    fn put(&mut self) -> Value {
        let mut body = self.keys(0);
        let keeps_value = self.chance(8);
        for (field, percent, value) in [
            ("value", if keeps_value { 10 } else { 100 }, self.value()),
            ("ignore_value", 100, json!(keeps_value)),
            ("lease", 20, json!(self.pick(&LEASES))),
            ("ignore_lease", 8, json!(true)),
            ("prev_kv", 40, json!(true)),
        ] {
            if self.chance(percent) {
                body[field] = value;
            }
        }
        body
    }

    fn delete(&mut self) -> Value {
        let mut body = self.keys(25);
        body["prev_kv"] = json!(self.chance(50));
        body
    }

    fn txn(&mut self, nesting: Nesting) -> Value {
        let compare: Vec<_> = (0..self.below(3)).map(|_| self.comparison()).collect();
        let success = self.branch(nesting);
        json!({ "compare": compare, "success": success, "failure": self.branch(nesting) })
    }

    fn comparison(&mut self) -> Value {
        let revision = if self.chance(30) { 0 } else { self.revision() };
        let (target, field, value) = match self.below(5) {
            0 => ("VERSION", "version", json!(self.below(4))),
            1 => ("CREATE", "create_revision", json!(revision)),
            2 => ("MOD", "mod_revision", json!(revision)),
            3 => ("LEASE", "lease", json!(self.pick(&["0", LEASES[0], LEASES[2]]))),
            _ => ("VALUE", "value", self.value()),
        };
        let result = self.pick(&["EQUAL", "NOT_EQUAL", "GREATER", "LESS"]);
        let mut body = self.keys(30);
        body["target"] = json!(target);
        body["result"] = json!(result);
        body[field] = value;
        body
    }

    fn branch(&mut self, nesting: Nesting) -> Vec<Value> {
        let mut inner = Nesting { depth: nesting.depth + 1, ..nesting };
        let mut operations = Vec::new();
        for _ in 0..self.below(4) {
            operations.push(match self.below(6) {
                0 | 1 => json!({ "request_put": self.put() }),
                2 if nesting.may_delete => json!({ "request_delete_range": self.delete() }),
                3 if inner.depth <= DEPTH_MAX => {
                    let txn = self.txn(inner);
                    // etcd does not compare deletes with the puts of an earlier nested transaction.
                    inner.may_delete = false;
                    json!({ "request_txn": txn })
                }
                // Keys and values are unique, so these sorts have no ties.
                _ => json!({ "request_range": self.range(&["KEY", "VALUE"]) }),
            });
        }

        // etcd's check for duplicate keys overlooks deletes of open ranges. All its members then
        // panic if a put keeps the value of a deleted key.
        if nesting.depth > 0 || json!(operations).to_string().contains("request_put") {
            operations.retain(|it| it["request_delete_range"]["range_end"] != base64(b"\0"));
        }
        operations
    }

    /// Returns a watch of the past. A put and a delete precede it, so each filter leaves an event.
    fn watch(&mut self) -> Vec<Request> {
        let key = base64(self.pick(&KEYS));
        let range_end = base64(self.pick::<&[u8]>(&[b"", b"\0", b"\xff\xff\xff"]));
        let start_revision = self.revision().min(self.revision);
        // Only mini-etcd keeps the previous values for the oldest revision.
        let wants_previous = self.chance(50) && start_revision != self.compacted;
        let watch = json!({
            "key": key,
            "range_end": range_end,
            "start_revision": start_revision,
            "prev_kv": wants_previous,
            "filters": self.pick::<&[&str]>(&[&[], &[], &["NOPUT"], &["NODELETE"]]),
            "watch_id": self.below(3),
        });
        vec![
            Request::new("kv/put", json!({ "key": key, "value": self.value() })),
            Request::new("kv/deleterange", json!({ "key": key })),
            Request::new("watch", json!({ "create_request": watch })),
        ]
    }

    /// Returns one key, or a range, which may be open or reversed.
    fn keys(&mut self, range_percent: i64) -> Value {
        let mut body = json!({ "key": self.key() });
        if self.chance(range_percent) {
            body["range_end"] = json!(if self.chance(40) { base64(b"\0") } else { self.key() });
        }
        body
    }

    fn key(&mut self) -> String {
        if self.chance(1) { String::new() } else { base64(self.pick(&KEYS)) }
    }

    fn value(&mut self) -> Value {
        json!(base64(&self.below(i64::MAX).to_le_bytes()))
    }

    /// Returns a revision of the history, or one just before or after it.
    fn revision(&mut self) -> i64 {
        let first = (self.compacted - 2).max(1);
        first + self.below(self.revision + 3 - first)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let count = i64::try_from(choices.len()).expect("there are few choices");
        choices[usize::try_from(self.below(count)).expect("the number is below the count")]
    }

    fn chance(&mut self, percent: i64) -> bool {
        self.below(100) < percent
    }

    /// Returns a number from 0 to before `end`.
    fn below(&mut self, end: i64) -> i64 {
        self.random.next_u64().cast_signed().rem_euclid(end)
    }
}

impl Request {
    pub(super) fn new(path: &'static str, body: Value) -> Self {
        Self { path, body }
    }
}

fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Keys with shared prefixes, and with the least and the greatest byte.
const KEYS: [&[u8]; 12] =
    [b"\0", b"a", b"a\0", b"a/1", b"a/2", b"a\xff", b"b", b"b/1", b"c", b"d", b"\xff", b"\xff\xff"];

const DEPTH_MAX: usize = 3;

/// Lease ids are signed on the wire.
const LEASES: [&str; 4] = ["1", "77", "-5", "9223372036854775807"];
