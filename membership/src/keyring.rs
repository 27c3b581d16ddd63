//! The keys with which a `Cluster` encrypts its datagrams.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// The encryption keys of a member. It sends with the first key, and accepts all of them.
///
/// As text, a ring is one to four entries with commas or white space between them. An entry is a
/// key of 64 hex digits, as `openssl rand -hex 32` prints it, or the word `plain`. That word stands
/// for datagrams without encryption, which have a tag from [`Config::key`](crate::Config::key).
///
/// # Key rotation
///
/// Pass three rings to [`Cluster::set_keyring`](crate::Cluster::set_keyring). Begin a step when
/// **all** members have finished the one before: members that are two steps apart evict each other.
///
/// | step | to replace a key | to turn encryption on |
/// |---|---|---|
/// | 1 | `OLD,NEW` | `plain,NEW` |
/// | 2 | `NEW,OLD` | `NEW,plain` |
/// | 3 | `NEW` | `NEW` |
///
/// Step 3 is safe once [`Stats::secondary_key_datagrams`](crate::Stats::secondary_key_datagrams)
/// has stopped rising at all members. Rings are not stored, so also change the configuration from
/// which a member restarts.
///
/// # Invariants
///
/// Keys never appear in error messages or in `Debug` output.
///
/// # Examples
///
/// ```
/// use quorate_membership::Keyring;
///
/// let ring: Keyring = format!("{},plain\n", "5f".repeat(32)).parse()?;
/// assert_eq!(format!("{ring:?}"), "Keyring([key, plain])");
/// # Ok::<(), quorate_membership::KeyringError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Keyring(Vec<Entry>);

/// The reason why a ring is invalid. No error quotes a key.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum KeyringError {
    /// The ring is empty, for example because a variable is not set, or has too many entries.
    #[error("the keyring has {0} entries: give it 1 to {ENTRIES_MAX}")]
    Count(usize),
    /// An entry is neither a key nor `plain`.
    #[error(
        "entry {position} of the keyring has {bytes} bytes, and is neither 64 hex digits nor \
         `plain`: make a key with `openssl rand -hex 32`"
    )]
    Malformed {
        /// The place of the entry, from 1.
        position: usize,
        /// Its length.
        bytes: usize,
    },
}

#[derive(Clone, Eq, PartialEq)]
pub(crate) enum Entry {
    Plain,
    Key([u8; 32]),
}

impl Keyring {
    /// Makes a ring of random keys. The first one encrypts.
    ///
    /// # Errors
    ///
    /// [`KeyringError::Count`] unless there are one to four keys.
    pub fn new(keys: &[[u8; 32]]) -> Result<Self, KeyringError> {
        check_count(keys.len())?;
        Ok(Self(keys.iter().copied().map(Entry::Key).collect()))
    }

    /// Returns at least one entry.
    pub(crate) fn entries(&self) -> &[Entry] {
        &self.0
    }
}

impl FromStr for Keyring {
    type Err = KeyringError;

    fn from_str(text: &str) -> Result<Self, KeyringError> {
        let words = crate::config::split_list(text);
        check_count(words.clone().count())?;
        let mut entries = Vec::new();
        for (position, word) in (1..).zip(words) {
            let malformed = KeyringError::Malformed { position, bytes: word.len() };
            entries.push(Entry::parse(word).ok_or(malformed)?);
        }
        Ok(Self(entries))
    }
}

impl Entry {
    fn parse(word: &str) -> Option<Self> {
        if word == "plain" {
            return Some(Self::Plain);
        }
        parse_hex(word).map(Self::Key)
    }
}

/// Reads a key of `BYTES` bytes.
pub(crate) fn parse_hex<const BYTES: usize>(word: &str) -> Option<[u8; BYTES]> {
    if word.len() != 2 * BYTES || !word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let mut key = [0; BYTES];
    for (index, byte) in key.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&word[2 * index..2 * index + 2], 16).ok()?;
    }
    Some(key)
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str("plain"),
            Self::Key(_) => f.write_str("key"),
        }
    }
}

const fn check_count(count: usize) -> Result<(), KeyringError> {
    if count == 0 || count > ENTRIES_MAX { Err(KeyringError::Count(count)) } else { Ok(()) }
}

/// A foreign datagram is tried with each entry, so rings are short.
const ENTRIES_MAX: usize = 4;
