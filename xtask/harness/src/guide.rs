//! The rights that the operating guide prints. Tests run with exactly these.

use std::fs;
use std::sync::LazyLock;

/// Returns the text of the fenced block in `docs/operating.md` that contains `words`.
///
/// # Panics
///
/// If there is no such block.
#[must_use]
pub fn block_with(words: &str) -> &'static str {
    let mut blocks = GUIDE.split("```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(words)).expect("the guide has the block");
    let (_language, text) = block.split_once('\n').expect("a block has several lines");
    text.trim()
}

/// Read at run time, because the package of this crate does not contain the guide.
static GUIDE: LazyLock<String> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operating.md");
    fs::read_to_string(path).expect("tests run in a checkout")
});
