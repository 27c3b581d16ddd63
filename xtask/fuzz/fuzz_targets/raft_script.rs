//! Runs any text as a script of the example `consensus_script`. It must not panic.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "../../../examples/consensus/script/change.rs"]
mod change;
#[path = "../../../examples/consensus/script/node.rs"]
mod node;
#[path = "../../../examples/consensus/script/story.rs"]
mod story;
#[path = "../../../examples/consensus/script/tables.rs"]
mod tables;
#[path = "../../../examples/consensus/script/words.rs"]
mod words;

fuzz_target!(|text: &str| {
    let mut story = story::Story::default();
    for line in text.lines().take(LINES_MAX) {
        _ = story.run(line);
    }
});

const LINES_MAX: usize = 50;
