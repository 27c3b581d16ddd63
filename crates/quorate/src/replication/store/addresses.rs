//! The addresses of the members, which travel as the attachment of each layout.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};
use quorate_replication::leaderless::Layout;
use quorate_wal::data_dir::{DataDir, Place};
use twox_hash::XxHash3_64;

use crate::replication::roster::take_id_after;

/// Empty in a store that has never changed.
///
/// ```text
/// attachment    u8 1 | count | (id | address), .. | count | removed id, ..
/// file MEMBERS  attachment | u64 XXH3 of the attachment, little-endian
/// ```
///
/// Other numbers are varints, and ids ascend. The file only repeats the log, for the part of a
/// start that precedes the replay.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Addresses {
    pub(super) members: BTreeMap<NodeId, String>,
    /// The former members. The host lets one return only with an empty directory.
    pub(super) removed: BTreeSet<NodeId>,
}

impl Addresses {
    pub(super) fn of(layout: &Layout) -> Result<Self, DecodeError> {
        if layout.version() == 0 {
            return Ok(Self::default());
        }
        Self::decode(&mut layout.attachment.clone())
    }

    /// Returns `None` if the file is missing or corrupt. It is written again after the replay.
    pub(super) fn load(place: &Place) -> Option<Self> {
        let file = DataDir::find(place).ok()??.read(FILE).ok()??;
        let (content, checksum) = file.split_last_chunk()?;
        if XxHash3_64::oneshot(content) != u64::from_le_bytes(*checksum) {
            return None;
        }
        Self::decode(&mut Bytes::copy_from_slice(content)).ok()
    }

    pub(super) fn save(&self, place: &Place) -> io::Result<()> {
        let mut file = BytesMut::new();
        self.encode(&mut file);
        XxHash3_64::oneshot(&file).encode(&mut file);
        DataDir::find(place)?.ok_or(io::ErrorKind::NotFound)?.replace(FILE, &file)
    }

    /// Attaches the addresses to `next`, the successor of `former`, and notes who has left.
    pub(super) fn attach(mut self, former: &Layout, next: &mut Layout) {
        let members: BTreeSet<_> = next.members().collect();
        self.members.retain(|node, _| members.contains(node));
        self.removed.extend(former.members());
        self.removed.retain(|node| !members.contains(node));

        let mut attachment = BytesMut::new();
        self.encode(&mut attachment);
        next.attachment = attachment.freeze();
    }

    /// Returns the addresses to dial. Those in the settings take precedence, so that a node can
    /// move, and they may name members that this node does not know yet.
    pub(super) fn peers(&self, configured: &BTreeMap<NodeId, String>) -> BTreeMap<NodeId, String> {
        let mut peers = self.members.clone();
        peers.extend(configured.clone());
        peers.retain(|node, _| !self.removed.contains(node));
        peers
    }
}

impl Wire for Addresses {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        varint::put(self.members.len() as u64, out);
        for (node, address) in &self.members {
            varint::put(node.0, out);
            address.encode(out);
        }

        varint::put(self.removed.len() as u64, out);
        for node in &self.removed {
            varint::put(node.0, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format of the addresses", found });
        }

        let mut members = BTreeMap::new();
        for _ in 0..varint::take_count("members", 2, input)? {
            let node = take_id_after(members.keys().next_back(), input)?;
            members.insert(node, String::decode(input)?);
        }

        let mut removed = BTreeSet::new();
        for _ in 0..varint::take_count("removed members", 1, input)? {
            removed.insert(take_id_after(removed.last(), input)?);
        }
        Ok(Self { members, removed })
    }
}

const FORMAT: u8 = 1;

const FILE: &str = "MEMBERS";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_keep_their_format() {
        let members = [(NodeId(2), "b:7".to_owned())].into();
        let addresses = Addresses { members, removed: [NodeId(1)].into() };
        let mut encoded = BytesMut::new();
        addresses.encode(&mut encoded);
        assert_eq!(encoded, b"\x01\x01\x02\x03b:7\x01\x01"[..]);
        assert_eq!(Addresses::decode(&mut encoded.freeze()), Ok(addresses));
    }

    #[test]
    fn the_file_keeps_its_format() {
        let data = tempfile::tempdir().expect("there is a temporary directory");
        let place = Place::from(data.path());
        let members = [(NodeId(2), "b:7".to_owned())].into();
        let addresses = Addresses { members, removed: [NodeId(1)].into() };
        addresses.save(&place).expect("the directory exists");

        let file = std::fs::read(data.path().join("MEMBERS")).expect("it was saved");
        assert_eq!(file, b"\x01\x01\x02\x03b:7\x01\x01\xfa\x8b\x2c\x5a\xe4\x63\x4d\x0b");
        assert_eq!(Addresses::load(&place), Some(addresses));
    }
}
