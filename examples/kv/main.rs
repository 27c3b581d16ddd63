//! A replicated key-value store that survives `kill -9`.
//!
//! `cargo run --release --example kv` starts three nodes, writes to them, kills the leader
//! meanwhile, and checks that no acknowledged write is lost. `kv --help` lists all commands.

use std::process::ExitCode;

/// The threads of a node free much of what other threads allocate, which is slow with glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorate_kv::main()
}
