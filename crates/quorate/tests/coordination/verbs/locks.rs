//! The verbs for three processes that take locks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures::future::{AbortHandle, Abortable};
use goldenscript::{Command, Context, Runner};
use quorate::coordination::{ConsistentCore, Failed, Refused, Txn};
use quorate_core::Instant;

use super::{Outcome, duration};
use crate::coordination::cluster::Cluster;

pub(crate) struct Locks {
    pub(crate) cluster: Cluster,
    /// The time and the process of each event, and its text.
    pub(crate) events: Rc<RefCell<Vec<(Instant, usize, String)>>>,
    printed: usize,
    callers: BTreeMap<(usize, String), Caller>,
}

/// The last call of `lock` for one name in one process.
struct Caller {
    /// Drops the future of `lock`, or the lock itself.
    release: AbortHandle,
    /// A write under the lock, once the caller has got it. It stays after the lock is lost.
    write: Rc<RefCell<Option<Txn>>>,
}

impl Locks {
    pub(crate) fn new() -> Self {
        Self {
            cluster: Cluster::new(),
            events: Rc::default(),
            printed: 0,
            callers: BTreeMap::new(),
        }
    }

    /// Runs a command of a process.
    pub(crate) fn order(&mut self, process: usize, words: &[&str]) -> Outcome<()> {
        let (events, time) = (Rc::clone(&self.events), self.cluster.time.clone());
        let tell = move |text| events.borrow_mut().push((time.now(), process, text));
        let name = words.get(1).copied().unwrap_or_default().to_owned();
        let caller = (process, name.clone());
        match words[0] {
            "restart" => self.cluster.start(process),
            "cut" | "heal" => self.cluster.set_cut(process, words[0] == "cut"),
            _ if !self.cluster.is_running(process) => return Err("the process is down".into()),
            "crash" => self.cluster.crash(process),
            "suspend" | "resume" => self.cluster.set_suspended(process, words[0] == "suspend"),
            "stop" => drop(self.cluster.spawn(process, async |core| core.stop().await)),
            "lock" => {
                let (release, registration) = AbortHandle::new_pair();
                let write = Rc::default();
                self.callers.insert(caller, Caller { release, write: Rc::clone(&write) });
                let job = async move |core| {
                    Abortable::new(hold(core, name, write, tell), registration).await
                };
                self.cluster.spawn(process, job);
            }
            "unlock" => self.callers.get(&caller).ok_or("no such lock")?.release.abort(),
            "write" => {
                let write = self.callers.get(&caller).and_then(|it| it.write.borrow().clone());
                let write = write.ok_or("the process has never held the lock")?;
                self.cluster.spawn(process, async move |core| match core.txn(write).await {
                    Ok(_) => tell(format!("wrote {name}")),
                    Err(Failed::Refused(Refused::LockLost(_))) => tell(format!("refused {name}")),
                    Err(error) => tell(format!("failed {name}: {error}")),
                });
            }
            verb => return Err(format!("unknown command: {verb}").into()),
        }
        Ok(())
    }
}

async fn hold(
    core: ConsistentCore,
    name: String,
    write: Rc<RefCell<Option<Txn>>>,
    tell: impl Fn(String),
) {
    match core.lock(&name).await {
        Ok(lock) => {
            write.replace(Some(Txn::under(&lock).put(format!("data of {name}"), "")));
            tell(format!("holds {name} token={}", lock.token()));
            lock.lost().await;
            tell(format!("lost {name}"));
        }
        Err(error) => tell(format!("failed {name}: {error}")),
    }
}

impl Runner for Locks {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Outcome<String> {
        let mut arguments = command.consume_args();
        let mut words = vec![command.name.as_str()];
        words.extend(std::iter::from_fn(|| arguments.next_pos()));
        arguments.reject_next()?;
        if let ["wait", time] = words[..] {
            self.cluster.wait(duration(time)?);
            let events = self.events.borrow();
            let new = &events[std::mem::replace(&mut self.printed, events.len())..];
            return Ok(new
                .iter()
                .map(|(_, process, text)| format!("n{}: {text}\n", process + 1))
                .collect());
        }
        let process =
            ["n1", "n2", "n3"].iter().position(|it| Some(*it) == context.prefix.as_deref());
        self.order(process.ok_or("a command needs the prefix n1, n2 or n3")?, &words)?;
        Ok(String::new())
    }
}
