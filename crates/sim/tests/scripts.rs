//! Runs the scripts in `tests/scripts`. Each one injects faults, and contains the expected trace.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-sim scripts::` writes the actual traces to the
//! files. Review the diff before you commit it.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::time::Duration;

use goldenscript::{Context, Runner};
use quorate_core::{SplitMix64, TimeSource as _};
use quorate_sim::{
    Boot, Delay, Done, Family, FaultKind, Invoked, Knobs, Node, NodeId, OpId, Plan, Ratio, Refused,
    System, Violation, Wander, World, check_stories,
};

use journal::Journal;
use protocol::{Notes, Word, word};

#[path = "notes/journal.rs"]
mod journal;
#[path = "notes/protocol.rs"]
mod protocol;

#[test]
fn every_script_has_the_expected_output() {
    check_stories(|_, text| goldenscript::generate(&mut Story::default(), text));
}

#[test]
fn every_family_occurs_in_a_script() -> io::Result<()> {
    let mut words = BTreeSet::new();
    for file in std::fs::read_dir("tests/scripts")? {
        let text = std::fs::read_to_string(file?.path())?;
        let commands = text.lines().filter(|line| !line.starts_with('#'));
        let is_end = |letter: char| !letter.is_alphanumeric() && letter != '_';
        words.extend(commands.flat_map(|line| line.split(is_end)).map(str::to_owned));
    }
    let untold: Vec<Family> =
        Family::ALL.into_iter().filter(|family| !words.contains(family.name())).collect();
    assert!(untold.is_empty(), "{untold:?}");
    Ok(())
}

/// Nodes that write words to a journal.
#[derive(Default)]
struct Keepers;

impl System for Keepers {
    type Core = Notes;
    type Storage = Journal;
    type Application = ();
    type Operation = Word;
    type Return = Word;

    fn boot(&self, boot: &Boot<'_, Notes>) -> Result<(Notes, Journal), Refused> {
        let journal = Journal::open(&boot.disk()).map_err(Refused::new)?;
        let mut notes = Notes::default();
        let words = journal.words();
        if !words.is_empty() {
            notes.tell(format!("has {words}"));
        }
        if 0 < journal.torn {
            notes.tell(format!("cuts off {}", journal.torn));
        }
        if 0 < boot.now().as_nanos() {
            notes.tell(format!("its clock shows {}", boot.now()));
        }
        if let Some(mut tuning) = boot.tuning() {
            notes.tell(format!("its limit is {}", 1 + tuning.below(100)));
        }
        Ok((notes, journal))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        word: &Word,
        done: &mut Done<Word>,
    ) -> Invoked {
        node.core.say(NodeId(2), &format!("{word}, first"));
        node.core.say(NodeId(2), &format!("{word}, last"));
        done.ok(id, word.clone());
        Invoked::Started
    }

    fn deliver(&self, _: &mut Node<Self>, _: Word, _: &mut Done<Word>) {}

    fn bytes(&self, word: &Word) -> u64 {
        word.0.len() as u64
    }

    /// This protocol has no checksum, so damaged words arrive.
    fn damage(&self, word: &Word, random: &mut SplitMix64) -> Option<Word> {
        let mut letters: Vec<char> = word.0.chars().collect();
        let at = usize::try_from(random.below(letters.len() as u64)).ok()?;
        letters[at] = '?';
        Some(Word(letters.into_iter().collect()))
    }

    fn reconfigure(&self, node: &mut Node<Self>, random: &mut SplitMix64) -> Option<String> {
        let gone = NodeId(1 + random.below(2));
        node.core.tell(format!("{gone} is a member no more"));
        Some(format!("is told to remove {gone}"))
    }
}

/// Runs the commands of a script. Times are in milliseconds, and probabilities in percent.
#[derive(goldenscript::Command)]
enum Command {
    /// `world 2 loss=50 ..`: makes a world with two nodes, and sets the knobs of fault families.
    World {
        nodes: usize,
        #[arg(optional)]
        knobs: Vec<(String, u64)>,
    },
    /// `run 50`: runs the world for 50 ms.
    Run(u64),
    /// `say n1 n2 a b`: makes n1 send each word to n2 in its own message.
    Say {
        from: String,
        to: String,
        words: Vec<String>,
    },
    /// `note n1 a`: makes a node write words to its journal.
    Note {
        node: String,
        words: Vec<String>,
    },
    /// `read n1 0`: makes a node read a word from its storage.
    Read {
        node: String,
        index: u64,
    },
    /// `wake n1 50`: sets a deadline of a node, measured on its own clock.
    Wake {
        node: String,
        after: u64,
    },
    /// `wall n1`: shows the wall clock of a node, and its error.
    Wall(String),
    /// `fault clog n1 n2 ms=50`: starts a fault that lasts for 50 ms.
    Fault {
        name: String,
        #[arg(optional)]
        nodes: Vec<String>,
        #[arg(key)]
        ms: Option<u64>,
        #[arg(key)]
        by: Option<i64>,
    },
    /// `crash n1`, `restart n1`: crashes or restarts a node.
    Crash(String),
    Restart(String),
    /// `heal`: ends all faults.
    Heal,
}

#[derive(Default)]
struct Story {
    world: Option<World<Keepers>>,
    /// The number of printed lines of the trace.
    printed: usize,
}

type Told = Result<String, Box<dyn Error>>;

impl Runner for Story {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Told {
        if let Command::World { nodes, knobs } = command {
            let mut plan = Plan::calm(*nodes).with_seed(1);
            for (name, value) in knobs {
                turn(&mut plan, name, *value)?;
            }
            plan.max_down = *nodes;
            let world = World::new(Keepers, plan);
            let workload = |draw: &mut quorate_sim::Draw| word(format!("op {}", draw.id()));
            self.world = Some(world.with_workload(workload));
            self.printed = 0;
        } else if let Err(violation) = self.act(command)? {
            return Ok(format!("{}violation: {}\n", self.news(), violation.why));
        }
        Ok(self.news())
    }
}

impl Story {
    fn act(&mut self, command: &Command) -> Result<Result<(), Violation>, Box<dyn Error>> {
        let world = self.world.as_mut().ok_or("there is no world")?;
        let millis = |count: u64| Duration::from_millis(count);
        Ok(match command {
            Command::World { .. } => Ok(()),
            Command::Run(time) => world.run_for(millis(*time)),
            Command::Say { from, to, words } => {
                let to = parse(to)?;
                world.with(parse(from)?, |node| {
                    words.iter().for_each(|text| node.core.say(to, text));
                })
            }
            Command::Note { node, words } => world.with(parse(node)?, |node| {
                words.iter().for_each(|text| node.core.note(text));
            }),
            Command::Read { node, index } => {
                world.with(parse(node)?, |node| node.core.read(*index))
            }
            Command::Wake { node, after } => world.with(parse(node)?, |node| {
                node.core.wake_at(node.now() + millis(*after));
            }),
            Command::Wall(node) => return self.wall(parse(node)?),
            Command::Fault { name, nodes, ms, by } => {
                let kind = fault(name, nodes, by.unwrap_or(0) * 1_000_000)?;
                world.after(Duration::ZERO, millis(ms.unwrap_or(0)), kind);
                world.run_for(Duration::ZERO)
            }
            Command::Crash(node) => world.crash(parse(node)?),
            Command::Restart(node) => world.restart(parse(node)?),
            Command::Heal => world.heal_all(),
        })
    }

    /// Prints the time of a wall clock, and its error.
    fn wall(&mut self, id: NodeId) -> Result<Result<(), Violation>, Box<dyn Error>> {
        let world = self.world.as_mut().ok_or("there is no world")?;
        let clock = world.clock(id);
        let wall = clock.wall().0;
        let truth = clock.true_time().0;
        let bound = clock.bound()?;
        let is_held = bound.earliest.0 <= truth && truth <= bound.latest.0;
        let held = if is_held { "within its bound" } else { "outside of its bound" };
        let millis = |nanos: i128| nanos / 1_000_000;
        let error = millis(i128::from(wall) - i128::from(truth));
        let margin = millis(i128::from(bound.latest.0) - i128::from(wall));
        Ok(world.with(id, |node| {
            node.core.tell(format!("is {error} ms ahead, {held} of {margin} ms"));
        }))
    }

    /// Returns the events since the last call.
    fn news(&mut self) -> String {
        let Some(world) = &self.world else { return String::new() };
        let story = world.trace().to_string();
        let lines: Vec<&str> = story.lines().collect();
        let lines = &lines[..lines.len() - 1]; // The last one is the digest.
        let news = lines[self.printed..].iter().map(|line| format!("{line}\n")).collect();
        self.printed = lines.len();
        news
    }
}

/// Sets the knob of a fault family.
fn turn(plan: &mut Plan, name: &str, value: u64) -> Result<(), Box<dyn Error>> {
    let knobs: &mut Knobs = &mut plan.knobs;
    let count = u32::try_from(value)?;
    let ratio = Ratio::percent(count);
    let time = Duration::from_millis(value);
    match name {
        "seed" => plan.seed = value,
        "clients" => {
            (plan.clients, plan.operations) = (usize::try_from(value)?, 1);
            knobs.client_delay = Delay::ZERO;
        }
        "delay" => knobs.delay = Delay::constant(time),
        "loss" => knobs.loss = ratio,
        "repeat" => knobs.repeat = ratio,
        "reorder" => knobs.reorder = ratio,
        "corrupt" => knobs.corrupt = ratio,
        "stream" => knobs.is_stream = true,
        "slow_link" => knobs.rate = Some(value),
        "queue" => knobs.queue = Some(count),
        "disk_slow" => knobs.sync_latency = Delay::constant(time),
        "power_cut" => knobs.power_cut = ratio,
        "sync_cut" => knobs.sync_cut = ratio,
        "skew" => knobs.max_clock_offset = time,
        "drift" => knobs.max_drift_ppm = count,
        "wander" => knobs.wander = Wander::Linear { ppb: count },
        "early_wake" => knobs.early_wake = ratio,
        "late_wake" => knobs.late_wake = ratio,
        "tie" => knobs.shuffle_ties = true,
        "interleave" => knobs.interleave = ratio,
        "tuning" => knobs.is_tuned = true,
        _ => return Err(format!("no knob is called {name}").into()),
    }
    Ok(())
}

fn fault(name: &str, nodes: &[String], by: i64) -> Result<FaultKind, Box<dyn Error>> {
    let nodes: Vec<NodeId> = nodes.iter().map(|node| parse(node)).collect::<Result<_, _>>()?;
    let one = || nodes.first().copied().ok_or("the first node is missing");
    let two = || nodes.get(1).copied().ok_or("the second node is missing");
    Ok(match name {
        "split" => FaultKind::Split { nodes },
        "isolate" => FaultKind::Isolate { node: one()? },
        "one_way" => FaultKind::OneWay { from: Some(one()?), to: nodes.get(1).copied() },
        "bridge" => FaultKind::Bridge { node: one()?, half: nodes[1..].to_vec() },
        "ring" => FaultKind::Ring,
        "clog" => FaultKind::Clog { from: one()?, to: two()? },
        "reset" => FaultKind::Reset { from: one()?, to: two()? },
        "crash" => FaultKind::Crash { node: one()? },
        "crash_storm" => FaultKind::CrashStorm,
        "pause" => FaultKind::Pause { node: one()? },
        "wipe" => FaultKind::Wipe { node: one()? },
        "disk_stall" => FaultKind::DiskStall { node: one()? },
        "read_error" => FaultKind::ReadError { node: one()? },
        "misread" => FaultKind::Misread { node: one()? },
        "sync_error" => FaultKind::SyncError { node: one()?, reverts: false },
        "short_write" => FaultKind::ShortWrite { node: one()? },
        "full" => FaultKind::Full { node: one()? },
        "rot" => FaultKind::Rot { node: one()? },
        "misdirect" => FaultKind::Misdirect { node: one()? },
        "lost_write" => FaultKind::LostWrite { node: one()? },
        "step" => FaultKind::Step { node: one()?, by },
        "broken_bound" => FaultKind::BrokenBound { node: one()?, by },
        "reconfigure" => FaultKind::Reconfigure { node: one()? },
        _ => return Err(format!("no fault is called {name}").into()),
    })
}

fn parse(node: &str) -> Result<NodeId, Box<dyn Error>> {
    let number = node.strip_prefix('n').ok_or("a node is written n1")?;
    Ok(NodeId(number.parse()?))
}
