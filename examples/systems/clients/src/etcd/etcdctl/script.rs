//! Parses `commands.txt`, whose first lines describe the format.

/// One command of `etcdctl`, with its expected result.
#[derive(Default)]
pub(super) struct Case<'a> {
    pub(super) command: &'a str,
    /// A part of the error line, or `None` if the command succeeds.
    pub(super) failure: Option<&'a str>,
    pub(super) steps: Vec<Step<'a>>,
    pub(super) is_interrupted: bool,
    pub(super) defines: Option<&'a str>,
    pub(super) only: Option<&'a str>,
    pub(super) is_unordered: bool,
    pub(super) varying_columns: Vec<usize>,
    pub(super) difference: Option<Difference<'a>>,
}

/// An action while the command runs.
pub(super) enum Step<'a> {
    Input(&'a str),
    Await(&'a str),
    Pause,
    Run(&'a str),
    Poll(&'a str),
    Rival(&'a str),
}

/// An intended difference from etcd.
pub(super) struct Difference<'a> {
    pub(super) reason: &'a str,
    /// A part of the output with `mini-etcd`.
    pub(super) text: &'a str,
}

impl<'a> Case<'a> {
    pub(super) fn name(&self) -> String {
        let mut name = self.command.to_owned();
        if let Some(Step::Input(text)) = self.steps.first() {
            name += &format!(" < {text}");
        }
        if let Some(text) = self.failure {
            name += &format!(" => {text}");
        }
        name
    }

    fn add_directive(&mut self, word: &str, rest: &'a str) -> Result<(), &'static str> {
        match word {
            "input" => self.steps.push(Step::Input(rest)),
            "await" => self.steps.push(Step::Await(rest)),
            "pause" => self.steps.push(Step::Pause),
            "run" => self.steps.push(Step::Run(rest)),
            "poll" => self.steps.push(Step::Poll(rest)),
            "rival" => self.steps.push(Step::Rival(rest)),
            "interrupt" => self.is_interrupted = true,
            "defines" => self.defines = Some(rest),
            "only" => self.only = Some(rest),
            "unordered" => self.is_unordered = true,
            "varying" => {
                for column in rest.split(' ') {
                    self.varying_columns.push(column.parse().map_err(|_| "expected a number")?);
                }
            }
            "differs" => {
                let (reason, text) = rest.split_once(" => ").ok_or("expected =>")?;
                self.difference = Some(Difference { reason, text });
            }
            _ => return Err("unknown directive"),
        }
        Ok(())
    }
}

pub(super) fn parse(text: &str) -> Result<Vec<Case<'_>>, String> {
    let mut cases = Vec::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        parse_line(line, &mut cases).map_err(|why| format!("commands.txt:{}: {why}", index + 1))?;
    }
    Ok(cases)
}

fn parse_line<'a>(line: &'a str, cases: &mut Vec<Case<'a>>) -> Result<(), &'static str> {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    match word {
        "" | "#" => {}
        "ok" => cases.push(Case { command: rest, ..Case::default() }),
        "fails" => {
            let (command, text) = rest.split_once(" => ").ok_or("expected =>")?;
            cases.push(Case { command, failure: Some(text), ..Case::default() });
        }
        _ => cases.last_mut().ok_or("expected a command")?.add_directive(word, rest)?,
    }
    Ok(())
}

pub(super) const COMMANDS: &str = include_str!("commands.txt");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_script_is_valid_and_mistakes_are_refused() {
        assert!(parse(COMMANDS).expect("the script is valid").len() >= 100);
        for text in ["pause", "fails get a", "ok get a\n  sorted", "ok get a\n  varying x"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
