//! The verbs of the scripts in `tests/scripts/percolator`.
//!
//! ```text
//! open snapshot|serializable   the level of later transactions; default: serializable
//! load 1=10 2=20               commits these pairs
//! c1: begin, c1: get 1, c1: scan, c1: scan 1 9, c1: put 1=11, c1: delete 1, c1: rollback
//! c1: commit                   `committed`, `abort <reason>` or `unknown`
//! lose primary|secondaries|answers|nothing
//!                              the part of later commits that the network drops
//! crash c1, at 10s             a client that still runs repeats its requests while time passes
//! collect 5s                   drops older versions; default: all old versions
//! trace on|off                 also prints messages and records
//! ```
//!
//! A verb that has to wait, for a lock or a lost reply, lets time pass until it has its answer.

use std::collections::BTreeMap;
use std::time::Duration;

use goldenscript::{Argument, Command, Context, Runner};
use quorate_core::Instant;
use quorate_transactions::Bytes;
use quorate_transactions::percolator::{
    Call, Caller as _, Client, Conflict, Error, Isolation, KeyRange, Request, Write,
};

use crate::cluster::{Outcome, duration};
use crate::percolator::network::{Fate, Network, bytes, show};

pub(crate) fn tell(text: &str) -> Outcome<String> {
    let mut story = Story {
        network: Network::new(),
        isolation: Isolation::default(),
        sessions: BTreeMap::new(),
        loss: Loss::Nothing,
        is_traced: false,
    };
    Ok(goldenscript::generate(&mut story, text)?)
}

struct Story {
    network: Network,
    isolation: Isolation,
    sessions: BTreeMap<String, Session>,
    loss: Loss,
    is_traced: bool,
}

struct Session {
    client: Client,
    /// The least written key.
    primary: Option<Bytes>,
    is_aborted: bool,
}

#[derive(Clone, Copy)]
enum Loss {
    Nothing,
    Primary,
    Secondaries,
    Answers,
}

impl Runner for Story {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Outcome<String> {
        let mut words = vec![command.name.as_str()];
        let mut pairs = Vec::new();
        for argument in &command.args {
            match argument {
                Argument::Positional(word) => words.push(word),
                Argument::KeyValue(key, value) => pairs.push((key.as_str(), value.as_str())),
                _ => return Err("unknown kind of argument".into()),
            }
        }
        let answer = match &context.prefix {
            Some(name) => self.run_client_verb(name, &words, &pairs)?,
            None => self.run_verb(&words, &pairs)?,
        };
        let mut lines = std::mem::take(&mut self.network.trace);
        lines.retain(|_| self.is_traced);
        lines.extend(Some(answer).filter(|answer| !answer.is_empty()));
        Ok(lines.join("\n"))
    }
}

impl Story {
    fn run_verb(&mut self, words: &[&str], pairs: &[(&str, &str)]) -> Outcome<String> {
        match *words {
            ["open", "snapshot"] => self.isolation = Isolation::Snapshot,
            ["open", "serializable"] => self.isolation = Isolation::Serializable,
            ["load"] => _ = self.network.write(pairs)?,
            ["lose", "nothing"] => self.loss = Loss::Nothing,
            ["lose", "primary"] => self.loss = Loss::Primary,
            ["lose", "secondaries"] => self.loss = Loss::Secondaries,
            ["lose", "answers"] => self.loss = Loss::Answers,
            ["crash", name] => _ = self.sessions.remove(name).ok_or("no such client")?,
            ["at", time] => self.pass_time(Instant::default() + duration(time)?),
            ["collect"] => _ = self.network.collect(Duration::ZERO),
            ["collect", retention] => _ = self.network.collect(duration(retention)?),
            ["trace", switch] => self.is_traced = switch == "on",
            _ => return Err("unknown verb".into()),
        }
        Ok(String::new())
    }

    fn run_client_verb(
        &mut self,
        name: &str,
        words: &[&str],
        pairs: &[(&str, &str)],
    ) -> Outcome<String> {
        let network = &mut self.network;
        if words == ["begin"] {
            let client = network.begin(self.isolation);
            self.sessions.insert(name.into(), Session { client, primary: None, is_aborted: false });
            return Ok(String::new());
        }
        if words == ["rollback"] {
            self.sessions.remove(name);
            return Ok(String::new());
        }
        let session = self.sessions.get_mut(name).ok_or("the client has not begun")?;
        if session.is_aborted {
            return Ok("aborted".to_owned());
        }
        let result = match *words {
            ["get", key] => network.get(&mut session.client, key).map(|value| match value {
                Some(value) => format!("{key} = {}", value.escape_ascii()),
                None => format!("{key} absent"),
            }),
            ["scan"] => session.scan(network, KeyRange::default()),
            ["scan", first, end] => {
                session.scan(network, KeyRange { first: bytes(first), end: Some(bytes(end)) })
            }
            ["put"] => session.write(pairs.iter().map(|(key, value)| (*key, Some(*value)))),
            ["delete", key] => session.write([(key, None)]),
            ["commit"] => session.commit(network, self.loss),
            _ => return Err("unknown verb".into()),
        };
        let reason = match result {
            Ok(answer) => return Ok(answer),
            Err(Error::Unknown) => return Ok("unknown".to_owned()),
            Err(Error::Conflict(Conflict::Write { key })) => {
                format!("write conflict on {}", key.escape_ascii())
            }
            Err(Error::Conflict(Conflict::Serialization)) => "serialization".to_owned(),
            Err(Error::Conflict(Conflict::TooOld { .. })) => "too old".to_owned(),
            Err(other) => return Err(other.into()),
        };
        session.is_aborted = true;
        Ok(format!("abort {reason}"))
    }

    fn pass_time(&mut self, time: Instant) {
        for session in self.sessions.values_mut() {
            while let Some(at) = session.client.poll_timeout().filter(|at| *at <= time) {
                session.client.handle_timeout(at);
                while let Some(request) = session.client.poll_request() {
                    let fate = self.loss.fate(&request, session.primary.as_ref());
                    self.network.carry(&mut session.client, request, fate);
                }
            }
        }
        self.network.now = self.network.now.max(time);
    }
}

impl Session {
    fn scan(&mut self, network: &mut Network, range: KeyRange) -> Result<String, Error> {
        Ok(show(&network.scan(&mut self.client, range, 100)?))
    }

    fn write<'a>(
        &mut self,
        writes: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<String, Error> {
        for (key, value) in writes {
            match value {
                Some(value) => self.client.put(bytes(key), bytes(value))?,
                None => self.client.delete(bytes(key))?,
            }
            self.primary = self.primary.take().into_iter().chain([bytes(key)]).min();
        }
        Ok(String::new())
    }

    fn commit(&mut self, network: &mut Network, loss: Loss) -> Result<String, Error> {
        self.client.commit(network.now)?;
        let fate = |request: &Request| loss.fate(request, self.primary.as_ref());
        network.run(&mut self.client, Client::poll_answer, fate)?;
        Ok("committed".to_owned())
    }
}

impl Loss {
    fn fate(self, request: &Request, primary: Option<&Bytes>) -> Fate {
        let Call::Write(Write::Commit { owner, .. }) = request.call else { return Fate::Answered };
        // A client may also commit the keys of another one, whose locks it has met.
        if owner.client != request.id.client {
            return Fate::Answered;
        }
        match (self, Some(&request.key) == primary) {
            (Self::Primary, true) | (Self::Secondaries, false) => Fate::Lost,
            (Self::Answers, _) => Fate::AnswerLost,
            _ => Fate::Answered,
        }
    }
}
