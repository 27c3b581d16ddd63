//! Remembers across restarts that a peer has rejected this node.
//!
//! A removed node learns of its removal only from its peers. If it restarted while they were down,
//! it would otherwise acknowledge writes that no peer takes.
//!
//! The file `REJECTED` has the id of that peer as a decimal number, and a newline.

use std::io;

use quorate_core::NodeId;
use quorate_wal::data_dir::{DataDir, Place};

/// The last rejection of this node. It lasts until a message from any peer arrives.
///
/// A hello without a rejection proves nothing: a restarted peer lists this node only after it has
/// refused one of its connections.
#[derive(Debug)]
pub(crate) struct Rejection {
    directory: Place,
    peer: Option<NodeId>,
    /// The number of messages that had arrived when `peer` was last seen to reject this node.
    received_messages: u64,
    is_stored: bool,
}

impl Rejection {
    pub(crate) fn read(directory: Place) -> io::Result<Self> {
        let text = open(&directory)?.read_text(FILE)?;
        let peer = text.map(|text| text.trim().parse().map(NodeId)).transpose();
        let peer = peer.map_err(|_| io::Error::other(CORRUPT))?;
        Ok(Self { directory, peer, received_messages: 0, is_stored: peer.is_some() })
    }

    /// Notes the peer whose last hello has rejected this node. Returns the rejection that holds.
    pub(crate) fn update(
        &mut self,
        rejecting: Option<NodeId>,
        received_messages: u64,
    ) -> Option<NodeId> {
        if rejecting.is_some() || received_messages > self.received_messages {
            self.peer = rejecting;
            self.received_messages = received_messages;
        }
        self.peer
    }

    pub(crate) const fn forget(&mut self) {
        self.peer = None;
    }

    /// Writes or removes the file. Blocks only if that is a change.
    pub(crate) fn save(&mut self) -> io::Result<()> {
        if self.is_stored == self.peer.is_some() {
            return Ok(());
        }
        let files = open(&self.directory)?;
        match self.peer {
            Some(peer) => files.replace(FILE, format!("{}\n", peer.0).as_bytes())?,
            None => files.remove(FILE)?,
        }
        self.is_stored = self.peer.is_some();
        Ok(())
    }
}

fn open(directory: &Place) -> io::Result<DataDir> {
    DataDir::find(directory)?.ok_or_else(|| io::ErrorKind::NotFound.into())
}

const FILE: &str = "REJECTED";

const CORRUPT: &str = "the file REJECTED is corrupt: delete it, and start while a peer runs";
