//! Commands for scripts about rings and caches of routes.

use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use quorate_partitioning::placement::PreferenceList;
use quorate_partitioning::quorate_core::Instant;
use quorate_partitioning::{
    Advice, Lookup, Node, NodeId, RangeId, RangeMap, Ring, RouteCache, RouteConfig, RouteRefusal,
};

use super::{CommandResult, Interpreter, number, rest, setting, unknown};

/// A ring whose tokens the script chooses.
#[derive(Default)]
pub(super) struct Rings(Option<Ring>);

impl Interpreter for Rings {
    fn run(&mut self, command: &str, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let mut output = String::new();
        match command {
            // A node with its tokens.
            "join" => {
                let replicas = setting(args, "replicas", 1)?;
                let node = Node::new(number(args)?);
                let tokens: Result<Vec<u64>, _> = rest(args).into_iter().map(str::parse).collect();
                let Some(ring) = &self.0 else {
                    self.0 = Some(Ring::with_tokens().tokens(node, tokens?).build()?);
                    return Ok(output);
                };
                let next = ring.with_node_tokens(node, tokens?)?;
                moves(ring, &next, replicas, &mut output)?;
                self.0 = Some(next);
            }
            "leave" => {
                let replicas = setting(args, "replicas", 1)?;
                let ring = self.0.as_ref().ok_or("there is no ring")?;
                let next = ring.without_node(NodeId(number(args)?))?;
                moves(ring, &next, replicas, &mut output)?;
                self.0 = Some(next);
            }
            "list" => {
                let ring = self.0.as_ref().ok_or("there is no ring")?;
                let replicas = setting(args, "replicas", 1)?;
                for token in rest(args) {
                    let list = ring.preference_list_at(token.parse()?, replicas);
                    writeln!(output, "{token}: {list}")?;
                }
            }
            _ => return unknown(command),
        }
        Ok(output)
    }
}

fn moves(
    from: &Ring,
    to: &Ring,
    replicas: usize,
    output: &mut String,
) -> Result<(), Box<dyn Error>> {
    for moved in from.diff(to, replicas) {
        writeln!(output, "{moved}")?;
    }
    Ok(())
}

/// A server that knows all ranges, and the cache of a client.
pub(super) struct Routes {
    ranges: RangeMap,
    routes: RouteCache,
    now: Instant,
}

impl Routes {
    pub(super) fn new() -> Self {
        let nodes: PreferenceList = [NodeId(1), NodeId(2)].into_iter().collect();
        let ranges = RangeMap::new(RangeId(1), nodes);
        let routes = RouteCache::new(RouteConfig::default(), 0);
        Self { ranges, routes, now: Instant::default() }
    }

    /// Sends requests for `key` to the cached range, until the range is correct.
    fn ask(&mut self, key: &str) -> CommandResult {
        let mut output = String::new();
        loop {
            let route = match self.routes.locate(self.now, key.as_bytes()) {
                Lookup::Hit(route) => route.descriptor.clone(),
                Lookup::Wait(until) => {
                    writeln!(output, "wait until {until}")?;
                    self.now = until;
                    continue;
                }
                _ => {
                    let found = self.ranges.locate(key.as_bytes()).clone();
                    writeln!(output, "look up: {found}")?;
                    self.routes.insert(self.now, found);
                    continue;
                }
            };
            if route == *self.ranges.locate(key.as_bytes()) {
                writeln!(output, "served by {route}")?;
                return Ok(output);
            }
            let current: Vec<_> = self.ranges.scan(&route.range).cloned().collect();
            let names: Vec<String> = current.iter().map(ToString::to_string).collect();
            writeln!(output, "{route} is outdated, now {}", names.join(" and "))?;
            match self.routes.report(self.now, route.id, RouteRefusal::Stale { current }) {
                Advice::RetryAt(then) => self.now = then,
                _ => self.now = self.now + Duration::from_millis(1),
            }
        }
    }
}

impl Interpreter for Routes {
    fn run(&mut self, command: &str, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        match command {
            "split" => {
                let id = RangeId(number(args)?);
                let key = args.next_pos().ok_or("the key is missing")?;
                let result = self.ranges.split(id, key.as_bytes(), RangeId(number(args)?));
                Ok(result.map_or_else(|error| error.to_string(), |()| String::new()))
            }
            "merge" => {
                let result = self.ranges.merge(RangeId(number(args)?), RangeId(number(args)?));
                Ok(result.map_or_else(|error| error.to_string(), |()| String::new()))
            }
            "ask" => {
                let key = args.next_pos().ok_or("the key is missing")?.to_owned();
                self.ask(&key)
            }
            _ => unknown(command),
        }
    }
}
