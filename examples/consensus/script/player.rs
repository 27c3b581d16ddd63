//! Runs the lines of a script or of a transcript, and reports those that fail.

use std::io::{self, BufRead, Write};

use super::story::{CommandResult, Story};

/// The state of one script.
pub(crate) struct Player<'a, W> {
    story: Story,
    out: W,
    report: &'a mut dyn FnMut(String),
}

/// A line of a script, and its number.
struct Line {
    number: usize,
    text: String,
}

/// A command of a transcript that has run.
struct Played {
    number: usize,
    result: CommandResult,
    /// The lines below the command that have been read so far.
    expected: Vec<Line>,
}

impl<'a, W: Write> Player<'a, W> {
    /// Makes a player that prints to `out`, and calls `report` for each line that fails.
    pub(crate) fn new(out: W, report: &'a mut dyn FnMut(String)) -> Self {
        Self { story: Story::default(), out, report }
    }

    /// Runs each command as soon as it is read, so that a user can type them.
    pub(crate) fn play(self, input: impl BufRead) -> io::Result<()> {
        let mut lines = input.lines().zip(1..).map(|(text, number)| {
            let mut text = text?;
            // Some editors write a byte-order mark before the first line.
            if number == 1 && text.starts_with('\u{feff}') {
                text.remove(0);
            }
            // With such line ends, a comment in the first line would hide all commands.
            if text.trim_end().contains('\r') {
                let reason = format!("line {number}: expected LF or CRLF as line end, found CR");
                return Err(io::Error::other(reason));
            }
            Ok(Line { number, text })
        });
        // The first command shows which kind of script this is.
        let mut start = Vec::new();
        let mut is_transcript = false;
        for line in &mut lines {
            let line = line?;
            let first = line.text.trim_start().chars().next();
            start.push(Ok(line));
            if first.is_some_and(|first| first != '#') {
                is_transcript = first == Some('>');
                break;
            }
        }
        let lines = start.into_iter().chain(lines);
        if is_transcript { self.play_transcript(lines) } else { self.play_commands(lines) }
    }

    fn play_commands(mut self, lines: impl Iterator<Item = io::Result<Line>>) -> io::Result<()> {
        for line in lines {
            let Line { number, text } = line?;
            if let Err(error) = self.run(&text)? {
                (self.report)(format!("line {number}: {error}"));
            }
        }
        Ok(())
    }

    fn play_transcript(mut self, lines: impl Iterator<Item = io::Result<Line>>) -> io::Result<()> {
        let mut last: Option<Played> = None;
        for line in lines {
            let line = line?;
            let text = line.text.trim();
            if let Some(command) = text.strip_prefix('>') {
                self.compare(last.take());
                let result = self.run(command.trim_start())?;
                last = Some(Played { number: line.number, result, expected: Vec::new() });
            } else if text.starts_with('#') {
                writeln!(self.out, "{}", line.text)?;
            } else if let Some(played) = &mut last
                && !text.is_empty()
            {
                played.expected.push(line);
            }
        }
        self.compare(last);
        Ok(())
    }

    /// Runs a command, and prints it with its output.
    fn run(&mut self, command: &str) -> io::Result<CommandResult> {
        writeln!(self.out, "> {command}")?;
        let result = self.story.run(command);
        match &result {
            Ok(output) => writeln!(self.out, "{output}")?,
            Err(error) => writeln!(self.out, "error: {error}\n")?,
        }
        Ok(result)
    }

    /// Reports the first difference between the output of a command and the transcript.
    fn compare(&mut self, played: Option<Played>) {
        let Some(Played { number, result, expected }) = played else { return };
        let output = match result {
            // A command that was added by hand has no expected output, and only has to succeed.
            Ok(_) if expected.is_empty() => return,
            Err(error) if expected.is_empty() => {
                return (self.report)(format!("line {number}: {error}"));
            }
            Ok(output) => output,
            // Transcripts also show requests that Raft refuses.
            Err(error) => format!("error: {error}"),
        };
        let mut found = output.lines().map(str::trim).filter(|line| !line.is_empty());
        for Line { number, text } in expected {
            let text = text.trim();
            let difference = match found.next() {
                Some(line) if line == text => continue,
                Some(line) => format!("expected the output `{text}`, found `{line}`"),
                None => format!("`{text}` is not in the output; a command must begin with `>`"),
            };
            return (self.report)(format!("line {number}: {difference}"));
        }
        if let Some(line) = found.next() {
            (self.report)(format!("line {number}: the transcript lacks the output `{line}`"));
        }
    }
}
