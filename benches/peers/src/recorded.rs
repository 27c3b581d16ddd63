//! Writes results to `recorded.txt`. The section of a family has the conditions of its last whole
//! run, its rows, its other results, and its method.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::Command;
use std::{fs, io, thread};

use crate::report::{Results, Row, before_note, method, table};

/// Replaces the section of `family`.
pub fn write_family(family: &str, results: &Results) -> io::Result<()> {
    let mut section = String::from("\n");
    for condition in conditions()? {
        section += &condition.line();
    }
    section += "\n";
    section += &table(&results.rows);
    // Errors of logs have paths of this machine, which are removed.
    section += &results.text.replace(concat!(env!("CARGO_MANIFEST_DIR"), "/"), "");
    section += method(family);

    let mut sections = read()?;
    sections.insert(family.to_owned(), section);
    write(&sections)
}

/// Replaces or adds `rows` in the section of `family`, and rewrites the text on their method.
pub fn write_rows(family: &str, rows: &[Row]) -> io::Result<()> {
    let conditions = conditions()?;
    let mut sections = read()?;
    let merged = sections.get(family).and_then(|old| merge(family, old, rows, &conditions));
    let missing = || io::Error::other(format!("`{family}` is not recorded: run the whole family"));
    sections.insert(family.to_owned(), merged.ok_or_else(missing)?);
    write(&sections)
}

/// Returns `None` if the section has no rows or no method.
fn merge(family: &str, section: &str, rows: &[Row], conditions: &[Condition]) -> Option<String> {
    let (results, _method) = section.split_once(&format!("\n- `{family}`"))?;
    let mut lines: Vec<String> = results.lines().map(str::to_owned).collect();

    // The head of the section stays true for the other rows, so new rows state what differs.
    let changed = conditions.iter().filter(|it| !section.contains(&it.line()));
    let changed: Vec<&str> = changed.map(|it| it.value.as_str()).collect();

    for mut row in rows.iter().cloned() {
        if !changed.is_empty() {
            row.note = before_note(&format!("measured: {}", changed.join(", ")), &row.note);
        }
        // Rows match without the version of the peer, which may have changed.
        let start = format!("| {family} | {} | {} ", row.row, row.peer);
        if let Some(line) = lines.iter_mut().find(|line| line.starts_with(&start)) {
            *line = row.line();
        } else {
            let last = lines.iter().rposition(|line| line.starts_with(&format!("| {family} |")))?;
            lines.insert(last + 1, row.line());
        }
    }
    Some(lines.join("\n") + "\n" + method(family))
}

/// Returns the sections by the names of their families.
fn read() -> io::Result<BTreeMap<String, String>> {
    let text = fs::read_to_string(PATH)?;
    let sections = text.split(SECTION).skip(1).filter_map(|it| it.split_once('\n'));
    Ok(sections.map(|(name, section)| (name.to_owned(), section.to_owned())).collect())
}

fn write(sections: &BTreeMap<String, String>) -> io::Result<()> {
    let mut text = String::from(HEAD);
    for (name, section) in sections {
        _ = write!(text, "{SECTION}{name}\n{}\n", section.trim_end());
    }
    fs::write(PATH, text)
}

/// A circumstance of a run that affects its figures.
struct Condition {
    name: &'static str,
    value: String,
}

impl Condition {
    fn line(&self) -> String {
        format!("- {}: {}\n", self.name, self.value)
    }
}

fn conditions() -> io::Result<[Condition; 3]> {
    let processors = thread::available_parallelism()?;
    Ok([
        Condition { name: "Machine", value: format!("{processors} processors, {}", machine()) },
        Condition { name: "Compiler", value: output("rustc", &["--version"]) },
        Condition { name: "Date", value: output("date", &["-u", "+%Y-%m-%d"]) },
    ])
}

/// Returns the model of the processor, the file system and the operating system.
fn machine() -> String {
    let processors = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = processors.lines().find_map(|line| line.strip_prefix("model name"));
    let model = model.map_or("unknown processor", |it| it.trim_start_matches([' ', '\t', ':']));
    let here = env!("CARGO_MANIFEST_DIR");
    let system = output("stat", &["-f", "-c", "%T", here]);
    format!("{model}, file system {system}, {}", output("uname", &["-s"]))
}

fn output(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().ok();
    output.filter(|it| it.status.success()).map_or_else(
        || "unknown".to_owned(),
        |it| String::from_utf8_lossy(&it.stdout).trim().to_owned(),
    )
}

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/recorded.txt");

const HEAD: &str = "\
The measurements of `cargo xtask peers`, with their targets. RESULTS.md is made from this file.
";

/// The start of the heading of a family.
const SECTION: &str = "\n## ";
