//! Runs the scripts of one folder whose commands are plain words.

use goldenscript::{Command, Context, Runner};
use quorate_sim::check_stories;

use crate::conformance::Outcome;

/// Checks the scripts in `tests/scripts/<folder>`. Each script starts with the default state.
/// `step` gets the name and the arguments of a command, and returns its output.
pub(crate) fn check_folder<S: Default>(folder: &str, step: Step<S>) {
    check_stories(|place, text| {
        if place.split('/').next() != Some(folder) {
            return Ok(text.to_owned());
        }
        goldenscript::generate(&mut Story { state: S::default(), step }, text)
    });
}

type Step<S> = fn(&mut S, &str, &[&str]) -> Outcome<String>;

struct Story<S> {
    state: S,
    step: Step<S>,
}

impl<S> Runner for Story<S> {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        let mut args = command.consume_args();
        let words: Vec<&str> = std::iter::from_fn(|| args.next_pos()).collect();
        args.reject_next()?;
        (self.step)(&mut self.state, &command.name, &words)
    }
}
