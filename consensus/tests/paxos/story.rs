//! Runs the scripts in `tests/scripts/register`.
//!
//! | command | effect |
//! |---|---|
//! | `cluster 3 [read=2 write=2] [new]` | starts the nodes; without `new`, they have bootstrapped |
//! | `read n1`, `write n1 x`, `cas n1 0 x` | a request |
//! | `process n1 ..` | carries out the outputs of these nodes, or of all |
//! | `stabilize n1 ..` | also delivers the messages to them, until there are none |
//! | `deliver n1 [from=n2] [type=Accept] [keep]` | delivers messages to n1, and processes n1 |
//! | `drop`, `hold`, `release` | the same selection; `stabilize` skips held messages |
//! | `partition n1,n2 n3`, `heal` | `stabilize` loses all messages between the groups |
//! | `timeout n1`, `advance 10 n1` | moves the clock to the next deadline, or by seconds |
//! | `disk n1 manual`, `disk n1 auto`, `persist n1` | manual writes wait for `persist` |
//! | `crash n1`, `restart n1`, `wipe n1` | pending writes are lost; `wipe` loses all records |
//! | `show all`, `show replies` | chooses the outputs that are printed |

use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::NodeId;
use quorate_consensus::paxos::Version;

use super::cluster::{Cluster, Mail};
use super::shape::Shape;

struct Story {
    cluster: Cluster,
    /// The groups of nodes that reach each other. Empty if all do.
    sides: Vec<Vec<NodeId>>,
    shows_all: bool,
}

type Parsed<T = ()> = Result<T, Box<dyn Error>>;

/// Runs the lines that begin with `> `, and keeps the comments, which begin with `#`.
pub(crate) fn play(script: &str) -> String {
    let cluster = Cluster::founded(Shape::majority(1), |_| {});
    let mut story = Story { cluster, sides: Vec::new(), shows_all: true };
    let mut text = String::new();
    for line in script.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            let words: Vec<&str> = command.split_whitespace().collect();
            story.cluster.lines = Some(Vec::new());
            story.run(&words).unwrap_or_else(|error| panic!("{line}: {error}"));
            let lines = story.cluster.lines.take().unwrap_or_default();
            let shown = lines.iter().filter(|it| story.shows_all || it.contains(" deliver "));
            let output: String = shown.flat_map(|it| [it, "\n"]).collect();
            let gap = if output.is_empty() { "" } else { "\n" };
            _ = write!(text, "{line}\n{output}{gap}");
        } else if line.starts_with('#') {
            let is_new_block = text.lines().last().is_some_and(|it| it.starts_with("> "));
            _ = writeln!(text, "{}{line}", if is_new_block { "\n" } else { "" });
        }
    }
    text
}

impl Story {
    fn run(&mut self, words: &[&str]) -> Parsed {
        let cluster = &mut self.cluster;
        match *words {
            ["cluster", voters, ref options @ ..] => {
                let voters: usize = voters.parse()?;
                let size = |name| key(options, name).map_or(Ok(voters / 2 + 1), str::parse);
                let shape = Shape::sizes(voters, size("read")?, size("write")?);
                *cluster = Cluster::new(shape, 0, |_| {});
                if !options.contains(&"new") {
                    cluster.settle();
                }
            }
            [verb @ ("read" | "write" | "cas"), id, ref arguments @ ..] => {
                let now = cluster.node(node(id)?).now;
                let core = cluster.core(node(id)?);
                let bytes = |value: &str| Bytes::from(value.to_owned());
                match (verb, arguments) {
                    ("read", []) => core.read(now)?,
                    ("write", [value]) => core.write(now, bytes(value))?,
                    ("cas", [old, new]) => {
                        core.compare_and_set(now, Version(old.parse()?), bytes(new))?
                    }
                    _ => return Err("wrong number of arguments".into()),
                };
            }
            ["process", ref ids @ ..] => {
                named(cluster, ids)?.into_iter().for_each(|id| cluster.process(id));
            }
            ["stabilize", ref ids @ ..] => {
                let joins =
                    |side: &Vec<_>, it: &Mail| side.contains(&it.from) && side.contains(&it.to);
                let passes = |it: &Mail| {
                    self.sides.is_empty() || self.sides.iter().any(|side| joins(side, it))
                };
                cluster.settle_among(&named(cluster, ids)?, passes);
            }
            [verb @ ("deliver" | "drop" | "hold" | "release"), id, ref options @ ..] => {
                move_mail(cluster, verb, node(id)?, options)?;
            }
            ["partition", ref sides @ ..] => {
                let side = |side: &&str| side.split(',').map(node).collect();
                self.sides = sides.iter().map(side).collect::<Parsed<_>>()?;
            }
            ["heal"] => self.sides.clear(),
            ["timeout", id] => _ = cluster.timeout(node(id)?),
            ["advance", seconds, id] => {
                let at = cluster.node(node(id)?).now + Duration::from_secs(seconds.parse()?);
                cluster.advance(node(id)?, at);
            }
            ["disk", id, mode @ ("manual" | "auto")] => {
                cluster.node(node(id)?).is_manual = mode == "manual";
            }
            ["persist", id] => cluster.persist(node(id)?, usize::MAX),
            ["crash", id] => cluster.crash(node(id)?),
            ["restart", id] => cluster.restart(node(id)?),
            ["wipe", id] => cluster.wipe(node(id)?),
            ["show", what @ ("all" | "replies")] => self.shows_all = what == "all",
            _ => return Err("there is no such command".into()),
        }
        Ok(())
    }
}

/// Delivers, drops, holds or releases the selected messages to the node `to`, oldest first.
fn move_mail(cluster: &mut Cluster, verb: &str, to: NodeId, options: &[&str]) -> Parsed {
    let from = key(options, "from").map(node).transpose()?;
    let kind = key(options, "type");
    let is_selected = |mail: &Mail| {
        let has_kind = kind.is_none() || mail.message.to_string().split(' ').next() == kind;
        mail.to == to && from.is_none_or(|from| mail.from == from) && has_kind
    };
    let selected: Vec<Mail> = cluster.network.extract_if(.., |mail| is_selected(mail)).collect();
    for mail in selected {
        if matches!(verb, "hold" | "release") || options.contains(&"keep") {
            cluster.network.push(Mail { is_held: verb != "release", ..mail.clone() });
        }
        if verb == "deliver" {
            cluster.receive(mail);
            cluster.process(to);
        }
    }
    Ok(())
}

/// Returns the nodes that `words` name, or all if there are none.
fn named(cluster: &Cluster, words: &[&str]) -> Parsed<Vec<NodeId>> {
    if words.is_empty() { Ok(cluster.ids()) } else { words.iter().copied().map(node).collect() }
}

fn node(word: &str) -> Parsed<NodeId> {
    Ok(NodeId(word.strip_prefix('n').ok_or("expected a node, such as n1")?.parse()?))
}

fn key<'a>(words: &[&'a str], name: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}
