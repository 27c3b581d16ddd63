//! Two-Phase Commit: three processes with sockets and files move money, and are killed at each
//! crash point of the protocol.
//!
//! ```text
//! cargo example transactions_bank
//! ```
//!
//! Start with `node.rs`, which is the bank. The other files crash it: `points.rs` lists the crash
//! points, `trap.rs` stops a node at one of them, and `demo.rs` kills the node and counts the
//! money.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

mod demo;
mod node;
mod points;
mod trap;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => demo::run(),
        [role, options] if role == "node" => node::run(serde_json::from_str(options)?),
        _ => Err("this example takes no arguments".into()),
    }
}
