//! Runs the scripts in `tests/scripts`. Each one shows what the nodes of a cluster send, write and
//! deliver, in the format of `examples/consensus/script`. The scripts in `register` have the verbs
//! of `paxos/story.rs`.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-consensus scripts::` replaces the expected outputs.
//! Compare the changes with the paper before you commit them.

use std::convert::Infallible;

use quorate_sim::check_stories;

use crate::paxos;

#[path = "kit/stories.rs"]
mod stories;

#[test]
fn every_script_has_the_expected_output() {
    check_stories(|place, script| {
        let play = if place.starts_with("register/") { paxos::story::play } else { stories::play };
        Ok::<_, Infallible>(play(script))
    });
}
