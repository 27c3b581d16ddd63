//! Uses the crates as people do who have no checkout: as git dependencies, installed, and as
//! packages.

mod tutorial;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::postgres::Server;

use crate::families::{FAMILIES, Family};
use crate::metadata::Metadata;
use crate::shell;

/// Follows the tutorial. Unless `only_tutorial` is set, also runs the first programs of the READMEs
/// in empty directories, installs `kv` and `quorate`, and builds the package of each published
/// crate. Only the packages contain changes of the code that are not committed.
///
/// # Errors
///
/// If a command fails, or if a program prints something other than its page says.
pub fn run(root: &Path, only_tutorial: bool) -> Result<(), String> {
    let metadata = Metadata::read(root)?;
    let target = metadata.target_directory.join("outside");
    // Inside of the checkout, cargo would use its workspace.
    let folder = std::env::temp_dir().join(format!("quorate-outside-{}", std::process::id()));
    let outside = Outside { url: format!("file://{}", root.display()), target, folder };

    let mut result = outside.within("tutorial").run_tutorial(root);
    if result.is_ok() && !only_tutorial {
        result = outside.within("poll").run_readmes(root);
    }
    // An error here only leaves temporary files.
    _ = fs::remove_dir_all(&outside.folder);
    result?;

    if only_tutorial { Ok(()) } else { build_packages(root, &metadata) }
}

fn build_packages(root: &Path, metadata: &Metadata) -> Result<(), String> {
    let place = metadata.target_directory.join("outside/packages");
    forget_packages(&place);
    let mut package = shell::cargo(root);
    package.env("CARGO_TARGET_DIR", place).envs(LEAN_BUILDS);
    package.args(["package", "--workspace", "--quiet", "--allow-dirty"]);
    expect("cargo package", &mut package)?;
    println!(
        "outside: the tutorial, the programs of the READMEs, kv, quorate and {} packages",
        metadata.published().count()
    );
    Ok(())
}

/// Removes what cargo has kept of earlier packages: their sources, and what was built from them in
/// `place`. As long as the version is the same, it would use these instead of the present ones.
fn forget_packages(place: &Path) {
    // It may not exist.
    _ = fs::remove_dir_all(place);
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo"))).unwrap_or_default();
    let folders = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    // The name of a registry begins with its host, which a folder does not have.
    for registry in folders(&home.join("registry/src")).filter(|it| begins(it, "-")) {
        for package in folders(&registry.path()).filter(|it| begins(it, "quorate-")) {
            // If this fails, the packages do not build, or are as they were.
            _ = fs::remove_dir_all(package.path());
        }
    }
}

fn begins(entry: &fs::DirEntry, with: &str) -> bool {
    entry.file_name().to_string_lossy().starts_with(with)
}

#[derive(Clone)]
struct Outside {
    url: String,
    target: PathBuf,
    folder: PathBuf,
}

impl Outside {
    fn within(&self, name: &str) -> Self {
        Self { folder: self.folder.join(name), ..self.clone() }
    }

    fn run_tutorial(&self, root: &Path) -> Result<(), String> {
        let page = fs::read_to_string(root.join("docs/tutorial.md"));
        let page = page.map_err(|error| format!("docs/tutorial.md: {error}"))?;

        let mut bash = Command::new("bash");
        shell::forget_own_package(&mut bash);
        bash.env("URL", &self.url).env("CARGO_TARGET_DIR", &self.target).envs(LEAN_BUILDS);
        tutorial::follow(&page, bash, &self.folder)
    }

    fn run_readmes(&self, root: &Path) -> Result<(), String> {
        self.run_readme(root)?;
        self.install()?;
        for family in FAMILIES {
            self.within(family.directory).run_family(root, family)?;
        }

        self.within("disk").run_readme(&root.join("crates/redb"))?;
        self.within("rooms").run_readme(&root.join("crates/shards"))?;
        self.within("orders").run_replication(root)?;
        self.within("carts").run_host(root)?;
        self.within("sums").run_raft(root)?;
        self.within("flights").run_saga(root)?;
        self.within("trips").run_postgres(root)?;
        self.within("billing").run_bucket(root)
    }

    /// Makes a package from the commands and the first program in the file `page`.
    fn create(&self, page: &Path) -> Result<(), String> {
        let readme = fs::read_to_string(page);
        let readme = readme.map_err(|error| format!("{}: {error}", page.display()))?;
        let front = Front::read(&readme)?;
        self.init()?;
        for line in front.commands {
            let line = line.replace("URL", &self.url);
            let words: Vec<&str> = line.split(' ').skip(1).collect();
            expect(&line, self.cargo(&words).arg("--quiet"))?;
        }
        self.write_main(front.program)
    }

    /// Makes an empty package.
    fn init(&self) -> Result<(), String> {
        let created = fs::create_dir_all(&self.folder);
        created.map_err(|error| format!("{}: {error}", self.folder.display()))?;

        // Packages with one name would share their files in the target directory.
        let name = self.folder.file_name().unwrap_or_default().to_string_lossy();
        expect("cargo init", self.cargo(&["init", "--quiet", "--vcs", "none", "--name", &name]))
    }

    fn write_main(&self, program: &str) -> Result<(), String> {
        let path = self.folder.join("src/main.rs");
        fs::write(&path, program).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Runs the first programs of a family twice, with its crate as their only dependency.
    fn run_family(&self, root: &Path, family: Family) -> Result<(), String> {
        let name = format!("quorate-{}", family.directory);
        self.init()?;
        expect("cargo add", self.cargo(&["add", "--quiet", &name, "--git", &self.url]))?;
        if shell::output(&mut self.cargo(&["tree", "--quiet"]))?.contains(" tokio v") {
            return Err(format!("{name} depends on tokio with its default features"));
        }

        for program in family.first_programs(root)? {
            self.write_main(&program)?;
            for run in 1..=2 {
                expect(
                    &format!("run {run} of a program of {name}"),
                    self.cargo(&["run", "--quiet"]),
                )?;
            }
        }
        Ok(())
    }

    fn run_raft(&self, root: &Path) -> Result<(), String> {
        self.create(&root.join("consensus/README.md"))?;
        self.run_twice(|_| String::new())
    }

    fn run_saga(&self, root: &Path) -> Result<(), String> {
        self.create(&root.join("transactions/README.md"))?;
        self.run_twice(|run| {
            if run == 1 { "booking Oslo\nseat 14A\n" } else { "seat 14A\n" }.into()
        })
    }

    fn run_bucket(&self, root: &Path) -> Result<(), String> {
        self.create(&root.join("crates/object-store/README.md"))?;
        self.run_twice(|_| "Entry { index: 1, data: b\"order 17\" }\n".to_owned())
    }

    fn run_postgres(&self, root: &Path) -> Result<(), String> {
        let Some(server) = Server::start() else { return Ok(()) };
        self.create(&root.join("crates/postgres/README.md"))?;
        for run in 1..=2 {
            let mut command = self.cargo(&["run", "--quiet"]);
            let (is_good, output) =
                shell::shown(command.env("DATABASE_URL", server.url("postgres")))
                    .map_err(|error| format!("cargo cannot be started: {error}"))?;
            let expected = format!(
                "trip {run}: the step card was refused: card declined\n\
                 event for order {run}: created\n"
            );
            if !is_good || output != expected {
                return Err(format!("run {run} of the program for PostgreSQL printed {output:?}"));
            }
        }
        Ok(())
    }

    fn run_readme(&self, root: &Path) -> Result<(), String> {
        self.create(&root.join("README.md"))?;
        self.run_twice(|votes| format!("votes for tea: {votes}, seen by node 3: {votes}\n"))
    }

    fn run_host(&self, root: &Path) -> Result<(), String> {
        self.create(&root.join("crates/quorate/src/host.md"))?;
        for run in 1..=2 {
            let status = shell::output(&mut self.cargo(&["run", "--quiet"]))?;
            if !status.contains("carts: ready") {
                return Err(format!("run {run} of the program of the host printed {status:?}"));
            }
        }
        Ok(())
    }

    fn run_replication(&self, root: &Path) -> Result<(), String> {
        let page = root.join("crates/quorate/src/replication/manual.md");
        self.create(&page)?;
        self.run_twice(|run| format!("entry {} at node 3: b\"payment 4\"\n", 3 * run))?;

        // The last program of the page is that of the store.
        let readme = fs::read_to_string(page).map_err(|it| it.to_string())?;
        let block = readme.rsplit_once("```rust,no_run\n").and_then(|it| it.1.split_once("```"));
        let (program, _) = block.ok_or("the page has no program for the store")?;
        self.write_main(program)?;
        self.run_twice(|_| "[eggs,milk]\n".to_owned())
    }

    fn run_twice(&self, expected: fn(u32) -> String) -> Result<(), String> {
        for run in 1..=2 {
            let (is_good, output) = shell::shown(&mut self.cargo(&["run", "--quiet"]))
                .map_err(|error| format!("cargo cannot be started: {error}"))?;
            if !is_good || output != expected(run) {
                return Err(format!("run {run} of the program printed {output:?}"));
            }
        }
        Ok(())
    }

    fn install(&self) -> Result<(), String> {
        let place = self.folder.display().to_string();
        let install = ["install", "--quiet", "--git", &self.url, "--example", "kv", "quorate-kv"];
        expect("cargo install", self.cargo(&install).args(["--root", &place]))?;
        let mut kv = Command::new(self.folder.join("bin/kv"));
        expect("kv", kv.args(["--json", "--writes", "2000"]))?;
        let install = ["install", "--quiet", "--debug", "--git", &self.url, "quorate-cli"];
        expect("cargo install", self.cargo(&install).args(["--root", &place]))?;
        self.run_tool()
    }

    /// Issues certificates, and recovers a directory that the program of the README has written.
    fn run_tool(&self) -> Result<(), String> {
        let settings = "node = 1\ndata = \"data/1\"\n[peers]\n1 = \"127.0.0.1:7101\"\n";
        fs::write(self.folder.join("node.toml"), settings).map_err(|error| error.to_string())?;
        let certs = "certs --domain poll.example --nodes 1,2,3 --out certs";
        for arguments in [certs, "recover --config node.toml"] {
            let mut quorate = Command::new(self.folder.join("bin/quorate"));
            expect("quorate", quorate.args(arguments.split(' ')).current_dir(&self.folder))?;
        }
        Ok(())
    }

    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut command = shell::cargo(&self.folder);
        command.args(arguments).env("CARGO_TARGET_DIR", &self.target).envs(LEAN_BUILDS);
        command
    }
}

/// The beginning of the README.
#[derive(Debug, PartialEq)]
struct Front<'a> {
    /// The lines with `cargo add`.
    commands: Vec<&'a str>,
    program: &'a str,
}

impl<'a> Front<'a> {
    fn read(readme: &'a str) -> Result<Self, &'static str> {
        let (before, rest) =
            readme.split_once("```rust,no_run\n").ok_or("README.md begins with no program")?;
        let (program, _) = rest.split_once("```\n").ok_or("the program of README.md has no end")?;
        let commands: Vec<_> = before.lines().filter(|it| it.starts_with("cargo add ")).collect();
        if commands.is_empty() {
            return Err("README.md has no `cargo add` before its program");
        }
        Ok(Self { commands, program })
    }
}

fn expect(name: &str, mut command: impl std::borrow::BorrowMut<Command>) -> Result<(), String> {
    match command.borrow_mut().status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{name}: {status}")),
        Err(error) => Err(format!("{name}: {error}")),
    }
}

/// No build is debugged or edited, so these would only cost minutes and gigabytes.
const LEAN_BUILDS: [(&str, &str); 2] =
    [("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_INCREMENTAL", "0")];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_saga_has_at_most_25_lines() {
        let program = Front::read(include_str!("../../transactions/README.md")).unwrap().program;
        assert!(program.contains("Workflows::start") && program.lines().count() <= 25, "{program}");
    }

    #[test]
    fn the_first_program_of_the_readme_is_found() {
        let readme =
            "# A\n```text\ncargo add a\n```\n```rust,no_run\nfn main() {}\n```\ncargo add b\n";
        let front = Front { commands: vec!["cargo add a"], program: "fn main() {}\n" };
        assert_eq!(Front::read(readme), Ok(front));
        assert!(Front::read("```rust\n```\n").is_err());
        assert!(Front::read("```rust,no_run\n```\n").is_err());
    }
}
