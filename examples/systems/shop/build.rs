//! Builds the program again when an embedded file changes.

fn main() {
    println!("cargo::rerun-if-changed=page");
    println!("cargo::rerun-if-changed=../../../docs/book");
}
