//! The steps in which a running cluster turns TLS on.

/// The kinds of connections that a [`Tcp`](crate::tcp::Tcp) or a [`Server`](crate::rpc::Server)
/// makes and accepts. A running cluster turns TLS on in three rolling restarts, one for each stage.
///
/// | stage | a node dials | nodes and servers accept |
/// |---|---|---|
/// | `Accept` | plain text | plain text and TLS |
/// | `Dial` | TLS | plain text and TLS |
/// | `Require` | TLS | TLS |
///
/// Each stage must reach all nodes before the next one begins. A [`Client`](crate::rpc::Client)
/// with a [`Tls`](crate::Tls) dials TLS in every stage, so clients turn TLS on between the first
/// stage and the third.
///
/// **Before `Require`, plain callers are not authenticated**, and can claim to be any node. Peers
/// that use TLS are checked fully in every stage. A failed handshake never falls back to plain
/// text.
///
/// The side that accepts both kinds waits for the first byte, for at most `handshake_timeout`. TLS
/// begins with 22. Plain text begins with the length of a hello, which is between 68 and 244.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "settings and manuals list all stages")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum TlsStage {
    /// Nodes dial in plain text. Nodes and servers accept both kinds.
    Accept,
    /// Nodes dial with TLS. Nodes and servers accept both kinds.
    Dial,
    /// All connections use TLS.
    #[default]
    Require,
}
