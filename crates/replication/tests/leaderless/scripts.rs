//! Runs the scripts in `tests/scripts/leaderless`. A request runs until its reply.
//!
//! ```text
//! nodes 3                         a new store, whose tombstones stay for 5 s
//! put n1 k red copies=quorum      also `get n1 k`, `delete n1 k`; `repeat=N` makes a long value
//! scan n1                         the first page of all keys
//! add, move n1 124, finish n1     starts a node; n1 begins a move to n1, n2 and n4; n1 finishes it
//! crash n1, restart n1, wipe n1, isolate n1, heal, run 5s, status
//! ```

use std::error::Error;

use goldenscript::{Command, Context, Runner};
use quorate_replication::leaderless::{Placement, Scan};

use super::cluster::{Cluster, ids};
use crate::scripts::{copies, number};

impl Runner for Cluster {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let first = number(args.next_pos().unwrap_or("0"))?;
        let key = args.next_pos().unwrap_or_default();
        let value = args.next_pos().unwrap_or_default();
        let value = value.repeat(args.take_key("repeat").unwrap_or("1").parse()?);
        let copies = copies(args.take_key("copies").unwrap_or("quorum"))?;
        args.reject_next()?;
        self.trace = Some(String::new());
        // The trace has the outcomes of requests.
        match command.name.as_str() {
            "nodes" => *self = Self::new(first),
            "get" => _ = self.get(first, key, copies),
            "put" => _ = self.put(first, key, &value, copies),
            "delete" => _ = self.delete(first, key, copies),
            "scan" => _ = self.scan(first, Scan::new(..), copies),
            "add" => self.add_node(),
            "move" => self.begin_move(first, Placement::replicated(ids(key))),
            "finish" => self.finish_move(first),
            "crash" => self.crash(first),
            "restart" => self.start(first),
            "wipe" => self.wipe(first),
            "isolate" => self.isolate(first),
            "heal" => self.heal(),
            "run" => Self::run(self, first),
            "status" => {
                let lines = self.nodes.iter().filter_map(|(id, node)| {
                    Some(format!("n{id}: {}\n", node.store.as_ref()?.status()))
                });
                return Ok(lines.collect());
            }
            verb => return Err(format!("unknown command: {verb}").into()),
        }
        Ok(self.trace.take().unwrap_or_default())
    }
}
