//! Decides from its name whether an unknown field is meant as a field of the format.

use super::ReadError;
use crate::wording;

/// Returns whether `found` is another spelling of the field `known`, or a usual synonym.
pub(super) fn is_meant_as(found: &str, known: &str) -> bool {
    let letters = simplified(found);
    let known_letters = simplified(known);
    if letters == known_letters || synonyms(known).split(' ').any(|it| it == letters) {
        return !letters.is_empty();
    }
    // Almost any short name is one edit away from `f` or `op`.
    if known_letters.len() < NAME_BYTES_MIN {
        return false;
    }
    let is_abbreviation = letters.len() >= NAME_BYTES_MIN && known_letters.starts_with(&letters);
    is_abbreviation || is_one_edit_apart(letters.as_bytes(), known_letters.as_bytes())
}

/// Returns whether `name` has a word that clients use for notes about an operation, such as
/// `latency_ms` or `requestId`.
pub(super) fn is_metadata(name: &str) -> bool {
    let mut spaced = String::with_capacity(name.len());
    let mut is_after_lowercase = false;
    for letter in name.chars() {
        if is_after_lowercase && letter.is_ascii_uppercase() {
            spaced.push(' ');
        }
        spaced.push(letter.to_ascii_lowercase());
        is_after_lowercase = letter.is_ascii_lowercase();
    }
    if spaced.contains("value") || spaced.contains("result") {
        return false;
    }
    let mut words = spaced.split(|it: char| !it.is_ascii_alphabetic());
    words.any(|word| METADATA.split(' ').any(|it| it == word))
}

/// Makes the error for a line that has the field `found` in place of `expected`.
pub(super) fn misnamed(line: u64, expected: &'static str, found: &str) -> ReadError {
    ReadError::MisnamedField { line, expected, found: wording::excerpt(found) }
}

/// Returns the letters and digits of `name`, in lower case.
fn simplified(name: &str) -> String {
    name.chars().filter(|it| it.is_alphanumeric()).map(|it| it.to_ascii_lowercase()).collect()
}

/// Returns the names that other tools have for a field, simplified and separated by spaces.
fn synonyms(known: &str) -> &'static str {
    match known {
        "value" => {
            "v vals result results res ret retval return returned returnvalue readvalue newvalue \
             output out response reply answer got found data payload arg args argument arguments \
             input"
        }
        "key" => "k keyname keyid register reg object obj variable var resource topic",
        "time" => {
            "t ts at timestamp timestampns timestampus timestampms timens timeus timems timenanos \
             timemicros timemillis timesec timesecs timeseconds"
        }
        "process" => "pid client thread worker",
        "client" => "process",
        "type" => "kind",
        "f" => "fn func function operation",
        "previous" => "prevvalue previousvalue prevkv old oldvalue",
        "prefix" => "isprefix withprefix",
        "create" => "iscreate isnew",
        "only" => "filter filters",
        "nodes" => "nodeids members replicas hosts servers",
        "heal" => "healed healedat",
        _ => "",
    }
}

/// Returns whether one letter is missing, added or replaced, or two neighbors are swapped.
fn is_one_edit_apart(left: &[u8], right: &[u8]) -> bool {
    let shared = left.iter().zip(right).take_while(|(left, right)| left == right).count();
    let (left, right) = (&left[shared..], &right[shared..]);
    match (left, right) {
        ([], rest) | (rest, []) => rest.len() == 1,
        ([a, b, left @ ..], [c, d, right @ ..]) if a == d && b == c && left == right => true,
        ([_, left_rest @ ..], [_, right_rest @ ..]) => {
            left_rest == right_rest || left_rest == right || left == right_rest
        }
    }
}

/// The length of the shortest abbreviation, and of the shortest name in which a typo is recognized.
const NAME_BYTES_MIN: usize = 3;

/// Words in the names of fields that are never an argument or a result, separated by spaces.
const METADATA: &str = "index error exception node host server client thread worker id seq trace \
    latency duration elapsed took time timestamp ns us ms attempt attempts retries status note \
    comment debug level term leader final";
