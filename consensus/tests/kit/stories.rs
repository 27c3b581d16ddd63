//! Runs the scripts in `tests/scripts`.

use std::fmt::Write as _;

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

/// Runs the lines that begin with `> `, and keeps the comments, which begin with `#`.
pub(crate) fn play(script: &str) -> String {
    let mut story = story::Story::default();
    let mut text = String::new();
    for line in script.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            _ = match story.run(command) {
                Ok(output) => writeln!(text, "{line}\n{output}"),
                Err(error) => writeln!(text, "{line}\nerror: {error}\n"),
            };
        } else if line.starts_with('#') {
            _ = writeln!(text, "{line}");
        }
    }
    text
}
