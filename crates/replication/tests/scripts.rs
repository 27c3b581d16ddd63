//! Runs the scripts in `tests/scripts`. Each command runs until no message or sync is left, and
//! one in parentheses prints nothing. The scripts in `primary` have these commands:
//!
//! ```text
//! nodes 3                      a new log, whose primary is n1
//! nodes_without_hold 3         the same without `holds_commits`
//! append n1 a copies=all       also `one`, `quorum`, or a number
//! compact n1 3, transfer n1 n2, take_over n2
//! crash n1, restart n1, wipe n1, isolate n1, cut_from_authority n1, heal
//! run 5s, status
//! ```

use std::error::Error;

use goldenscript::{Command, Context, Runner};
use quorate_replication::primary::Index;
use quorate_replication::{Copies, NodeId};
use quorate_sim::check_stories;

use crate::cluster::Cluster;
use crate::leaderless;

impl Runner for Cluster {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let first = number(args.next_pos().unwrap_or("0"))?;
        let second = args.next_pos().unwrap_or_default();
        match command.name.as_str() {
            "nodes" => *self = Self::new(first),
            "nodes_without_hold" => *self = Self::without_hold(first),
            "append" => {
                let copies = copies(args.take_key("copies").ok_or("name the copies")?)?;
                self.try_append(first, second, copies)?;
            }
            "compact" => {
                let index = Index(number(second)?);
                self.command(first, |replica, now| replica.compact(now, index));
            }
            "transfer" => {
                let to = NodeId(number(second)?);
                self.command(first, |replica, now| replica.transfer(now, to))?;
            }
            "take_over" => self.command(first, |replica, now| replica.take_over(now)),
            "crash" => self.crash(first),
            "restart" => self.start(first),
            "wipe" => self.wipe(first),
            "isolate" => self.isolate(first),
            "cut_from_authority" => _ = self.cut.insert((first, first)),
            "heal" => self.cut.clear(),
            "run" => Self::run(self, first),
            "status" => {
                let line = |id| format!("n{id}: {} [{}]\n", self.status(id), self.log(id));
                return Ok(self.running().map(line).collect());
            }
            verb => return Err(format!("unknown command: {verb}").into()),
        }
        args.reject_next()?;
        Ok(std::mem::take(&mut self.trace))
    }
}

pub(crate) fn copies(text: &str) -> Result<Copies, Box<dyn Error>> {
    Ok(match text {
        "one" => Copies::One,
        "quorum" => Copies::Quorum,
        "all" => Copies::All,
        count => Copies::Number(count.parse()?),
    })
}

/// Reads `3`, `n3` or `3s`.
pub(crate) fn number(text: &str) -> Result<u64, Box<dyn Error>> {
    Ok(text.trim_matches(['n', 's']).parse()?)
}

#[test]
fn every_script_has_the_expected_output() {
    check_stories(|path, text| {
        if path.starts_with("leaderless") {
            goldenscript::generate(&mut leaderless::cluster::Cluster::stopped(0), text)
        } else {
            goldenscript::generate(&mut Cluster::stopped(0), text)
        }
    });
}
