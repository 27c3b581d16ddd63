//! The commands of the modules `waiting_list`, `batch` and `pipeline`. Items are words.

use std::collections::BTreeMap;

use quorate_core::Instant;
use quorate_transport::{BatchConfig, Batcher, Order, Pipeline, WaitingList};

use super::{Arguments, Interpreter, Result, setting, time_setting, unknown, word};

pub(super) struct List {
    list: WaitingList<String>,
    /// Ids stay here after their values have left, so that a script can answer late.
    ids: BTreeMap<String, u64>,
}

impl Default for List {
    fn default() -> Self {
        Self { list: WaitingList::new(usize::MAX), ids: BTreeMap::new() }
    }
}

impl Interpreter for List {
    fn execute(&mut self, now: Instant, verb: &str, args: &mut Arguments<'_>) -> Result {
        Ok(match verb {
            "at" => String::new(),
            "list" => {
                self.list = WaitingList::new(setting(args, "max")?.unwrap_or(usize::MAX));
                self.ids.clear();
                String::new()
            }
            "insert" => {
                let name = word(args)?.to_owned();
                let within = time_setting(args, "within")?.ok_or("`within` is missing")?;
                let Ok(id) = self.list.insert(now, within, name.clone()) else {
                    return Ok("full".into());
                };
                self.ids.insert(name, id);
                "ok".into()
            }
            "complete" => {
                let id = self.ids.get(word(args)?);
                id.and_then(|id| self.list.complete(*id)).unwrap_or_else(|| "late".into())
            }
            "expire" => joined(self.list.expire(now).map(|(_, name)| name), " ", "none"),
            "next" => joined(self.list.poll_timeout().map(|at| at.to_string()), "", "none"),
            _ => return unknown(verb),
        })
    }
}

pub(super) struct Batches(Batcher<String>);

impl Default for Batches {
    fn default() -> Self {
        Self(Batcher::new(BatchConfig::default()))
    }
}

impl Interpreter for Batches {
    fn execute(&mut self, now: Instant, verb: &str, args: &mut Arguments<'_>) -> Result {
        let batch = match verb {
            "batch" => {
                let mut config = BatchConfig::default();
                config.max_items = setting(args, "items")?.unwrap_or(config.max_items);
                config.max_bytes = setting(args, "bytes")?.unwrap_or(config.max_bytes);
                config.linger = time_setting(args, "linger")?.unwrap_or(config.linger);
                config.depth = setting(args, "depth")?.unwrap_or(config.depth);
                self.0 = Batcher::new(config);
                return Ok(String::new());
            }
            "push" => {
                let name = word(args)?.to_owned();
                self.0.push(now, name, setting(args, "bytes")?.unwrap_or(1))
            }
            "finished" => self.0.finished(now),
            "flush" => self.0.flush(),
            "at" => self.0.handle_timeout(now),
            _ => return unknown(verb),
        };
        Ok(batch.map_or_else(|| "held".into(), |batch| format!("batch {}", batch.join(" "))))
    }
}

pub(super) struct Window {
    pipeline: Pipeline<String>,
    ids: BTreeMap<String, u64>,
}

impl Default for Window {
    fn default() -> Self {
        Self { pipeline: Pipeline::new(usize::MAX, usize::MAX, Order::Any), ids: BTreeMap::new() }
    }
}

impl Interpreter for Window {
    fn execute(&mut self, _: Instant, verb: &str, args: &mut Arguments<'_>) -> Result {
        Ok(match verb {
            "at" => String::new(),
            "pipeline" => {
                let order = match args.take_key("order") {
                    Some("sent") => Order::Sent,
                    Some("any") | None => Order::Any,
                    Some(other) => return Err(format!("unknown order: {other}").into()),
                };
                let window = setting(args, "window")?.unwrap_or(usize::MAX);
                let bytes = setting(args, "bytes")?.unwrap_or(usize::MAX);
                self.pipeline = Pipeline::new(window, bytes, order);
                self.ids.clear();
                String::new()
            }
            "start" => {
                let name = word(args)?.to_owned();
                let bytes = setting(args, "bytes")?.unwrap_or(1);
                let Ok(id) = self.pipeline.start(name.clone(), bytes) else {
                    return Ok("full".into());
                };
                self.ids.insert(name, id);
                "sent".into()
            }
            "done" | "lose" => {
                let id = *self.ids.get(word(args)?).ok_or("this item has not started")?;
                let (settled, separator) = match verb {
                    "done" => (self.pipeline.finish(id), " "),
                    _ => (self.pipeline.lose(id), "\n"),
                };
                let text =
                    |it: std::result::Result<_, _>| it.unwrap_or_else(|it| format!("unknown {it}"));
                joined(settled.into_iter().map(text), separator, "held")
            }
            _ => return unknown(verb),
        })
    }
}

fn joined(words: impl IntoIterator<Item = String>, separator: &str, if_empty: &str) -> String {
    let words: Vec<String> = words.into_iter().collect();
    if words.is_empty() { if_empty.to_owned() } else { words.join(separator) }
}
