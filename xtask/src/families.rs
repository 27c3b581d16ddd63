//! The eight families of patterns, and the first programs in their READMEs.

use std::fs;
use std::path::Path;

/// The crate of one family.
#[derive(Clone, Copy)]
pub(crate) struct Family {
    pub(crate) directory: &'static str,
    /// The README begins with this many programs, one for each pattern. They need no other crate.
    program_count: usize,
}

impl Family {
    /// Returns the first programs of the README.
    pub(crate) fn first_programs(self, root: &Path) -> Result<Vec<String>, String> {
        let path = format!("{}/README.md", self.directory);
        let readme = fs::read_to_string(root.join(&path));
        let readme = readme.map_err(|error| format!("{path}: {error}"))?;

        // These open with a program that needs tokio. `outside` runs it by itself.
        let skipped = usize::from(matches!(self.directory, "consensus" | "transactions"));
        let mut programs = Vec::new();
        for block in readme.split("```rust").skip(1 + skipped).take(self.program_count) {
            let lines = block.lines().skip(1).take_while(|line| *line != "```");
            programs.push(Vec::from_iter(lines).join("\n"));
        }

        if programs.len() < self.program_count {
            return Err(format!("{path} needs {} programs", self.program_count));
        }
        Ok(programs)
    }
}

pub(crate) const FAMILIES: [Family; 8] = [
    Family { directory: "wal", program_count: 1 },
    Family { directory: "consensus", program_count: 1 },
    Family { directory: "clocks", program_count: 3 },
    Family { directory: "crdt", program_count: 3 },
    Family { directory: "membership", program_count: 3 },
    Family { directory: "partitioning", program_count: 2 },
    Family { directory: "transactions", program_count: 1 },
    Family { directory: "resilience", program_count: 3 },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_program_has_at_most_twelve_lines() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for family in FAMILIES {
            for program in family.first_programs(&root).unwrap() {
                assert!(program.contains("fn main("), "{program}");
                assert!(program.lines().count() <= 12, "{program}");
            }
        }
    }
}
