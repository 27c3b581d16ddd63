//! Laws, each a function that says how it is broken.

use std::thread;

pub(crate) type Law = fn() -> Result<(), String>;

/// Asserts that all `laws` are kept, and names those that are not.
pub(crate) fn expect(laws: &[(&'static str, Law)]) {
    let broken: Vec<_> = thread::scope(|scope| {
        let start = |(name, law): &(&'static str, Law)| (*name, scope.spawn(*law));
        let running: Vec<_> = laws.iter().map(start).collect();
        let broken = running.into_iter().filter_map(|(name, law)| match law.join() {
            Ok(Ok(())) => None,
            Ok(Err(why)) => Some(format!("{name}: {why}")),
            Err(_) => Some(format!("{name}: it panicked")),
        });
        broken.collect()
    });
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
