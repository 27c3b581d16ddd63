//! Builds the book with its live pages, and serves it or tests it in a browser.

mod server;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io, thread};

use crate::metadata::Metadata;
use crate::platforms::{self, WASM, expect};
use crate::shell;
use server::Server;

/// Builds the book, and serves it on the loopback interface until the process ends.
///
/// # Errors
///
/// If a tool is missing, the build fails, or the port is in use.
pub fn serve(root: &Path, port: u16) -> Result<(), String> {
    let site = Metadata::read(root)?.target_directory.join("book");
    build(root, &site)?;

    let server = Server::bind(root, &site, port)?;
    println!("The book is at {0}, and its live pages begin at {0}live-raft.html", server.url);
    println!("Press Ctrl-C to stop.");
    server.run();
    Ok(())
}

/// Builds the book, and tests its live pages in headless Chromium.
///
/// # Errors
///
/// If a tool is missing, or if the build or a test fails.
pub fn check(root: &Path) -> Result<(), String> {
    require("node", "install Node.js 26 or newer")?;
    require("npm", "install npm, which comes with Node.js")?;
    let chromium = find_chromium()?;

    let directory = Metadata::read(root)?.target_directory.join("book-check");
    let site = directory.join("site");
    build(root, &site)?;

    let mut npm = Command::new("npm");
    npm.args(["install", "--ignore-scripts", "--no-audit", "--prefer-offline", PLAYWRIGHT]);
    expect("the installation of Playwright", npm.arg("--prefix").arg(&directory))?;

    let server = Server::bind(root, &site, 0)?;
    let screenshots = directory.join("screenshots");
    let mut node = Command::new("node");
    node.env("NODE_PATH", directory.join("node_modules"));
    node.arg(root.join("docs/live/tests/browser.cjs")).arg(&server.url);
    node.args([&site, &screenshots, &chromium]);
    thread::Builder::new().spawn(move || server.run()).map_err(|error| error.to_string())?;

    let result = expect("a test in the browser", &mut node);
    println!("The screenshots are in {}", screenshots.display());
    result
}

fn build(root: &Path, site: &Path) -> Result<(), String> {
    require("mdbook", "run `cargo install --locked mdbook`")?;
    platforms::require_wasm_target(root)?;

    let target = platforms::target_directory(root)?;
    let mut cargo = platforms::cross_cargo(root, &target);
    cargo.args(["rustc", "--package=quorate-live", "--crate-type=cdylib", "--profile=book"]);
    expect("the build for WebAssembly", cargo.args([platforms::ANY_COMPILER, "--target", WASM]))?;

    expect("mdBook", Command::new("mdbook").arg("build").arg(root).arg("--dest-dir").arg(site))?;

    // mdBook empties the directory, so the live files are added afterward.
    let module = target.join(WASM).join("book/quorate_live.wasm");
    copy_live_files(root, &module, &site.join("live"))
        .map_err(|error| format!("cannot copy the live files to {}: {error}", site.display()))
}

fn copy_live_files(root: &Path, module: &Path, destination: &Path) -> io::Result<()> {
    fs::create_dir_all(destination)?;
    fs::copy(module, destination.join("cores.wasm"))?;
    for script in ["cores.js", "draw.js", "page.js"] {
        fs::copy(root.join("docs/live/web").join(script), destination.join(script))?;
    }
    Ok(())
}

fn require(program: &str, remedy: &str) -> Result<(), String> {
    if !shell::answers(Command::new(program).arg("--version")) {
        return Err(format!("`{program}` is missing: {remedy}"));
    }
    Ok(())
}

fn find_chromium() -> Result<PathBuf, String> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .flat_map(|directory| ["chromium", "chromium-browser"].map(|name| directory.join(name)))
        .find(|program| program.is_file())
        .ok_or_else(|| "`chromium` is missing: install it, and add it to the PATH".to_owned())
}

/// The version that `examples/systems/clients` also uses.
const PLAYWRIGHT: &str = "playwright-core@1.66.1";
