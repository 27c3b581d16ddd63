//! Builds the programs of the user docs of the last release with today's crates.
//!
//! The release is exported from git, and the patches in `xtask/compat/upgrade` are applied to it.
//! Its workspace then gets these members in place of its crates:
//!
//! - A package for each README and for the tutorial, with the dependencies that the page adds.
//! - The packages in `examples`. Only the programs that the book shows are built, which include
//!   some of each family.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use toml::{Table, Value};

use super::build::Builder;
use super::cases::Report;
use super::files::{self, succeed};
use super::release::Release;
use crate::metadata::{Metadata, Package};

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) {
    report.run(&format!("docs of {}", Release::LAST), || {
        let workspace = builder.export(Release::LAST, "docs")?;
        let patches = apply_patches(&builder.root.join("xtask/compat/upgrade"), &workspace)?;
        let targets = write_workspace(builder, &workspace)?;

        let mut cargo = builder.cargo(&workspace);
        cargo.args(["build", "--quiet", "--keep-going", "--workspace"]).args(&targets);
        succeed(&mut cargo).map_err(|why| {
            format!("{why}. Keep the API, or add an upgrade step to the changelog, and its patch")
        })?;
        Ok(format!("{} programs build, after {patches} patches", targets.len()))
    });
}

/// Applies the patches in the order of their names, and returns their number.
fn apply_patches(directory: &Path, workspace: &Path) -> Result<usize, String> {
    let mut patches = files::list(directory)?;
    patches.retain(|path| path.extension().is_some_and(|extension| extension == "patch"));
    for patch in &patches {
        let mut git = Command::new("git");
        // Inside of the checkout, git would look for the files at its root, and skip them.
        git.env("GIT_CEILING_DIRECTORIES", workspace.parent().unwrap_or(workspace));
        succeed(git.current_dir(workspace).arg("apply").arg(patch))
            .map_err(|why| format!("{} does not apply: {why}", patch.display()))?;
    }
    Ok(patches.len())
}

/// Replaces the members of `workspace`, and returns the arguments that select their programs.
fn write_workspace(builder: &Builder<'_>, workspace: &Path) -> Result<BTreeSet<String>, String> {
    let today = Metadata::read(builder.root)?;
    let mut members = Vec::new();
    let mut targets = BTreeSet::new();

    let mut pages = vec![workspace.join("README.md"), workspace.join("docs/tutorial.md")];
    pages.extend(files::list(workspace)?.iter().map(|directory| directory.join("README.md")));
    for page in pages.iter().filter(|page| page.exists()) {
        let directory = page.parent().and_then(Path::file_name).unwrap_or_default();
        let name = if page.ends_with("tutorial.md") {
            TUTORIAL_PACKAGE.to_owned()
        } else {
            format!("readme-in-{}", directory.display())
        };
        let package = workspace.join("pages").join(&name);
        let programs = write_package(&files::read(page)?, &name, &package, &today)?;
        if !programs.is_empty() {
            members.push(format!("pages/{name}"));
            targets.extend(programs);
        }
    }

    for directory in EXAMPLES {
        files::edit_toml(&workspace.join(directory).join("Cargo.toml"), |manifest| {
            use_todays_crates(manifest, &today);
            // One package belongs to the workspace of the systems.
            manifest["package"].as_table_mut().and_then(|package| package.remove("workspace"));
        })?;
        members.push(directory.to_owned());
    }
    files::edit_toml(&workspace.join("Cargo.toml"), |manifest| {
        let Some(table) = manifest["workspace"].as_table_mut() else { return };
        use_todays_crates(table, &today);
        table.insert("members".to_owned(), members.into());
        table.remove("default-members");
    })?;
    files::copy(&builder.root.join("Cargo.lock"), &workspace.join("Cargo.lock"))?;

    targets.extend(programs_of_book(workspace)?);
    Ok(targets)
}

/// Writes the programs of a `page` to a `package`, and returns the arguments that select them.
fn write_package(
    page: &str,
    name: &str,
    package: &Path,
    today: &Metadata,
) -> Result<Vec<String>, String> {
    let mut targets = Vec::new();
    for (start, _) in page.match_indices("\n```rust") {
        let lines = page[start..].lines().skip(2).take_while(|line| *line != "```");
        let code = Vec::from_iter(lines).join("\n");

        // The tutorial names the file of each block. Each version of `main.rs` is a program.
        let introduction = page[..start].trim_end();
        let program = format!("{name}-{}", targets.len() + 1);
        let path = if introduction.ends_with("`src/lib.rs`:") {
            "src/lib.rs".to_owned()
        } else if code.contains("fn main(") {
            targets.push(format!("--example={program}"));
            format!("examples/{program}.rs")
        } else {
            targets.push(format!("--test={program}"));
            format!("tests/{program}.rs")
        };
        files::write(&package.join(path), &code)?;
    }

    let mut manifest = toml::toml! { [package] name = name edition = "2024" };
    manifest.insert("dependencies".to_owned(), dependencies_of(page).into());
    use_todays_crates(&mut manifest, today);
    files::write(&package.join("Cargo.toml"), &manifest.to_string())?;
    Ok(targets)
}

/// Returns the dependencies that the lines with `cargo add` in `page` give a package.
fn dependencies_of(page: &str) -> Table {
    let mut features_of: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for arguments in page.lines().filter_map(|line| line.strip_prefix("cargo add ")) {
        let features = arguments.split_once("--features ").map(|(_, list)| list.split(','));
        for name in arguments.split(' ').take_while(|word| !word.starts_with("--")) {
            features_of.entry(name).or_default().extend(features.clone().into_iter().flatten());
        }
    }

    let mut dependencies = Table::new();
    for (name, features) in features_of {
        let (name, version) = name.split_once('@').unwrap_or((name, "*"));
        let dependency = toml::toml! { version = version features = features };
        dependencies.insert(name.to_owned(), dependency.into());
    }
    dependencies
}

/// Points the dependencies on our crates at today's. Cargo reports a crate that is gone.
fn use_todays_crates(manifest: &mut Table, today: &Metadata) {
    for (kind, dependencies) in manifest.iter_mut() {
        let Some(dependencies) = dependencies.as_table_mut() else { continue };
        for (name, dependency) in dependencies {
            let Some(dependency) = dependency.as_table_mut() else { continue };
            let is_ours = kind.ends_with("dependencies") && name.starts_with("quorate");
            let is_example = matches!(name.as_str(), "quorate-kv" | "quorate-examples");
            if !is_ours || is_example || dependency.contains_key("workspace") {
                continue;
            }

            let package = today.packages.iter().find(|package| package.name == *name);
            let path = package.map_or(Path::new("this-crate-is-gone"), Package::folder);
            dependency.remove("version");
            dependency.insert("path".to_owned(), Value::from(path.display().to_string()));
        }
    }
}

/// Returns the arguments that select the programs of which the book shows excerpts.
fn programs_of_book(workspace: &Path) -> Result<Vec<String>, String> {
    let mut sources = BTreeSet::new();
    for page in files::list(&workspace.join("docs/book"))? {
        if page.extension().is_some_and(|extension| extension == "md") {
            for marker in files::read(&page)?.split("<!-- code: ").skip(1) {
                sources.extend(marker.split(' ').next().map(|path| workspace.join(path)));
            }
        }
    }

    let metadata = Metadata::read(workspace)?;
    let mut programs = Vec::new();
    for source in sources {
        // A file that is no program is a module of the `main.rs` beside it.
        let program_at = |path: &Path| {
            metadata.packages.iter().flat_map(|it| &it.targets).find(|it| it.src_path == path)
        };
        let target = program_at(&source).or_else(|| program_at(&source.with_file_name("main.rs")));
        let target = target.ok_or_else(|| format!("{} is in no program", source.display()))?;
        programs.push(format!("--{}={}", target.kind[0], target.name));
    }
    Ok(programs)
}

/// The name by which the programs of the tutorial use its library.
const TUTORIAL_PACKAGE: &str = "seats";

/// The packages with the programs of the book, and those that they depend on.
const EXAMPLES: [&str; 9] = [
    "examples",
    "examples/host_axum",
    "examples/host_smol",
    "examples/kv",
    "examples/limits",
    "examples/object_store",
    "examples/orders",
    "examples/resilience/http",
    "examples/sharded_kv",
];
