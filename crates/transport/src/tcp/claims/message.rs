//! The bodies of the frames that carry claims.
//!
//! ```text
//! recall   u8 1 | u8 flags | u8 count | claim, ..
//!          | u8 count | u64 known directory, .. | u8 count | first claim of a run, ..
//! flags    1 is connected, 2 works without, 4 is a newcomer, 8 expects a newcomer
//! answer   u8 2 | u8 0 ready, 1 starting, 2 went back, 3 has forked, 4 keeps the first history,
//!          5 may be a clone
//! claim    u8 3 | claim
//! ```
//!
//! Later versions may append further bytes, and set further flags.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::witness::Claim;
use quorate_core::{DecodeError, Wire};

use crate::frame::Frame;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::tcp) enum Message {
    Recall(Recall),
    Answer(Answer),
    Claim(Claim),
}

/// The claims of the receiver that the sender remembers, and the sender's view of the receiver.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "these are the flags of the frame")]
pub(in crate::tcp) struct Recall {
    pub(super) claims: Vec<Claim>,
    /// Whether the sender has another connection with the id of the receiver.
    pub(super) is_connected: bool,
    /// Whether the cluster of the sender works without the receiver.
    pub(super) works_without: bool,
    /// Whether the sender waits to be added to a cluster.
    pub(super) is_newcomer: bool,
    /// Whether the sender is about to add the receiver to its cluster.
    pub(super) expects_newcomer: bool,
    /// The directories of the cluster of the sender. Empty if the gates tell clusters apart.
    pub(super) directories: Vec<u64>,
    /// The claims of other nodes, by which the receiver finds a fork without meeting the old copy.
    pub(super) first_claims: Vec<Claim>,
}

/// Whether the sender can use the connection, after it has checked the recall.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::tcp) enum Answer {
    Ready,
    Starting,
    WentBack,
    /// The sender has taken part with a copy that is older than the receiver's memory of it.
    Forked,
    /// The sender stands back, because a third node has forked.
    KeepsFirstHistory,
    /// The sender waits until no peer is connected to another run of its directory.
    MayBeClone,
}

impl Recall {
    /// Returns whether the senders of the two recalls belong to different clusters.
    pub(super) fn is_foreign_to(&self, other: &Self) -> bool {
        // A node that is about to be added here, but is a member already, belongs elsewhere.
        let refuses = |host: &Self, guest: &Self| host.expects_newcomer && !guest.is_newcomer;
        if refuses(self, other) || refuses(other, self) {
            return true;
        }

        if self.directories.is_empty() || other.directories.is_empty() {
            return false;
        }
        // A node that has never met the other id may be new, or from a half that has started apart.
        if self.claims.is_empty() || other.claims.is_empty() {
            return false;
        }
        !self.directories.iter().any(|directory| other.directories.contains(directory))
    }

    fn flags(&self) -> u8 {
        u8::from(self.is_connected)
            | u8::from(self.works_without) << 1
            | u8::from(self.is_newcomer) << 2
            | u8::from(self.expects_newcomer) << 3
    }
}

impl Message {
    /// Returns `None` for a frame of another kind, and for an invalid body.
    pub(in crate::tcp) fn from_frame(frame: Frame) -> Option<Self> {
        let Frame::Claims(mut body) = frame else { return None };
        Self::decode(&mut body).ok()
    }

    pub(in crate::tcp) fn to_frame(&self) -> Frame {
        let mut body = BytesMut::with_capacity(USUAL_BYTES);
        self.encode(&mut body);
        Frame::Claims(body.freeze())
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Recall(recall) => {
                out.put_u8(RECALL);
                out.put_u8(recall.flags());
                encode_list(&recall.claims, out, Claim::encode);
                encode_list(&recall.directories, out, |directory, out| out.put_u64_le(*directory));
                encode_list(&recall.first_claims, out, Claim::encode);
            }
            Self::Answer(answer) => {
                out.put_u8(ANSWER);
                out.put_u8(match answer {
                    Answer::Ready => 0,
                    Answer::Starting => 1,
                    Answer::WentBack => 2,
                    Answer::Forked => 3,
                    Answer::KeepsFirstHistory => 4,
                    Answer::MayBeClone => 5,
                });
            }
            Self::Claim(claim) => {
                out.put_u8(CLAIM);
                claim.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            RECALL => {
                let flags = input.try_get_u8()?;
                Ok(Self::Recall(Recall {
                    claims: decode_list(input, Claim::decode)?,
                    is_connected: flags & 1 != 0,
                    works_without: flags & 2 != 0,
                    is_newcomer: flags & 4 != 0,
                    expects_newcomer: flags & 8 != 0,
                    directories: decode_list(input, |input| Ok(input.try_get_u64_le()?))?,
                    first_claims: decode_list(input, Claim::decode)?,
                }))
            }
            ANSWER => match input.try_get_u8()? {
                0 => Ok(Self::Answer(Answer::Ready)),
                1 => Ok(Self::Answer(Answer::Starting)),
                2 => Ok(Self::Answer(Answer::WentBack)),
                3 => Ok(Self::Answer(Answer::Forked)),
                4 => Ok(Self::Answer(Answer::KeepsFirstHistory)),
                5 => Ok(Self::Answer(Answer::MayBeClone)),
                found => Err(DecodeError::UnknownKind { field: "answer", found }),
            },
            CLAIM => Claim::decode(input).map(Self::Claim),
            found => Err(DecodeError::UnknownKind { field: "message about claims", found }),
        }
    }
}

/// Writes at most 255 `items`, after their count.
fn encode_list<T>(items: &[T], out: &mut BytesMut, encode: fn(&T, &mut BytesMut)) {
    let count = u8::try_from(items.len()).unwrap_or(u8::MAX);
    out.put_u8(count);
    for item in &items[..count.into()] {
        encode(item, out);
    }
}

fn decode_list<T>(
    input: &mut Bytes,
    decode: fn(&mut Bytes) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = input.try_get_u8()?;
    (0..count).map(|_| decode(input)).collect()
}

/// Checks any `bytes` as the body of a frame: a decoded message must survive its own encoding.
#[cfg(fuzzing)]
pub fn fuzz_claims(bytes: &[u8]) {
    if let Some(message) = Message::from_frame(Frame::Claims(Bytes::copy_from_slice(bytes))) {
        assert_eq!(Message::from_frame(message.to_frame()), Some(message));
    }
}

const RECALL: u8 = 1;
const ANSWER: u8 = 2;
const CLAIM: u8 = 3;

/// Room for one claim.
const USUAL_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_foreign_only_if_both_have_met_the_other_id_and_share_no_directory() {
        let recall = |claims, directories: &[u64]| Recall {
            claims: vec![Claim::default(); claims],
            directories: directories.to_vec(),
            ..Recall::default()
        };
        let member = recall(1, &[1, 2, 3]);
        for (case, other, is_foreign) in [
            ("another deployment", recall(1, &[7, 8, 9]), true),
            ("two new disks that have met each other", recall(0, &[8, 9]), false),
            ("a common third node", recall(1, &[7, 2, 9]), false),
            ("a gate with identities", recall(1, &[]), false),
        ] {
            assert_eq!(member.is_foreign_to(&other), is_foreign, "{case}");
            assert_eq!(other.is_foreign_to(&member), is_foreign, "{case}");
        }
    }

    #[test]
    fn messages_keep_their_bytes_and_cut_ones_are_refused() {
        let claim = Claim { directory: 1, timeline: 2, run: 3, run_id: 4, positions: [5, 6] };
        let numbers = [1, 2, 3, 4, 5, 6].map(u64::to_le_bytes).concat();
        let recall = Recall {
            claims: vec![claim],
            works_without: true,
            directories: vec![7],
            first_claims: vec![claim],
            ..Recall::default()
        };
        let cases = [
            (
                Message::Recall(recall),
                [&[1, 2, 1], &numbers[..], &[1], &7_u64.to_le_bytes(), &[1], &numbers].concat(),
            ),
            (
                Message::Recall(Recall { is_connected: true, ..Recall::default() }),
                vec![1, 1, 0, 0, 0],
            ),
            (
                Message::Recall(Recall { is_newcomer: true, ..Recall::default() }),
                vec![1, 4, 0, 0, 0],
            ),
            (
                Message::Recall(Recall { expects_newcomer: true, ..Recall::default() }),
                vec![1, 8, 0, 0, 0],
            ),
            (Message::Answer(Answer::Ready), vec![2, 0]),
            (Message::Answer(Answer::Starting), vec![2, 1]),
            (Message::Answer(Answer::WentBack), vec![2, 2]),
            (Message::Answer(Answer::Forked), vec![2, 3]),
            (Message::Answer(Answer::KeepsFirstHistory), vec![2, 4]),
            (Message::Answer(Answer::MayBeClone), vec![2, 5]),
            (Message::Claim(claim), [&[3], &numbers[..]].concat()),
        ];
        let read = |body: &[u8]| Message::from_frame(Frame::Claims(Bytes::copy_from_slice(body)));

        for (message, stored) in cases {
            assert_eq!(message.to_frame(), Frame::Claims(stored.clone().into()));
            assert_eq!(read(&[&stored[..], b"later"].concat()), Some(message));
            for end in 0..stored.len() {
                assert_eq!(read(&stored[..end]), None);
            }
        }
    }
}
