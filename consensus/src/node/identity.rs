//! Keeps the frames and the storages of different clusters apart.
//!
//! - The *cluster id* is the CRC-32 of the name and the founders, encoded as a `Wire` tuple. Each
//!   frame ends with it, in little-endian order.
//! - The *owner id* is the CRC-32 of the cluster id and the node id, both in little-endian order.
//!   It marks a storage. It is halved, so that a generation with it still fits into an `i64`.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{Closed, NodeId, Transport, Wire as _};

use super::NodeConfig;

/// A transport that exchanges frames only with the nodes of one cluster.
pub(super) struct Fenced<T> {
    pub(super) transport: T,
    pub(super) cluster: u32,
}

impl NodeConfig {
    pub(super) fn cluster_id(&self) -> u32 {
        crc32fast::hash(&(self.name.clone(), self.founders.clone()).to_bytes())
    }

    /// Never 0, which stands for a storage without an owner.
    pub(super) fn owner_id(&self) -> u32 {
        let node = [&self.cluster_id().to_le_bytes()[..], &self.raft.id.0.to_le_bytes()].concat();
        (crc32fast::hash(&node) >> 1).max(1)
    }
}

impl<T: Transport> Transport for Fenced<T> {
    fn send(&self, to: NodeId, frame: Bytes) -> impl Future<Output = ()> + Send {
        let mut frame = BytesMut::from(frame);
        frame.put_u32_le(self.cluster);
        self.transport.send(to, frame.freeze())
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        let (from, mut frame) = self.transport.recv().await?;
        let message = frame.strip_suffix(&self.cluster.to_le_bytes());

        // A foreign frame becomes an empty one, which the driver reports as undecodable.
        frame.truncate(message.map_or(0, <[u8]>::len));
        Ok((from, frame))
    }
}
