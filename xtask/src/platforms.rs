//! Checks the code for other platforms: Windows, macOS and WebAssembly.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::families::FAMILIES;
use crate::metadata::Metadata;
use crate::shell;

/// Type-checks the workspace at `root` for Windows and macOS.
///
/// The variable `CROSS_TOOLCHAIN` may name the prefix of a Rust installation that has these
/// targets. Otherwise, the usual toolchain needs them.
///
/// # Errors
///
/// If some code does not compile, or if a target is not installed.
pub fn run(root: &Path) -> Result<(), String> {
    let mut check = cross_cargo(root, &target_directory(root)?);
    check.args(["check", "--workspace", "--all-targets", "--keep-going", ANY_COMPILER]);
    for target in TARGETS {
        check.args(["--target", target]);
    }

    // A check links nothing, so the C of `ring` and the C++ of `mimalloc` need not be compiled.
    check.env("TARGET_CC", "true").env("TARGET_CXX", "true");
    check.env("TARGET_AR", root.join("xtask/empty-archive"));

    expect(&format!("the check for {}", TARGETS.join(" or ")), &mut check)
}

/// Builds the eight families for WebAssembly, and runs the package `xtask/wasm` under Node.js.
/// `CROSS_TOOLCHAIN` has the same meaning as for [`run`].
///
/// # Errors
///
/// If some code does not compile, if a test fails, or if the target or Node.js is not installed.
pub fn run_wasm(root: &Path) -> Result<(), String> {
    let target = target_directory(root)?;
    let cargo = || cross_cargo(root, &target);
    let packages = FAMILIES.map(|family| format!("--package=quorate-{}", family.directory));

    for features in ["", "js,serde"] {
        let mut build = cargo();
        build
            .args(["build", ANY_COMPILER, "--target", WASM, "--features", features])
            .args(&packages);
        expect("the build for WebAssembly", &mut build)?;
    }

    // A module with wasm-bindgen needs JavaScript, which other hosts of WebAssembly lack.
    let mut tree = cargo();
    tree.args(["tree", "--target", WASM, "--edges", "normal"]).args(&packages);
    if shell::output(&mut tree)?.contains("wasm-bindgen") {
        return Err("a crate depends on wasm-bindgen without its feature `js`".into());
    }

    let package = ["--locked", ANY_COMPILER, "--manifest-path", "xtask/wasm/Cargo.toml"];
    expect("the module", cargo().args(["build", "--lib", "--target", WASM]).args(package))?;
    let module = target.join(WASM).join("debug/quorate_wasm.wasm");
    expect("the run under Node.js", cargo().arg("run").args(package).arg(module))
}

/// Fails with the remedy if the compiler lacks the standard library for WebAssembly.
pub(crate) fn require_wasm_target(root: &Path) -> Result<(), String> {
    let mut rustc = Command::new(tool("rustc"));
    rustc.current_dir(root).args(["--print", "target-libdir", "--target", WASM]);
    if !Path::new(shell::output(&mut rustc)?.trim()).is_dir() {
        return Err(format!(
            "the WebAssembly target is missing: run `rustup target add {WASM}`, or set \
             CROSS_TOOLCHAIN to the prefix of a Rust installation that has it"
        ));
    }
    Ok(())
}

/// Returns a directory of its own: another compiler would replace the results of the usual one.
pub(crate) fn target_directory(root: &Path) -> Result<PathBuf, String> {
    Ok(Metadata::read(root)?.target_directory.join("platforms"))
}

pub(crate) fn cross_cargo(root: &Path, target_directory: &Path) -> Command {
    let mut cargo = Command::new(tool("cargo"));
    cargo.current_dir(root).env("RUSTC", tool("rustc")).env("CARGO_TARGET_DIR", target_directory);
    cargo
}

fn tool(name: &str) -> PathBuf {
    match env::var_os("CROSS_TOOLCHAIN") {
        Some(prefix) => Path::new(&prefix).join("bin").join(name),
        None => name.into(),
    }
}

pub(crate) fn expect(name: &str, command: &mut Command) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(format!("{name} has failed")),
        Err(error) => Err(format!("cannot start {}: {error}", command.get_program().display())),
    }
}

/// `.ci/run` installs these.
const TARGETS: [&str; 2] = ["x86_64-pc-windows-msvc", "aarch64-apple-darwin"];
pub(crate) const WASM: &str = "wasm32-unknown-unknown";

/// The compiler of `CROSS_TOOLCHAIN` may be older than `rust-version`.
pub(crate) const ANY_COMPILER: &str = "--ignore-rust-version";
