//! A mistake that a run has found.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

/// A broken invariant. Shrinking keeps `law` the same.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub(crate) law: &'static str,
    pub(crate) why: String,
}

impl Finding {
    pub(crate) const fn new(law: &'static str, why: String) -> Self {
        Self { law, why }
    }
}

/// Runs code of the user. A panic becomes a finding that names `subject`, the file and the line.
pub(crate) fn guarded<T>(
    subject: &str,
    run: impl FnOnce() -> Result<T, Finding>,
) -> Result<T, Finding> {
    thread_local! {
        static PLACE: Cell<String> = const { Cell::new(String::new()) };
    }
    // Only a hook learns the place. The suite has set its silent hook before the first run.
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if let Some(location) = info.location() {
                _ = PLACE.try_with(|place| place.set(format!(" at {location}")));
            }
            previous(info);
        }));
    });
    panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Err(Finding::new(NO_PANIC, format!("{subject} panics{}: {text}", PLACE.take())))
    })
}

pub(crate) const DETERMINISTIC: &str = "apply is deterministic";
pub(crate) const LINEARIZABLE: &str = "linearizable";
pub(crate) const NO_PANIC: &str = "no panic";
pub(crate) const READ_BACK: &str = "commands and answers read back";
pub(crate) const SNAPSHOTS: &str = "snapshots keep the state";
