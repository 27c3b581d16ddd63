//! Clock-Bound Wait: two sites commit one after the other, and the clock of the second site is
//! slow. If the first commit waits until its timestamp has passed on every clock, both timestamps
//! are in the right order. Without the wait, their order is reversed.
//!
//! ```text
//! cargo example clocks_commit_wait
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_clocks::{
    ClockBound, CommitWait, ManualSource, TimeSource as _, Unbounded, Wait, Wall,
};

/// Two clocks with an error of at most 7 ms: one is 5 ms ahead, the other 5 ms behind.
struct Sites {
    ahead: ManualSource,
    behind: ManualSource,
}

impl Sites {
    fn new() -> Self {
        let [ahead, behind] = [105, 95].map(|millis| ManualSource::new(Wall(millis * 1_000_000)));
        [&ahead, &behind].iter().for_each(|clock| clock.set_error(Duration::from_millis(7)));
        Self { ahead, behind }
    }

    fn pass(&self, time: Duration) {
        self.ahead.advance(time);
        self.behind.advance(time);
    }
}

/// Commits at the first site, and then at the second. Returns both timestamps.
fn commit_twice(waits: bool) -> Result<(Wall, Wall), Unbounded> {
    let sites = Sites::new();
    let first = CommitWait::new(sites.ahead.bound()?);
    while let Wait::For(time) = first.poll(sites.ahead.bound()) {
        if !waits {
            break;
        }
        println!("the first commit waits for {time:?}");
        sites.pass(time);
    }
    // The second commit begins after the first one has ended.
    sites.pass(Duration::from_millis(1));
    let second = CommitWait::new(sites.behind.bound()?);
    Ok((first.timestamp(), second.timestamp()))
}

fn main() -> Result<(), Box<dyn Error>> {
    commit_once()?;

    let (first, second) = commit_twice(true)?;
    println!("with the wait: {} ms, then {} ms", first.0 / 1_000_000, second.0 / 1_000_000);
    assert!(first < second);

    let (first, second) = commit_twice(false)?;
    println!("without the wait: {} ms, then {} ms", first.0 / 1_000_000, second.0 / 1_000_000);
    assert!(second < first, "the second commit has the lower timestamp");

    // While the error of a clock is unknown, no wait ends.
    let commit = CommitWait::new(ClockBound { earliest: Wall(1), latest: Wall(2) });
    let wait = commit.poll(Err(Unbounded::Expired));
    assert_eq!(wait, Wait::Unbounded(Unbounded::Expired));
    println!("ok");
    Ok(())
}

/// Waits for one commit.
fn commit_once() -> Result<(), Unbounded> {
    // book: clock-bound-wait
    // A server gets its bounds from a `BoundTracker`, and sleeps instead of `advance`.
    let clock = ManualSource::new(Wall(100_000_000));
    clock.set_error(Duration::from_millis(7));

    let commit = CommitWait::new(clock.bound()?);
    loop {
        match commit.poll(clock.bound()) {
            Wait::Ready => break,
            Wait::For(time) => clock.advance(time),
            Wait::Unbounded(reason) => return Err(reason),
        }
    }
    // Release the locks and answer the client only after this point.
    assert!(clock.bound()?.earliest > commit.timestamp());
    // book: end
    Ok(())
}
