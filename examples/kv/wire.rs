//! The requests of the clients of 6f20824, and their responses. `kv status` also uses this format.
//!
//! ```text
//! request                                  response, by its status
//!   u8   kind: 1 put, 2 delete, 3 cas,       0 done
//!        4 get, 5 status, 6 join, 7 leave,   1 value           u8 whether there is one, value
//!        8 leave by force                    2 differs         u8 whether there is one, value
//!   u64  client  } only 1 to 3: they         3 (not used)
//!   u64  number  } identify a repetition     4 refused         text
//!   key and values: u32 length, bytes        5 unknown         text
//!   u64  node, only 6 to 8                   6 status          JSON
//!   address: the rest, only 6, may be empty  7 busy            text
//! ```
//!
//! Integers are little-endian.

use bytes::{Buf as _, Bytes};
use quorate::quorate_core::take_bytes;
use quorate_transport::rpc;

use super::state::{Operation, Outcome};

/// A request of a client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Request {
    /// Makes a change, at most once. A client makes one change at a time, and increases the number
    /// by one for each. A repeated request has the same number.
    Change { client: u64, number: u64, operation: Operation },
    /// Reads a key.
    Get { key: Bytes },
    /// Returns the status of the node.
    Status,
    /// Adds a node to the cluster. Without an address, that in `--peers` counts.
    Join { node: u64, address: String },
    /// Removes a node from the cluster. Unless it `is_forced`, a running majority must remain.
    Leave { node: u64, is_forced: bool },
}

/// The answer of a node.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Response {
    /// The change is applied.
    Done,
    /// The value of a key, or `None` if it does not exist.
    Value(Option<Bytes>),
    /// The key has this value and not the expected one. Nothing was changed.
    Differs(Option<Bytes>),
    /// The request had no effect, and repeating it will not help.
    Refused(String),
    /// The request had no effect. Repeat it later, or at another node.
    Busy(String),
    /// It is unknown whether the change is applied. Repeat it with the same number.
    Unknown(String),
    /// The status of the node, as JSON.
    Status(String),
}

impl From<Outcome> for Response {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Done => Self::Done,
            Outcome::Missing => Self::Differs(None),
            Outcome::Differs(value) => Self::Differs(Some(value)),
        }
    }
}

impl Request {
    /// Returns `None` unless `input` is exactly one request.
    pub(super) fn decode(mut input: Bytes) -> Option<Self> {
        let input = &mut input;
        let request = match input.try_get_u8().ok()? {
            KIND_GET => Self::Get { key: take_field(input)? },
            KIND_STATUS => Self::Status,
            KIND_JOIN => {
                let node = take_number(input)?;
                Self::Join { node, address: String::from_utf8(std::mem::take(input).into()).ok()? }
            }
            KIND_LEAVE => Self::Leave { node: take_number(input)?, is_forced: false },
            KIND_FORCED_LEAVE => Self::Leave { node: take_number(input)?, is_forced: true },
            kind => {
                let client = take_number(input)?;
                let number = take_number(input)?;
                let key = take_field(input)?;
                let operation = match kind {
                    KIND_PUT => Operation::Put { key, value: take_field(input)? },
                    KIND_DELETE => Operation::Delete { key },
                    KIND_CAS => {
                        Operation::Cas { key, old: take_field(input)?, new: take_field(input)? }
                    }
                    _ => return None,
                };
                Self::Change { client, number, operation }
            }
        };
        input.is_empty().then_some(request)
    }
}

impl From<Response> for rpc::Response {
    fn from(response: Response) -> Self {
        let option = |value: Option<Bytes>| {
            Bytes::from([&[value.is_some().into()], value.as_deref().unwrap_or_default()].concat())
        };
        Self::from(match response {
            Response::Done => (STATUS_DONE, Bytes::new()),
            Response::Value(value) => (STATUS_VALUE, option(value)),
            Response::Differs(value) => (STATUS_DIFFERS, option(value)),
            Response::Refused(why) => (STATUS_REFUSED, why.into()),
            Response::Busy(why) => (STATUS_BUSY, why.into()),
            Response::Unknown(why) => (STATUS_UNKNOWN, why.into()),
            Response::Status(json) => (STATUS_STATUS, json.into()),
        })
    }
}

pub(super) fn take_number(input: &mut Bytes) -> Option<u64> {
    input.try_get_u64_le().ok()
}

pub(super) fn take_field(input: &mut Bytes) -> Option<Bytes> {
    let needed = input.try_get_u32_le().ok()? as usize;
    take_bytes(input, needed).ok()
}

pub(super) const STATUS_REQUEST: Bytes = Bytes::from_static(&[KIND_STATUS]);

const KIND_PUT: u8 = 1;
const KIND_DELETE: u8 = 2;
const KIND_CAS: u8 = 3;
const KIND_GET: u8 = 4;
const KIND_STATUS: u8 = 5;
const KIND_JOIN: u8 = 6;
const KIND_LEAVE: u8 = 7;
const KIND_FORCED_LEAVE: u8 = 8;

const STATUS_DONE: u16 = 0;
const STATUS_VALUE: u16 = 1;
const STATUS_DIFFERS: u16 = 2;
const STATUS_REFUSED: u16 = 4;
const STATUS_UNKNOWN: u16 = 5;
const STATUS_STATUS: u16 = 6;
const STATUS_BUSY: u16 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requests_of_older_clients_are_read() {
        let key = || Bytes::from("k");
        let change = |operation| Request::Change { client: 7, number: 8, operation };
        let [seven, eight] = [7, 8].map(u64::to_le_bytes);
        let head = [&seven[..], &eight, b"\x01\0\0\0k"].concat();
        let cas = Operation::Cas { key: key(), old: "a".into(), new: "b".into() };
        let cases: [(Request, &[&[u8]]); 8] = [
            (
                change(Operation::Put { key: key(), value: "v".into() }),
                &[&[1], &head, b"\x01\0\0\0v"],
            ),
            (change(Operation::Delete { key: key() }), &[&[2], &head]),
            (change(cas), &[&[3], &head, b"\x01\0\0\0a\x01\0\0\0b"]),
            (Request::Get { key: key() }, &[b"\x04\x01\0\0\0k"]),
            (Request::Status, &[&[5]]),
            (Request::Join { node: 7, address: "a:1".to_owned() }, &[&[6], &seven, b"a:1"]),
            (Request::Leave { node: 7, is_forced: false }, &[&[7], &seven]),
            (Request::Leave { node: 7, is_forced: true }, &[&[8], &seven]),
        ];
        for (request, parts) in cases {
            assert_eq!(Request::decode(parts.concat().into()), Some(request));
        }
    }

    #[test]
    fn the_responses_to_older_clients_keep_their_bytes() {
        let cases = [
            (Response::Done, 0, ""),
            (Response::Value(Some("v".into())), 1, "\x01v"),
            (Response::Differs(None), 2, "\0"),
            (Response::Refused("why".to_owned()), 4, "why"),
            (Response::Unknown("why".to_owned()), 5, "why"),
            (Response::Status("{}".to_owned()), 6, "{}"),
            (Response::Busy("why".to_owned()), 7, "why"),
        ];
        for (response, status, body) in cases {
            assert_eq!(rpc::Response::from(response), rpc::Response { status, body: body.into() });
        }
    }
}
