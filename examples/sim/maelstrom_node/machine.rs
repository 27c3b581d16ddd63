//! The replicated state of `lin-kv`, `kafka` and transactions: registers, logs and lists.

use std::collections::BTreeMap;

use quorate_sim::maelstrom::Body;
use serde_json::{Map, Value, json};

/// The state after a log of requests. Keys are JSON texts.
#[derive(Default)]
pub(super) struct Machine {
    registers: BTreeMap<String, Value>,
    logs: BTreeMap<String, Vec<Value>>,
    commits: BTreeMap<String, Value>,
    lists: BTreeMap<String, Vec<Value>>,
}

/// Checks a request before it is proposed, because all nodes must be able to apply it. The error is
/// the name of an invalid field.
pub(super) fn check(body: &Body) -> Result<(), &'static str> {
    let field = |name: &'static str| body.field(name).ok_or(name);
    let object = |name| field(name)?.is_object().then_some(()).ok_or(name);
    match &*body.kind {
        "read" => field("key").map(drop),
        "write" => field("key").and(field("value")).map(drop),
        "cas" => field("key").and(field("from")).and(field("to")).map(drop),
        "send" => field("key").and(field("msg")).map(drop),
        "poll" | "commit_offsets" => object("offsets"),
        "list_committed_offsets" => field("keys")?.is_array().then_some(()).ok_or("keys"),
        "txn" => {
            let operations = field("txn")?.as_array().ok_or("txn")?;
            operations.iter().all(is_operation).then_some(()).ok_or("txn")
        }
        _ => Err("type"),
    }
}

/// Returns whether `operation` is valid in a transaction: `[name, key, value]`.
fn is_operation(operation: &Value) -> bool {
    let parts = operation.as_array().map(Vec::as_slice).unwrap_or_default();
    let name = parts.first().and_then(Value::as_str);
    parts.len() == 3 && matches!(name, Some("r" | "w" | "append"))
}

impl Machine {
    /// Applies a request. Returns the answer, or the name of an invalid field.
    pub(super) fn apply(&mut self, body: &Body) -> Result<Body, &'static str> {
        let field = |name: &'static str| body.field(name).ok_or(name);
        let answer = Body::new(&format!("{}_ok", body.kind));
        Ok(match &*body.kind {
            "read" => match self.registers.get(&field("key")?.to_string()) {
                Some(value) => answer.with("value", value.clone()),
                None => Body::error(KEY_DOES_NOT_EXIST, "there is no such key"),
            },
            "write" => {
                self.registers.insert(field("key")?.to_string(), field("value")?.clone());
                answer
            }
            "cas" => match self.registers.get_mut(&field("key")?.to_string()) {
                None => Body::error(KEY_DOES_NOT_EXIST, "there is no such key"),
                Some(value) if value == field("from")? => {
                    *value = field("to")?.clone();
                    answer
                }
                Some(_) => Body::error(PRECONDITION_FAILED, "the key has another value"),
            },
            "send" => {
                let log = self.logs.entry(key(field("key")?)).or_default();
                log.push(field("msg")?.clone());
                answer.with("offset", log.len() - 1)
            }
            "poll" => {
                let offsets = field("offsets")?.as_object().ok_or("offsets")?;
                answer.with("msgs", self.poll(offsets))
            }
            "commit_offsets" => {
                let offsets = field("offsets")?.as_object().ok_or("offsets")?;
                self.commits.extend(offsets.clone());
                answer
            }
            "list_committed_offsets" => {
                let keys = field("keys")?.as_array().ok_or("keys")?.iter().map(key);
                let known = keys.filter_map(|key| Some((key.clone(), self.commits.get(&key)?)));
                let known = known.map(|(key, offset)| (key, offset.clone()));
                answer.with("offsets", known.collect::<Map<_, _>>())
            }
            "txn" => {
                let mut operations = field("txn")?.clone();
                for operation in operations.as_array_mut().ok_or("txn")? {
                    self.operate(operation).ok_or("txn")?;
                }
                answer.with("txn", operations)
            }
            _ => return Err("type"),
        })
    }

    /// Returns the messages of each log from an offset on, up to `POLLED_MAX` per log.
    fn poll(&self, offsets: &Map<String, Value>) -> Map<String, Value> {
        let from = |key: &str, offset: &Value| -> Value {
            let offset = offset.as_u64().and_then(|it| usize::try_from(it).ok()).unwrap_or(0);
            let log = self.logs.get(key).into_iter().flatten().enumerate();
            log.skip(offset).take(POLLED_MAX).map(|(at, message)| json!([at, message])).collect()
        };
        offsets.iter().map(|(key, offset)| (key.clone(), from(key, offset))).collect()
    }

    /// Performs one operation of a transaction, or returns `None` if it is invalid. A register is
    /// stored as a list with one element, `{"only": value}`.
    fn operate(&mut self, operation: &mut Value) -> Option<()> {
        let [name, key, value] = operation.as_array_mut()?.as_mut_slice() else { return None };
        let list = self.lists.entry(key.to_string()).or_default();
        match name.as_str()? {
            "append" => list.push(value.clone()),
            "w" => *list = vec![json!({ "only": value })],
            _ => {
                *value = match list.last().and_then(|value| value.get("only")) {
                    Some(value) => value.clone(),
                    None if list.is_empty() => Value::Null,
                    None => json!(list),
                };
            }
        }
        Some(())
    }
}

fn key(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

const KEY_DOES_NOT_EXIST: u64 = 20;
const PRECONDITION_FAILED: u64 = 22;
/// The maximum number of messages per log in an answer.
const POLLED_MAX: usize = 100;
