//! The probes and metrics of `--http`.

use std::fmt::Display;
use std::sync::Arc;

use quorate_replication::leaderless::{Condition, Stats, Status};
use quorate_systems::Probes;

use crate::error::Error;
use crate::node::Node;

#[derive(Clone)]
pub(crate) struct Probed(pub(crate) Arc<Node>);

/// The requests of clients.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    requests: u64,
    unavailable: u64,
    timeouts: u64,
    overloaded: u64,
}

/// A text in the format of `OpenMetrics`.
#[derive(Default)]
struct Exposition {
    text: String,
    stores: Vec<Measured>,
}

struct Measured {
    name: String,
    status: Status,
    stats: Stats,
}

impl Counters {
    pub(crate) const fn count(&mut self, error: Option<&Error>) {
        self.requests += 1;
        match error {
            Some(Error::Unavailable(_)) => self.unavailable += 1,
            Some(Error::ReadTimeout(_) | Error::WriteTimeout { .. }) => self.timeouts += 1,
            Some(Error::Overloaded(_)) => self.overloaded += 1,
            _ => {}
        }
    }
}

impl Probes for Probed {
    /// The process ends if one of its tasks does.
    async fn liveness(&self) -> Result<(), String> {
        Ok(())
    }

    async fn readiness(&self) -> Result<String, String> {
        let Self(node) = self;
        node.check_readiness().await?;
        let down = node.ring.nodes().find(|id| !node.is_up(*id));
        Ok(down.map_or_else(|| "ok".to_owned(), |id| format!("ok, but {id} is down")))
    }

    async fn metrics(&self) -> Result<String, String> {
        let Self(node) = self;
        let mut out = Exposition::default();
        for replica in node.replicas.values() {
            let (status, stats) = replica.measure().await.map_err(|_| "a store is overloaded")?;
            out.stores.push(Measured { name: replica.name.clone(), status, stats });
        }
        let counters = *node.counters.lock();
        let is_full = node.has_full_disk(node.id);
        out.single("nodes_up", "Nodes that are up, with this one", node.live_peers().len() + 1);
        out.single("disk_full", "Whether a log has no room", u8::from(is_full));
        out.single("buffered_bytes", "Requests and responses in memory", node.buffers.bytes());
        out.single("requests_total", "Requests of clients", counters.requests);
        out.single("unavailable_total", "Requests with too few replicas", counters.unavailable);
        out.single("timeouts_total", "Requests that have timed out", counters.timeouts);
        out.single("overloaded_total", "Requests that found no room", counters.overloaded);
        out.per_store("refilling", "Whether the store still copies from its peers", |it| {
            u8::from(it.status.condition != Condition::Complete)
        });
        out.per_store("partitions", "Keys with a value", |it| it.status.keys);
        out.per_store("deleted_partitions", "Keys that await removal", |it| it.status.tombstones);
        out.per_store("store_bytes", "Estimated memory", |it| it.status.bytes);
        out.per_store("hints", "Writes that peers have yet to confirm", |it| it.status.hints);
        out.per_store("hints_sent_total", "Hinted handoffs", |it| it.stats.hints_sent);
        out.per_store("read_repairs_total", "Answers that differed", |it| it.stats.read_repairs);
        out.per_store("exchanged_total", "Keys from anti-entropy", |it| it.stats.exchanged_keys);
        Ok(out.text + "# EOF\n")
    }
}

impl Exposition {
    fn single(&mut self, name: &str, help: &str, value: impl Display) {
        self.heading(name, help);
        self.text += &format!("cassandra_{name} {value}\n");
    }

    fn per_store<T: Display>(&mut self, name: &str, help: &str, read: fn(&Measured) -> T) {
        self.heading(name, help);
        for store in &self.stores {
            self.text += &format!("cassandra_{name}{{store=\"{}\"}} {}\n", store.name, read(store));
        }
    }

    fn heading(&mut self, name: &str, help: &str) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let name = name.trim_end_matches("_total");
        self.text += &format!("# HELP cassandra_{name} {help}.\n# TYPE cassandra_{name} {kind}\n");
    }
}
