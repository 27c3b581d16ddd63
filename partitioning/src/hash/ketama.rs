//! The hash and the points of `libketama`, which memcached clients share.

use md5::{Digest as _, Md5};

use super::KeyHash;

/// The hash of memcached clients: the first four bytes of MD5.
///
/// To build the ring of these clients, pass the points of [`Ketama::points`] to
/// [`Ring::with_tokens`].
///
/// Source: Jones, `libketama` (2007).
///
/// [`Ring::with_tokens`]: crate::Ring::with_tokens
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Ketama;

impl Ketama {
    /// Returns four points for each of the `count` names `server-0`, `server-1` and so on.
    ///
    /// With equal weights, clients use a `count` of 40. `server` must be the name that the other
    /// clients use. With another name, most keys are looked up at another server:
    ///
    /// | client | name of a server |
    /// |---|---|
    /// | `libmemcached`, with `KETAMA_WEIGHTED` | `host` if the port is 11211, else `host:port` |
    /// | `libketama` | the text in its list of servers, such as `host:port` |
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_partitioning::{Ketama, Node, NodeId, Placement as _, Ring};
    ///
    /// let servers = [("10.0.1.1", 11211), ("10.0.1.2", 11212), ("10.0.1.3", 11211)];
    /// let mut ring = Ring::with_tokens().hash(Ketama);
    /// for (id, (host, port)) in (1..).zip(servers) {
    ///     let name = if port == 11211 { host.to_owned() } else { format!("{host}:{port}") };
    ///     ring = ring.tokens(Node::new(id), Ketama::points(&name, 40));
    /// }
    /// // `libmemcached` looks up the key at the same server.
    /// assert_eq!(ring.build()?.owner(b"user:17"), NodeId(3));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn points(server: &str, count: u32) -> impl Iterator<Item = u64> + use<> {
        let server = server.to_owned();
        (0..count).flat_map(move |number| {
            let digest = Md5::digest(format!("{server}-{number}"));
            [0, 4, 8, 12].map(|at| token(&digest[at..at + 4]))
        })
    }
}

impl KeyHash for Ketama {
    const NAME: &'static str = "ketama-md5";

    fn hash(&self, key: &[u8]) -> u64 {
        token(&Md5::digest(key)[..4])
    }
}

/// Returns the token whose high half has these four bytes, in little-endian order.
fn token(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |token, byte| token << 8 | u64::from(*byte)) << 32
}
