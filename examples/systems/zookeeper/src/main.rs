//! `mini-zookeeper`.

use std::process::ExitCode;

use clap::Parser as _;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    mini_zookeeper::run(&mini_zookeeper::Arguments::parse())
}
