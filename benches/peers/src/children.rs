//! Child processes that end with their owner.

use std::ops::{Deref, DerefMut};
use std::process::Child;

/// Dropping kills the processes. Declare it before their directory, so that it is dropped first.
#[derive(Default)]
pub struct Children(Vec<Child>);

impl Children {
    /// Ends all processes with `SIGKILL`, at about the same time.
    pub fn kill(&mut self) {
        // Both calls fail only if a process is gone already.
        for child in &mut self.0 {
            _ = child.kill();
        }
        for mut child in self.0.drain(..) {
            _ = child.wait();
        }
    }
}

impl Deref for Children {
    type Target = Vec<Child>;

    fn deref(&self) -> &Vec<Child> {
        &self.0
    }
}

impl DerefMut for Children {
    fn deref_mut(&mut self) -> &mut Vec<Child> {
        &mut self.0
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        self.kill();
    }
}
