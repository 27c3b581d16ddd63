//! Runs the stories in `scripts/ranges` on simulated nodes. n1 leads the catalog.
//!
//! `split KEY`, `merge`, `add NODE`, `remove NODE` and `restart NODE` print each change of a
//! replica, and the log of n1, until the cluster rests. `write KEY` prints the count of the key.

use std::collections::BTreeMap;
use std::error::Error;

use goldenscript::{Argument, Context, Runner};
use quorate_shards::simulated::Replica;

use super::laws::is_at_rest;
use super::merges::steered;
use super::scene::{CATALOG, Scene, id};

pub(crate) struct Story {
    scene: Scene,
    /// The last description of each replica, by its node and its number.
    told: BTreeMap<(u32, u32), String>,
}

impl Story {
    pub(crate) fn new() -> Self {
        let mut story = Self { scene: steered(4), told: BTreeMap::new() };
        story.news();
        story
    }

    fn run_to_rest(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut quiet_steps = 0;
        for _ in 0..100_000 {
            self.scene.world.step().unwrap();
            let news = self.news();
            quiet_steps = if news.is_empty() { quiet_steps + 1 } else { 0 };
            lines.extend(news);
            if quiet_steps % 1000 == 999 && is_at_rest(&self.scene.world).is_ok() {
                return lines;
            }
        }
        panic!("the cluster does not rest: {lines:?}");
    }

    fn news(&mut self) -> Vec<String> {
        let changes = self.scene.with(1, |core| std::mem::take(&mut core.changes));
        let mut lines = Vec::from_iter(changes.iter().map(|change| format!("n1: event {change}")));

        for node in (1..=4).filter(|node| self.scene.world.node(id(*node)).is_some()) {
            let mut replicas = Vec::from_iter(self.scene.core(node).replicas());
            // The replica of the catalog has the lowest number.
            let catalog = replicas.first().map_or(CATALOG, |replica| replica.number);
            replicas.retain(|replica| replica.number != catalog);

            for replica in &replicas {
                let text = describe(replica);
                if self.told.insert((node, replica.number), text.clone()).as_ref() != Some(&text) {
                    lines.push(format!("n{node}: replica {} {text}", replica.number));
                }
            }
            for (owner, number) in Vec::from_iter(self.told.keys().copied()) {
                if owner == node && replicas.iter().all(|replica| replica.number != number) {
                    self.told.remove(&(node, number));
                    lines.push(format!("n{node}: replica {number} is deleted"));
                }
            }
        }
        lines
    }
}

impl Runner for Story {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &Self::Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let word = match command.args.first() {
            Some(Argument::Positional(word)) => word.as_str(),
            _ => "",
        };
        let node = word.trim_start_matches('n').parse();

        match command.name.as_str() {
            "write" => return Ok(format!("{word}={}", self.scene.write(1, word.as_bytes())?)),
            "crash" => {
                self.scene.crash(node?);
                return Ok(format!("{word} is down"));
            }
            "restart" => self.scene.restart(node?),
            "split" => self.scene.split(word.as_bytes()[0]),
            "merge" => self.scene.merge(b""),
            "add" => self.scene.with(1, |core| core.add(node.unwrap())),
            "remove" => self.scene.with(1, |core| core.remove(node.unwrap())),
            other => panic!("unknown command: {other}"),
        }
        Ok(self.run_to_rest().join("\n"))
    }
}

fn describe(replica: &Replica) -> String {
    let stage = match replica {
        Replica { epoch: 0, .. } => return "is empty".to_owned(),
        Replica { split: Some(_), .. } => ", and waits for its child",
        Replica { is_frozen: true, .. } => ", and is frozen",
        Replica { is_absorbing: true, .. } => ", and absorbs its neighbor",
        _ => "",
    };
    format!("has {} at epoch {}{stage}", replica.keys, replica.epoch)
}
