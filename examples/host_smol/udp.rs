//! A transport with one datagram for each frame: its bytes, and then their checksum.
//!
//! The source address names the sender. That can be forged, so use TLS beyond a private network.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use quorate_core::{Bytes, Closed, NodeId, Transport};
use smol::net::UdpSocket;
use socket2::SockRef;

#[derive(Clone)]
pub(crate) struct Udp {
    socket: UdpSocket,
    pub(crate) peers: BTreeMap<NodeId, SocketAddr>,
}

impl Udp {
    /// Returns a transport for each of `nodes`, on free ports of loopback.
    pub(crate) fn connect<const N: usize>(nodes: [NodeId; N]) -> io::Result<[(NodeId, Self); N]> {
        let mut sockets = BTreeMap::new();
        let mut peers = BTreeMap::new();
        for node in nodes {
            let socket = std::net::UdpSocket::bind("127.0.0.1:0")?;
            SockRef::from(&socket).set_recv_buffer_size(SOCKET_BYTES)?;
            SockRef::from(&socket).set_send_buffer_size(SOCKET_BYTES)?;
            peers.insert(node, socket.local_addr()?);
            sockets.insert(node, UdpSocket::try_from(socket)?);
        }
        Ok(nodes.map(|node| (node, Self { socket: sockets[&node].clone(), peers: peers.clone() })))
    }

    /// Returns `None` for a corrupt datagram, and for that of a stranger.
    fn unpack(&self, datagram: &[u8], source: SocketAddr) -> Option<(NodeId, Bytes)> {
        let (sender, _) = self.peers.iter().find(|(_, address)| **address == source)?;
        let (frame, found) = datagram.split_last_chunk()?;
        (checksum(frame) == *found).then(|| (*sender, Bytes::copy_from_slice(frame)))
    }
}

// book: transport
impl Transport for Udp {
    async fn send(&self, to: NodeId, frame: Bytes) {
        let Some(address) = self.peers.get(&to) else { return };
        let datagram = [&frame[..], &checksum(&frame)].concat();
        // A transport may lose frames. The host repeats them.
        _ = self.socket.send_to(&datagram, *address).await;
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        let mut buffer = vec![0; FRAME_BYTES + CHECKSUM_BYTES];
        loop {
            // An error concerns one datagram, such as an earlier one to a closed port.
            let Ok((length, source)) = self.socket.recv_from(&mut buffer).await else { continue };
            if let Some(received) = self.unpack(&buffer[..length], source) {
                return Ok(received);
            }
        }
    }
}
// book: end

fn checksum(frame: &[u8]) -> [u8; CHECKSUM_BYTES] {
    crc32fast::hash(frame).to_be_bytes()
}

/// The largest frame of a host.
pub(crate) const FRAME_BYTES: usize = 32 << 10;

const CHECKSUM_BYTES: usize = 4;

/// The default buffers of some systems are smaller than one frame.
const SOCKET_BYTES: usize = 1 << 20;
