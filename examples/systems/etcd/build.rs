//! Compiles `etcd.proto`, without the program `protoc`.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message as _;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=etcd.proto");
    let descriptors = protox::compile(["etcd.proto"], ["."])?;
    // The JSON gateway translates by the descriptors.
    let output = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(output.join("descriptors"), descriptors.encode_to_vec())?;
    let mut config = prost_build::Config::new();
    config.bytes(["."]).disable_comments(["."]).enable_type_names().compile_fds(descriptors)?;
    Ok(())
}
