//! Prints and counts the results of cases.

use std::fmt::Debug;
use std::path::{Path, PathBuf};

use crate::files;

/// The results of all groups so far.
pub(crate) struct Report {
    /// The parent of the working directories of the groups.
    directory: PathBuf,
    group: String,
    passed: usize,
    failed: usize,
    differences: usize,
}

impl Report {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, group: String::new(), passed: 0, failed: 0, differences: 0 }
    }

    /// Runs `cases` with an empty directory, which is kept only after a failure.
    pub(crate) fn group(
        &mut self,
        name: &str,
        cases: impl FnOnce(&Path, &mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.group = name.to_owned();
        let directory = self.directory.join(name.replace(' ', "-"));
        files::create_empty(&directory)?;
        let failed_before = self.failed;
        if let Err(why) = cases(&directory, self) {
            self.case("the remaining cases cannot run", Err(why));
        }
        if self.failed > failed_before {
            println!("        the logs are in {}", directory.display());
            return Ok(());
        }
        files::remove_directory(&directory)
    }

    pub(crate) fn case(&mut self, name: &str, result: Result<(), String>) {
        match result {
            Ok(()) => {
                self.passed += 1;
                println!("ok      {}: {name}", self.group);
            }
            Err(why) => {
                self.failed += 1;
                println!("FAILED  {}: {name}", self.group);
                for line in why.lines().take(REASON_LINES_MAX) {
                    println!("        {line:.REASON_COLUMNS_MAX$}");
                }
            }
        }
    }

    /// Lists an intended difference from the original server.
    pub(crate) fn difference(&mut self, reason: &str) {
        self.differences += 1;
        println!("differs {}: {reason}", self.group);
    }

    /// Prints the summary. Fails if a case has failed, or none has run.
    pub(crate) fn finish(self) -> Result<(), String> {
        let Self { passed, failed, differences, .. } = self;
        ensure(passed + failed > 0, "no group has such a name")?;
        println!("clients: {passed} passed, {failed} failed, {differences} intended differences");
        ensure(failed == 0, &format!("{failed} of {} cases failed", passed + failed))
    }
}

pub(crate) fn ensure(condition: bool, otherwise: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(otherwise.to_owned()) }
}

pub(crate) fn ensure_equal<T: Debug + PartialEq>(found: T, expected: T) -> Result<(), String> {
    ensure(found == expected, &format!("expected {expected:?}\nfound    {found:?}"))
}

pub(crate) fn ensure_contains(text: &str, part: &str) -> Result<(), String> {
    ensure(text.contains(part), &format!("expected {part:?} in {text:?}"))
}

/// The part of a reason that is printed. The logs have the rest.
const REASON_LINES_MAX: usize = 12;
const REASON_COLUMNS_MAX: usize = 700;
