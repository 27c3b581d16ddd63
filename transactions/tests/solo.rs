//! One saga executor whose writes, results and crashes a test controls. All records pass through
//! their binary format.

use bytes::Bytes;
use quorate_core::{Instant, Output, Protocol as _, WriteId};
use quorate_transactions::saga::{
    CommandError, Config, Definition, Delivery, Executor, Outcome, Record, SagaId, StepError, Task,
};

use crate::cluster::{decode, encode};

pub(crate) const ID: SagaId = SagaId(1);

pub(crate) struct Solo {
    pub(crate) config: Config,
    pub(crate) executor: Executor,
    pub(crate) durable: Vec<Record>,
    pub(crate) pending: Vec<(WriteId, Record)>,
    /// The position in `durable` of the first write of this run.
    pub(crate) run_start: usize,
    pub(crate) running: Vec<Task>,
    pub(crate) finished: Vec<(SagaId, Outcome)>,
    pub(crate) now: Instant,
    /// All outputs since the test has last taken them, if it wants them.
    pub(crate) lines: Option<Vec<String>>,
}

impl Solo {
    pub(crate) fn new(config: Config) -> Self {
        let now = Instant::default();
        let executor = Executor::new(config.clone(), [], now).expect("the settings are valid");
        let mut solo = Self {
            config,
            executor,
            durable: Vec::new(),
            pending: Vec::new(),
            run_start: 0,
            running: Vec::new(),
            finished: Vec::new(),
            now,
            lines: None,
        };
        solo.sync();
        solo
    }

    /// Returns settings with few attempts, which keep stories short.
    pub(crate) fn config(definition: Definition) -> Config {
        let mut config = Config::new([definition]);
        config.step_attempts = 5;
        config.undo_attempts = 10;
        config
    }

    /// Starts the saga [`ID`] of a definition that is called `saga`.
    pub(crate) fn started(definition: Definition) -> Self {
        let mut solo = Self::new(Self::config(definition));
        assert_eq!(solo.executor.start(solo.now, ID, "saga", "input"), Ok(None));
        solo.sync();
        solo
    }

    /// Loses all pending records and running tasks, and starts again with `config`.
    pub(crate) fn restart(&mut self) {
        self.pending.clear();
        self.running.clear();
        self.run_start = self.durable.len();
        let executor = Executor::new(self.config.clone(), self.durable.clone(), self.now);
        self.executor = executor.expect("an executor accepts its own records");
        self.drain();
    }

    /// Makes the oldest `count` pending records durable.
    pub(crate) fn persist(&mut self, count: usize) {
        if let Some(&(last, _)) = self.pending[..count].last() {
            self.durable.extend(self.pending.drain(..count).map(|(_, record)| record));
            self.executor.handle_persisted(self.now, last);
        }
        self.drain();
    }

    pub(crate) fn sync(&mut self) {
        self.drain();
        while !self.pending.is_empty() {
            self.persist(self.pending.len());
        }
    }

    /// Returns how many of the durable records the storage may drop.
    pub(crate) fn obsolete(&self) -> usize {
        let first = usize::try_from(self.executor.first_needed().0).expect("it is small");
        if first == 0 { 0 } else { self.run_start + first - 1 }
    }

    /// Reports the result of a task of `step`, and makes it durable. If the step is pausing, the
    /// time advances to its next attempt.
    pub(crate) fn complete(
        &mut self,
        step: &str,
        is_undo: bool,
        result: Result<Bytes, StepError>,
    ) -> Result<(), CommandError> {
        let is_wanted = |task: &Task| (task.step(), task.is_undo()) == (step, is_undo);
        while !self.running.iter().any(is_wanted) {
            self.advance(self.executor.poll_timeout().ok_or(CommandError::TooLate)?);
        }
        let task = self.running.remove(self.running.iter().position(is_wanted).expect("it runs"));
        self.executor.complete(self.now, &task, result)?;
        self.sync();
        Ok(())
    }

    pub(crate) fn advance(&mut self, to: Instant) {
        self.now = self.now.max(to);
        self.executor.handle_timeout(self.now);
        self.drain();
    }

    pub(crate) fn status(&self) -> String {
        self.executor.progress(ID).map_or_else(|| "unknown".into(), |it| it.to_string())
    }

    pub(crate) fn drain(&mut self) {
        while let Some(output) = self.executor.poll_output() {
            if let Some(lines) = &mut self.lines {
                lines.push(output.to_string());
            }
            match output {
                Output::Persist { write, record } => {
                    self.pending.push((write, decode(encode(&record))));
                }
                Output::Deliver(Delivery::Run(task)) => self.running.push(task),
                Output::Deliver(Delivery::Finished { id, outcome }) => {
                    self.finished.push((id, outcome));
                }
                _ => {}
            }
        }
    }
}
