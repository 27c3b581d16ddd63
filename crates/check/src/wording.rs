//! Texts for error messages about files. `quorate-sim` uses them too, but they are not part of the
//! public interface.

use std::io::{BufRead, BufReader, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// Returns `text` with escapes for all characters that a terminal would interpret or not show, such
/// as `\n` for a new line, or `\u{1b}`. Other characters stay as they are.
#[must_use]
pub fn visible(text: &str) -> String {
    let mut visible = String::with_capacity(text.len());
    for it in text.chars() {
        if is_visible(it) {
            visible.push(it);
        } else {
            visible.extend(it.escape_debug());
        }
    }
    visible
}

/// Returns the first 120 characters of `text`, with the escapes of [`visible`].
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((cut, _)) => visible(&text[..cut]) + "..",
        None => visible(text),
    }
}

/// Returns whether a terminal shows the character as it is. It does not show control characters,
/// and characters that change the direction of the text, have no width, or end a line.
#[must_use]
pub fn is_visible(it: char) -> bool {
    let is_format = matches!(
        it,
        '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    );
    !it.is_control() && !is_format
}

/// Returns the message of an error without the line and column, which refer only to a part of a
/// file.
#[must_use]
pub fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    visible(text.rfind(" at line ").map_or(&*text, |end| &text[..end]))
}

/// Returns the text of `file` in UTF-8. A byte-order mark selects the encoding, and is removed.
pub fn as_utf8(file: impl Read) -> impl BufRead {
    BufReader::new(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file))
}

/// The number of characters of a line that an error shows.
const EXCERPT_CHARS_MAX: usize = 120;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let plain = "T\u{e4}xt \"in\" 'quotes' \\ e\u{301} \u{1f980}";
        assert_eq!(visible(plain), plain);
        let text = "\u{1b}[31m\0\n\t\u{7f}\u{9b}\u{202e}";
        assert_eq!(visible(text), r"\u{1b}[31m\0\n\t\u{7f}\u{9b}\u{202e}");
        assert!(visible(text).chars().all(is_visible));
    }
}
