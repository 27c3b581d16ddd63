//! The idempotency key of a write.

use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::codec;
use crate::engine::protocol::keys::Claim;

/// The idempotency key of [`Node::write_once`](crate::Node::write_once). Any text converts to one,
/// but a write refuses the empty text.
///
/// A client with one open request at a time can number its requests instead. It then takes the room
/// of a single key, because each request replaces the one before.
///
/// # Examples
///
/// ```
/// use quorate::RequestKey;
///
/// assert_eq!(RequestKey::from("ada/order-17"), RequestKey::from("ada/order-17".to_owned()));
/// assert_ne!(RequestKey::from("ada/order-17"), RequestKey { client: 7, number: 17 });
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_structs, reason = "made by callers")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RequestKey {
    /// The client. A random number is unique enough.
    pub client: u128,
    /// The number of the request. Each new request of the client has a greater one.
    pub number: u64,
}

impl RequestKey {
    /// All callers that have forgotten their key would share this one.
    pub(crate) const OF_EMPTY_TEXT: Self =
        Self { client: 0xe3b0_c442_98fc_1c14_9afb_f4c8_996f_b924, number: 0 };

    /// Returns the use of this key for `command`.
    pub(crate) fn claim(self, command: &impl Serialize) -> Claim {
        let Self { client, number } = self;
        Claim { client, number, fingerprint: codec::command_fingerprint(command) }
    }
}

/// The client is the first half of the SHA-256 of the text, and the number is 0.
impl From<&str> for RequestKey {
    fn from(text: &str) -> Self {
        let hash = Sha256::digest(text);
        let half = hash.first_chunk().expect("the hash has 32 bytes");
        Self { client: u128::from_be_bytes(*half), number: 0 }
    }
}

impl From<&String> for RequestKey {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for RequestKey {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}
