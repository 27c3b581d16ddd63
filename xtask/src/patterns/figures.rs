//! The figures that READMEs repeat, compared with `benches/peers/recorded.txt`.
//!
//! The section `Comparison` of a README may have an extract of the results. Its columns have the
//! names of the results, or it has one column for each peer, with the ratios:
//!
//! ```text
//! | operation | ours | unit |         | operation | raft 0.7.0 | raft-io 1.0.0 |
//! |---|---:|---|                     |---|---:|---:|
//! | jump, 100,000 keys | 39 | ns |    | linearizable read | 2.9 | 0.5 |
//! ```

use std::collections::BTreeMap;

use crate::tree::{Package, Tree};

/// Returns the numbers in the comparisons of READMEs that the results do not have.
pub(super) fn findings(tree: &Tree) -> Vec<String> {
    let finding = |it: Stale| format!("{}:{}: {RESULTS} has no {}", it.path, it.line, it.figure);
    stale(tree).into_iter().map(finding).collect()
}

/// Returns the READMEs with stale numbers by their paths, with the recorded numbers in their place.
pub(crate) fn corrected(tree: &Tree) -> BTreeMap<String, String> {
    let mut readmes = BTreeMap::new();
    for Stale { path, line, column, correction, .. } in stale(tree) {
        let Some(correction) = correction else { continue };
        let original = tree.text(&path).unwrap_or_default();
        let text = readmes.entry(path).or_insert_with(|| original.to_owned());

        let mut lines: Vec<_> = text.split('\n').map(str::to_owned).collect();
        let mut cells: Vec<_> = lines[line - 1].split('|').map(str::to_owned).collect();
        // The first piece is the empty one before the table.
        cells[column + 1] = format!(" {correction} ");
        lines[line - 1] = cells.join("|");
        *text = lines.join("\n");
    }
    readmes
}

/// A number in a README that the results do not have.
struct Stale {
    path: String,
    /// Counts from 1.
    line: usize,
    /// Counts from 0.
    column: usize,
    /// The number, with the names of its row and its column.
    figure: String,
    correction: Option<String>,
}

fn stale(tree: &Tree) -> Vec<Stale> {
    let results = tree.text(RESULTS).unwrap_or_default();
    let mut stale = Vec::new();
    for package in tree.packages().filter(Package::is_published) {
        let path = format!("{}/README.md", package.dir);
        let found = tables(results, package.dir);
        for table in tables(tree.text(&path).unwrap_or_default(), "Comparison") {
            stale.extend(table.stale(&path, &found));
        }
    }
    stale
}

struct Table<'a> {
    header: Vec<&'a str>,
    /// Each row with the number of its line.
    rows: Vec<(usize, Vec<&'a str>)>,
}

impl<'a> Table<'a> {
    /// Returns the numbers in this table of a README that `results` do not have.
    fn stale(&self, path: &str, results: &[Table<'_>]) -> Vec<Stale> {
        let mut stale = Vec::new();
        for (line, row) in &self.rows {
            for (column, (name, cell)) in self.header.iter().zip(row).enumerate() {
                let values: Vec<_> =
                    results.iter().flat_map(|it| it.values(self, row, name)).collect();
                if !is_number(cell) || values.iter().any(|value| is_rounded(value, cell)) {
                    continue;
                }

                // Only speeds vary between runs. A changed count of losses needs a reader.
                let correction = match values[..] {
                    [value] if self.header[0] == "operation" => {
                        number(value).map(|it| format!("{it:.*}", decimals(cell)))
                    }
                    _ => None,
                };
                let figure = format!("{cell} for `{}`, `{name}`", row[0]);
                stale.push(Stale {
                    path: path.to_owned(),
                    line: *line,
                    column,
                    figure,
                    correction,
                });
            }
        }
        stale
    }

    /// Returns the results that the column `name` of the `row` of a README may repeat.
    fn values(&self, readme: &Table<'_>, row: &[&str], name: &str) -> Vec<&'a str> {
        let is_extract = self.header.contains(&name);
        let is_same = |result: &[&'a str]| {
            if !is_extract {
                return cell(self, result, "operation") == Some(row[0])
                    && cell(self, result, "compared with") == Some(name);
            }
            // Texts identify the row. Columns that only the README has are remarks.
            let mut texts = readme.header.iter().zip(row).filter(|(_, it)| !is_number(it));
            cell(self, result, readme.header[0]).is_some()
                && texts.all(|(name, it)| cell(self, result, name).is_none_or(|cell| cell == *it))
        };
        let column = if is_extract { name } else { "ratio" };
        let rows = self.rows.iter().filter(|(_, result)| is_same(result));
        rows.filter_map(|(_, result)| cell(self, result, column)).collect()
    }
}

fn cell<'a>(table: &Table<'_>, row: &[&'a str], name: &str) -> Option<&'a str> {
    let column = table.header.iter().position(|it| *it == name)?;
    row.get(column).copied()
}

/// Returns the tables in the section `title` of a document.
fn tables<'a>(text: &'a str, title: &str) -> Vec<Table<'a>> {
    let mut tables: Vec<Table<'a>> = Vec::new();
    let mut is_inside = false;
    let mut is_table = false;
    for (index, line) in text.lines().enumerate() {
        if let Some(heading) = line.strip_prefix("## ") {
            is_inside = heading == title;
        }
        let inner = line.strip_prefix('|').and_then(|it| it.strip_suffix('|'));
        let Some(inner) = inner.filter(|_| is_inside) else {
            is_table = false;
            continue;
        };
        let cells = inner.split('|').map(str::trim).collect();
        match tables.last_mut().filter(|_| is_table) {
            Some(table) if !inner.starts_with("---") => table.rows.push((index + 1, cells)),
            Some(_) => {}
            None => tables.push(Table { header: cells, rows: Vec::new() }),
        }
        is_table = true;
    }
    tables
}

fn number(cell: &str) -> Option<f64> {
    cell.replace(',', "").parse().ok()
}

fn is_number(cell: &str) -> bool {
    number(cell).is_some()
}

/// Returns whether `short` is `value`, rounded to as many decimals as `short` has.
fn is_rounded(value: &str, short: &str) -> bool {
    let last_digit = 0.1_f64.powi(i32::try_from(decimals(short)).unwrap_or(i32::MAX));
    let difference = number(value).zip(number(short)).map(|(value, short)| (value - short).abs());
    // Results are rounded as well, so a half may have been rounded up or down.
    difference.is_some_and(|it| it <= 0.5001 * last_digit)
}

fn decimals(cell: &str) -> usize {
    cell.split_once('.').map_or(0, |(_, decimals)| decimals.len())
}

const RESULTS: &str = crate::peers::RECORDED;

#[cfg(test)]
mod tests {
    use super::*;

    const FOUND: &str = "## log\n\n\
        | family | operation | compared with | ours | theirs | ratio |\n\
        |---|---|---|---:|---:|---:|\n\
        | log | read | peer 1.0 | 7.52 | 21.8 | 2.90 |\n\
        | log | read | other 2.0 | 7.52 | 3.8 | 0.51 |\n\n\
        | log | end | silent |\n|---|---|---:|\n| peer 1.0 | closed | 12864 |\n\n\
        ## clocks\n\n| operation | ours |\n|---|---|\n| read | 9 |\n";

    fn found(table: &str) -> Vec<String> {
        findings(&tree(table))
    }

    fn tree(table: &str) -> Tree {
        let outside = "| a |\n|---|\n| 3 |\n";
        let readme = format!("# log\n\n{outside}\n## Comparison\n\n{table}\n## Features\n");
        let manifest = ("log/Cargo.toml", "[package]\nname = \"quorate-log\"\n");
        Tree::of(&[manifest, ("log/README.md", &readme), (RESULTS, FOUND)])
    }

    #[test]
    fn only_stale_speeds_are_corrected() {
        let speeds = |row| tree(&format!("| operation | peer 1.0 | other 2.0 |\n|---|\n{row}\n"));
        let readmes = corrected(&speeds("| read | 1.00 | 1.0 |"));
        let expected = speeds("| read | 2.90 | 0.5 |");
        assert_eq!(Some(readmes["log/README.md"].as_str()), expected.text("log/README.md"));

        assert!(corrected(&expected).is_empty());
        assert!(corrected(&tree("| log | silent |\n|---|\n| peer 1.0 | 0 |\n")).is_empty());
    }

    #[test]
    fn extracts_of_the_results_are_accepted() {
        for table in [
            "| operation | ours | unit |\n|---|---:|---|\n| read | 8 | ns |\n",
            "| operation | ours |\n|---|---:|\n| read | 7.5 |\n",
            "| operation | peer 1.0 | other 2.0 |\n|---|---:|---:|\n| read | 2.9 | 0.5 |\n",
            "| operation | peer 1.0 | third 1.0 |\n|---|---:|---:|\n| read | 2.9 | - |\n",
            "| log | end | silent | remark |\n|---|---|---:|---|\n\
             | peer 1.0 | closed | 12,864 | bad |\n",
        ] {
            assert_eq!(found(table), [""; 0], "{table}");
        }
    }

    #[test]
    fn every_other_number_is_found() {
        for (table, what) in [
            ("| operation | ours |\n|---|---:|\n| read | 7 |\n", "no 7 for `read`, `ours`"),
            ("| operation | ours |\n|---|---:|\n| write | 8 |\n", "no 8 for `write`, `ours`"),
            ("| operation | ours |\n|---|---:|\n| read | 9 |\n", "no 9 for `read`, `ours`"),
            ("| operation | peer 1.0 |\n|---|---:|\n| read | 0.5 |\n", "no 0.5 for `read`"),
            ("| operation | speed |\n|---|---:|\n| read | 2.9 |\n", "no 2.9 for `read`, `speed`"),
            ("| call | ours |\n|---|---:|\n| read | 7.5 |\n", "no 7.5 for `read`, `ours`"),
            ("| log | end | silent |\n|---|---|---:|\n| peer 1.0 | killed | 12864 |\n", "no 12864"),
        ] {
            let findings = found(table);
            assert_eq!(findings.len(), 1, "{table} {findings:?}");
            assert!(findings[0].starts_with("log/README.md:11: "), "{findings:?}");
            assert!(findings[0].contains(what), "{findings:?}");
        }
    }
}
