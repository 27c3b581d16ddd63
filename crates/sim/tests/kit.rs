//! The conformance kits accept correct implementations, and name the broken law of incorrect ones.

mod disk;
mod lock;
mod queue;
mod register;
mod replicated_log;
mod runtime;
mod service;
mod storage;
mod time_source;
mod timer;
mod transport;

use quorate_sim::kit::Report;

/// Asserts that these cases of the report failed. Others may have failed, too.
fn expect_failed(report: &Report, names: &[&str]) {
    for name in names {
        assert!(report.case(name).is_some(), "there is no case {name}");
        assert!(report.failed().any(|failed| failed == *name), "{name} passes\n{report}");
    }
}
