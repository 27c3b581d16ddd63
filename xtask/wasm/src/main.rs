//! Runs the WebAssembly build of the library under Node.js, and gives it the digests of the native
//! build to compare. The argument is the path of the module.

use std::error::Error;
use std::path::PathBuf;
use std::process::Command;

use wasm_bindgen_cli_support::Bindgen;

fn main() -> Result<(), Box<dyn Error>> {
    let module = PathBuf::from(std::env::args_os().nth(1).ok_or("name the file of the module")?);
    let bindings = module.with_file_name("bindings");
    Bindgen::new().input_path(&module).nodejs(true)?.generate(&bindings)?;

    let status = Command::new("node")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/check.cjs"))
        .arg(bindings.join("quorate_wasm.js"))
        .arg(quorate_wasm::digests())
        .status()
        .map_err(|error| format!("cannot start `node`, of Node.js 26 or newer: {error}"))?;
    if !status.success() {
        return Err("a check under Node.js has failed".into());
    }
    Ok(())
}
