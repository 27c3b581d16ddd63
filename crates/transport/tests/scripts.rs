//! Runs the scripts in `tests/scripts/<module>/`. A script has commands and their expected output.
//! `at 5s` sets the time in every module.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-transport scripts::` writes the present output into
//! the scripts. Compare the diff with the documentation before you commit it.

use std::error::Error;
use std::str::FromStr;
use std::time::Duration;

use goldenscript::{ArgumentConsumer, Command, Context, Runner};
use quorate_core::Instant;
use quorate_sim::check_stories;

#[path = "stories/connection.rs"]
mod connection;
#[path = "stories/frames.rs"]
mod frames;
#[path = "stories/link.rs"]
mod link;
#[path = "stories/patterns.rs"]
mod patterns;

type Result<T = String> = std::result::Result<T, Box<dyn Error>>;
type Arguments<'a> = ArgumentConsumer<'a>;

/// Runs the commands of one module. The verb `at` arrives with the new time, and without arguments.
trait Interpreter {
    fn execute(&mut self, now: Instant, verb: &str, args: &mut Arguments<'_>) -> Result;
}

struct Story {
    interpreter: Box<dyn Interpreter>,
    now: Instant,
}

impl Runner for Story {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result {
        let mut args = command.consume_args();
        if command.name == "at" {
            let at = Instant::default() + duration(word(&mut args)?)?;
            if at < self.now {
                return Err("time cannot run backwards".into());
            }
            self.now = at;
        }
        let output = self.interpreter.execute(self.now, &command.name, &mut args)?;
        args.reject_next()?;
        Ok(output)
    }
}

fn word<'a>(args: &mut Arguments<'a>) -> Result<&'a str> {
    Ok(args.next_pos().ok_or("an argument is missing")?)
}

/// Reads the argument `key=value`.
fn setting<T: FromStr<Err: Error + 'static>>(
    args: &mut Arguments<'_>,
    key: &str,
) -> Result<Option<T>> {
    Ok(args.take_key(key).map(str::parse).transpose()?)
}

fn time_setting(args: &mut Arguments<'_>, key: &str) -> Result<Option<Duration>> {
    args.take_key(key).map(duration).transpose()
}

/// Reads `5s`, `1.5s`, `20ms` or `300us`.
fn duration(text: &str) -> Result<Duration> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let per_second = match &text[number.len()..] {
        "s" => 1,
        "ms" => 1000,
        "us" => 1_000_000,
        _ => return Err(format!("{text} is not a time such as 5s or 20ms").into()),
    };
    Ok(Duration::try_from_secs_f64(number.parse()?)? / per_second)
}

fn unknown(verb: &str) -> Result {
    Err(format!("unknown command: {verb}").into())
}

#[test]
fn every_script_has_the_expected_output() {
    check_stories(|place, text| {
        let interpreter: Box<dyn Interpreter> = match place.split('/').next().unwrap_or_default() {
            "waiting_list" => Box::new(patterns::List::default()),
            "batch" => Box::new(patterns::Batches::default()),
            "pipeline" => Box::new(patterns::Window::default()),
            "frame" => Box::new(frames::Stream::default()),
            "connection" => Box::new(connection::Pair::default()),
            module => return Err(format!("no commands for {module}")),
        };
        let mut story = Story { interpreter, now: Instant::default() };
        goldenscript::generate(&mut story, text).map_err(|error| error.to_string())
    });
}
