//! Runs the scripts in `tests/scripts/<module>/`. A script has commands and their expected output.
//! The prefix `a:` of a command names the replica that it is for.
//!
//! ```text
//! replicas a b c mode=state    copies; they merge whole values, a `delta`, or each `op`
//! a: join b                    a learns everything that b has
//! a: collect                   a removes garbage, as far as it is settled by what a has joined
//! a: value                     prints the content
//! ```
//!
//! The module `replicator` has other commands: see `group`.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-crdt scripts::` writes the present output into the
//! scripts. Compare the diff with the source before you commit it.

use std::collections::BTreeMap;
use std::error::Error;

use bytes::{Bytes, BytesMut};
use goldenscript::{ArgumentConsumer, Command, Context, Runner};
use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::Wire;
use quorate_crdt::{CausalLog, Crdt, Delta, ReplicaId};
use quorate_sim::check_stories;

use crate::group::Group;
use crate::verbs;

/// The output of a command.
pub(crate) type Output = Result<String, Box<dyn Error>>;

/// The ids of the replicas by name.
pub(crate) type Names = BTreeMap<String, ReplicaId>;

/// The commands of one module.
pub(crate) trait Module {
    type Value: Crdt + PartialEq;

    /// Makes a change. Refusals are its output.
    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        names: &Names,
    ) -> Output;

    /// Returns the content, or nothing if there is none.
    fn show(value: &Self::Value) -> String;
}

/// How the replicas join each other.
#[derive(Clone, Copy, Default)]
enum Mode {
    #[default]
    State,
    Delta,
    Op,
}

struct Replica<T> {
    value: T,
    /// All changes, for the mode `op`.
    changes: CausalLog<Bytes>,
    /// The last digest of each other replica that this one has joined.
    joined: BTreeMap<String, Digest>,
}

struct Story<M: Module> {
    mode: Mode,
    names: Names,
    replicas: BTreeMap<String, Replica<M::Value>>,
}

impl<M: Module> Default for Story<M> {
    fn default() -> Self {
        Self { mode: Mode::default(), names: Names::new(), replicas: BTreeMap::new() }
    }
}

impl<M: Module> Story<M>
where
    Delta<M::Value>: Wire,
{
    fn start(&mut self, args: &mut ArgumentConsumer<'_>) -> Output {
        self.mode = match args.take_key("mode") {
            None | Some("state") => Mode::State,
            Some("delta") => Mode::Delta,
            Some("op") => Mode::Op,
            Some(other) => return Err(format!("unknown mode: {other}").into()),
        };
        for id in (1..).map(ReplicaId) {
            let Some(name) = args.next_pos() else { break };
            let replica = Replica {
                value: M::Value::new(id),
                changes: CausalLog::new(id),
                joined: BTreeMap::new(),
            };
            self.names.insert(name.to_owned(), id);
            self.replicas.insert(name.to_owned(), replica);
        }
        Ok(String::new())
    }

    fn join(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Output {
        let other = args.next_pos().ok_or("name the other replica")?.to_owned();
        let theirs = self.replicas.remove(&other).ok_or("there is no such replica")?;
        let own = self.replicas.get_mut(name).ok_or("there is no such replica")?;
        let is_complete = match self.mode {
            Mode::State => {
                own.value.merge(&theirs.value);
                true
            }
            Mode::Delta => own.value.apply(sent(&theirs.value.diff(&own.value.digest()))),
            Mode::Op => {
                own.changes.merge(&theirs.changes);
                own.changes.iter().all(|change| {
                    let delta = Delta::decode(&mut change.clone());
                    own.value.apply(delta.expect("it was just written"))
                })
            }
        };
        own.joined.insert(other.clone(), theirs.value.digest());
        self.replicas.insert(other, theirs);
        if is_complete { Ok(String::new()) } else { Err("a change is missing".into()) }
    }

    fn collect(&mut self, name: &str) -> Output {
        let others = self.names.keys().filter(|other| *other != name);
        let own = self.replicas.get_mut(name).ok_or("there is no such replica")?;
        let digests: Vec<_> =
            others.map(|other| own.joined.get(other).cloned().unwrap_or_default()).collect();
        own.change(|value| value.collect(&digests));
        Ok(String::new())
    }
}

impl<T: Crdt> Replica<T>
where
    Delta<T>: Wire,
{
    /// Makes a change, and keeps it for the other replicas.
    fn change<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let before = self.value.digest();
        let result = change(&mut self.value);
        let delta = self.value.diff(&before);
        if !delta.is_empty() {
            let mut bytes = BytesMut::new();
            delta.encode(&mut bytes);
            self.changes.append(bytes.freeze());
        }
        result
    }
}

fn sent<T: Crdt>(delta: &Delta<T>) -> Delta<T>
where
    Delta<T>: Wire,
{
    let mut bytes = BytesMut::new();
    delta.encode(&mut bytes);
    Delta::decode(&mut bytes.freeze()).expect("it was just written")
}

impl<M: Module> Runner for Story<M>
where
    Delta<M::Value>: Wire,
{
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Output {
        let mut args = command.consume_args();
        let name = context.prefix.as_deref().unwrap_or_default();
        let output = match command.name.as_str() {
            "replicas" => self.start(&mut args)?,
            "join" => self.join(name, &mut args)?,
            "collect" => self.collect(name)?,
            "value" => {
                let shown =
                    M::show(&self.replicas.get(name).ok_or("there is no such replica")?.value);
                if shown.is_empty() { "empty".to_owned() } else { shown }
            }
            verb => {
                let replica = self.replicas.get_mut(name).ok_or("there is no such replica")?;
                replica.change(|value| M::change(value, verb, &mut args, &self.names))?
            }
        };
        args.reject_next()?;
        Ok(output)
    }
}

fn play<M: Module>(text: &str) -> Result<String, String>
where
    Delta<M::Value>: Wire,
{
    goldenscript::generate(&mut Story::<M>::default(), text).map_err(|error| error.to_string())
}

#[test]
fn every_script_has_the_expected_output() {
    check_stories(|place, text| match place.split('/').next().unwrap_or_default() {
        "aw_set" | "g_set" => play::<verbs::AddWins>(text),
        "rw_set" => play::<verbs::RemoveWins>(text),
        "two_phase_set" => play::<verbs::TwoPhase>(text),
        "ew_flag" => play::<verbs::EnableWins>(text),
        "dw_flag" => play::<verbs::DisableWins>(text),
        "mv_register" => play::<verbs::Concurrent>(text),
        "pn_counter" | "causal_counter" => play::<verbs::Count>(text),
        "bounded_counter" => play::<verbs::Bounded>(text),
        "lww_register" => play::<verbs::Latest>(text),
        "lww_map" => play::<verbs::LatestOfKeys>(text),
        "map" => play::<verbs::Document>(text),
        "replicator" => {
            goldenscript::generate(&mut Group::default(), text).map_err(|error| error.to_string())
        }
        module => Err(format!("no commands for {module}")),
    });
}
