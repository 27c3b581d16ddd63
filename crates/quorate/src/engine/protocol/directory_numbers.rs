//! The number of the newest directory of each node.
//!
//! A node that starts empty in an existing cluster draws a number above all its earlier ones. The
//! members store it, and so recognize the former directories of this node.
//!
//! ```text
//! numbers   u64 cluster | varint count | u64 node and varint number, ..
//! file      u8 1 | numbers | u32 CRC-32 of these bytes
//! ```

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

/// The number of the newest known directory of each node. The first directory of an initial member
/// has the number 0, and no entry.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DirectoryNumbers {
    /// The numbers count only in the cluster with this identity.
    cluster: u64,
    numbers: BTreeMap<NodeId, u64>,
}

impl DirectoryNumbers {
    /// Reads the file.
    ///
    /// # Errors
    ///
    /// [`DecodeError::UnknownKind`] if it has another version. Other variants if it is corrupt.
    pub fn from_file(bytes: &[u8]) -> Result<Self, DecodeError> {
        let corrupt = DecodeError::Mismatch { field: "checksum" };
        let (content, checksum) = bytes.split_last_chunk().ok_or(corrupt)?;
        if crc32fast::hash(content) != u32::from_le_bytes(*checksum) {
            return Err(corrupt);
        }
        let mut input = Bytes::copy_from_slice(content);
        match input.try_get_u8()? {
            VERSION => Self::decode(&mut input),
            found => Err(DecodeError::UnknownKind { field: "version", found }),
        }
    }

    /// Raises the number of `node` to at least `number`. Drops the numbers of another cluster.
    pub(crate) fn raise(&mut self, cluster: u64, node: NodeId, number: u64) {
        if self.cluster != cluster {
            *self = Self { cluster, numbers: BTreeMap::new() };
        }
        if number > self.of(cluster, node) {
            self.numbers.insert(node, number);
        }
    }

    /// Drops the entries beyond the limit: first those of former members, and the oldest of these.
    pub(crate) fn prune(&mut self, is_member: impl Fn(NodeId) -> bool) {
        while self.numbers.len() > NUMBERS_MAX {
            let ranks =
                self.numbers.iter().map(|(node, number)| (is_member(*node), *number, *node));
            let Some((.., least)) = ranks.min() else { return };
            self.numbers.remove(&least);
        }
    }

    /// Returns the content of the file.
    #[must_use]
    pub fn to_file(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        self.encode(&mut out);
        let checksum = crc32fast::hash(&out);
        out.put_u32_le(checksum);
        out.into()
    }

    pub(crate) fn of(&self, cluster: u64, node: NodeId) -> u64 {
        if self.cluster != cluster {
            return 0;
        }
        self.numbers.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn iter(&self, cluster: u64) -> impl Iterator<Item = (NodeId, u64)> {
        let numbers = self.numbers.iter().filter(move |_| self.cluster == cluster);
        numbers.map(|(node, number)| (*node, *number))
    }
}

impl Wire for DirectoryNumbers {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.cluster);
        varint::put(self.numbers.len() as u64, out);
        for (node, number) in &self.numbers {
            out.put_u64_le(node.0);
            varint::put(*number, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let cluster = input.try_get_u64_le()?;
        let count = varint::take_count("directories", 9, input)?;
        if count > NUMBERS_MAX {
            return Err(DecodeError::Mismatch { field: "directories" });
        }
        let mut numbers = BTreeMap::new();
        for _ in 0..count {
            numbers.insert(NodeId(input.try_get_u64_le()?), varint::take("directory", input)?);
        }
        Ok(Self { cluster, numbers })
    }
}

const VERSION: u8 = 1;

/// Each reply to a probe carries all entries.
const NUMBERS_MAX: usize = 256;
