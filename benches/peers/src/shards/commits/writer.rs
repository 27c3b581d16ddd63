//! A thread that writes the batches of all groups of a node with one sync, as TiKV's store writer.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

use raft_engine::{Engine, LogBatch};

/// Dropping the writer waits for its last sync, and closes the engine.
pub struct Writer {
    /// `None` stops the thread.
    tasks: Sender<Option<Task>>,
    thread: Option<JoinHandle<()>>,
}

struct Task {
    batch: LogBatch,
    when_durable: Box<dyn FnOnce() + Send>,
}

impl Writer {
    pub fn start(engine: Engine) -> Self {
        let (tasks, queue) = channel();
        Self { tasks, thread: Some(thread::spawn(move || write_all(&engine, &queue))) }
    }

    pub fn write(&self, batch: LogBatch, when_durable: impl FnOnce() + Send + 'static) {
        let task = Task { batch, when_durable: Box::new(when_durable) };
        self.tasks.send(Some(task)).expect("the disk has no errors");
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        _ = self.tasks.send(None);
        if let Some(thread) = self.thread.take() {
            _ = thread.join();
        }
    }
}

fn write_all(engine: &Engine, queue: &Receiver<Option<Task>>) {
    let mut batch = LogBatch::default();
    let mut callbacks = Vec::new();
    while let Ok(first) = queue.recv() {
        for task in std::iter::once(first).chain(queue.try_iter()) {
            let Some(mut task) = task else { return };
            batch.merge(&mut task.batch).expect("the batch is small");
            callbacks.push(task.when_durable);
        }
        engine.write(&mut batch, true).expect("the disk has no errors");
        for callback in callbacks.drain(..) {
            callback();
        }
    }
}
