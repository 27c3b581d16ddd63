//! The offered requests, and the check of their lengths and counts.
//!
//! `kafka-protocol` reserves memory for a count before it reads any element. A body therefore
//! reaches that crate only after a walk along its shape has found every element in the frame.
//!
//! Flexible versions (KIP-482) have the same shapes. Their lengths are varints, and the header and
//! each structure end with tagged fields.

use std::ops::RangeInclusive;

use bytes::{Buf as _, Bytes};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Decodable;

use self::Field::{Blob, Fixed, List, Since, Text, Until, Values};

/// A request whose body is safe to decode.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Bytes,
    /// The number of elements in all lists. A tagged field counts as two.
    pub(crate) elements: usize,
    pub(crate) body: Bytes,
}

#[derive(Debug)]
pub(crate) enum Parsed {
    Offered(Request),
    Unsupported { correlation_id: i32, is_api_versions: bool },
}

pub(crate) struct Api {
    pub(crate) key: ApiKey,
    pub(crate) versions: RangeInclusive<i16>,
    /// Empty if the body is never decoded.
    shape: &'static [Field],
}

enum Field {
    /// A number of so many bytes.
    Fixed(usize),
    /// Bytes after a length of 16 bits, or after a varint.
    Text,
    /// Bytes after a length of 32 bits, or after a varint.
    Blob,
    /// Structures with these fields.
    List(&'static [Self]),
    /// Plain values, which never have tagged fields.
    Values(&'static Self),
    Since(i16, &'static Self),
    Until(i16, &'static Self),
}

impl Request {
    /// Reads a frame without its length. Returns `None` if it is malformed.
    pub(crate) fn parse(mut frame: Bytes) -> Option<Parsed> {
        let key = frame.try_get_i16().ok()?;
        let version = frame.try_get_i16().ok()?;
        let correlation_id = frame.try_get_i32().ok()?;
        let api = APIS.iter().find(|api| api.key as i16 == key && api.versions.contains(&version));
        let Some(api) = api else {
            let is_api_versions = key == ApiKey::ApiVersions as i16;
            return Some(Parsed::Unsupported { correlation_id, is_api_versions });
        };

        // The client id has the same form in all versions.
        let mut walk = Walk { rest: &frame, version, is_flexible: false, elements: 0 };
        let client_id = frame.slice_ref(walk.take_text().ok()?);
        walk.is_flexible = is_flexible(api.key, version);
        walk.skip_tagged_fields().ok()?;

        let body = frame.slice_ref(walk.rest);
        if !api.shape.is_empty() {
            walk.skip_all(api.shape).ok()?;
        }
        let elements = walk.elements;
        let request = Self { key: api.key, version, correlation_id, client_id, elements, body };
        Some(Parsed::Offered(request))
    }

    /// Decodes the body. `T` must be the type for the key.
    pub(crate) fn body<T: Decodable>(&self) -> Option<T> {
        T::decode(&mut self.body.clone(), self.version).ok()
    }

    pub(crate) fn is_flexible(&self) -> bool {
        is_flexible(self.key, self.version)
    }
}

fn is_flexible(key: ApiKey, version: i16) -> bool {
    key.request_header_version(version) >= 2
}

struct Walk<'a> {
    rest: &'a [u8],
    version: i16,
    is_flexible: bool,
    elements: usize,
}

struct Malformed;

impl<'a> Walk<'a> {
    fn skip_all(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        fields.iter().try_for_each(|field| self.skip(field))?;
        self.skip_tagged_fields()
    }

    fn skip(&mut self, field: &Field) -> Result<(), Malformed> {
        match field {
            Fixed(bytes) => self.take(*bytes).map(drop),
            Text => self.take_text().map(drop),
            Blob => {
                let length = self.take_length(4)?;
                self.take(length).map(drop)
            }
            List(fields) => (0..self.take_count()?).try_for_each(|_| self.skip_all(fields)),
            Values(field) => (0..self.take_count()?).try_for_each(|_| self.skip(field)),
            Since(first, field) if self.version >= *first => self.skip(field),
            Until(last, field) if self.version <= *last => self.skip(field),
            Since(..) | Until(..) => Ok(()),
        }
    }

    /// No offered version defines a tag, so the decoder does not look into these fields either.
    fn skip_tagged_fields(&mut self) -> Result<(), Malformed> {
        if !self.is_flexible {
            return Ok(());
        }
        for _ in 0..self.take_varint()? {
            // The decoder may allocate a whole node of a map for one field.
            self.add_elements(2)?;
            let _tag = self.take_varint()?;
            let length = self.take_varint()?;
            self.take(length)?;
        }
        Ok(())
    }

    fn take_count(&mut self) -> Result<usize, Malformed> {
        let count = self.take_length(4)?;
        self.add_elements(count)?;
        Ok(count)
    }

    const fn add_elements(&mut self, count: usize) -> Result<(), Malformed> {
        self.elements = self.elements.saturating_add(count);
        if self.elements > ELEMENTS_MAX { Err(Malformed) } else { Ok(()) }
    }

    fn take_text(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.take_length(2)?;
        if length > TEXT_BYTES_MAX {
            return Err(Malformed);
        }
        self.take(length)
    }

    /// Takes a signed length of `bytes` bytes, or its flexible form. Null counts as 0.
    fn take_length(&mut self, bytes: usize) -> Result<usize, Malformed> {
        if self.is_flexible {
            return Ok(self.take_varint()?.saturating_sub(1));
        }
        match self.take(bytes)?.get_int(bytes) {
            -1 => Ok(0),
            length => usize::try_from(length).map_err(|_| Malformed),
        }
    }

    fn take_varint(&mut self) -> Result<usize, Malformed> {
        let mut value = 0_u64;
        for position in 0..5 {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                // The decoder would drop higher bits, and so read another number.
                return Ok(u32::try_from(value).map_err(|_| Malformed)? as usize);
            }
        }
        Err(Malformed)
    }

    fn take(&mut self, bytes: usize) -> Result<&'a [u8], Malformed> {
        self.rest.split_off(..bytes).ok_or(Malformed)
    }
}

const fn api(key: ApiKey, versions: RangeInclusive<i16>, shape: &'static [Field]) -> Api {
    Api { key, versions, shape }
}

/// Each shape lists the fields in the order of Kafka's protocol guide.
pub(crate) const APIS: &[Api] = &[
    api(ApiKey::Produce, 3..=7, &[Text, I16, I32, List(&[Text, List(&[I32, Blob])])]),
    api(ApiKey::Fetch, 4..=11, FETCH),
    api(ApiKey::ListOffsets, 1..=2, &[I32, Since(2, &I8), List(&[Text, List(&[I32, I64])])]),
    api(ApiKey::Metadata, 0..=8, &[NAMES, Since(4, &I8), Since(8, &I8), Since(8, &I8)]),
    api(ApiKey::OffsetCommit, 2..=7, OFFSET_COMMIT),
    api(ApiKey::OffsetFetch, 1..=7, &[Text, List(&[Text, NUMBERS]), Since(7, &I8)]),
    api(ApiKey::FindCoordinator, 0..=2, &[Text, Since(1, &I8)]),
    api(ApiKey::JoinGroup, 0..=5, JOIN_GROUP),
    api(ApiKey::Heartbeat, 0..=3, &[Text, I32, Text, Since(3, &Text)]),
    api(ApiKey::LeaveGroup, 0..=1, &[Text, Text]),
    api(ApiKey::SyncGroup, 0..=3, &[Text, I32, Text, Since(3, &Text), List(&[Text, Blob])]),
    api(ApiKey::DescribeGroups, 0..=4, &[NAMES, Since(3, &I8)]),
    api(ApiKey::ListGroups, 0..=2, &[]),
    // The body only names the client's software, and is never decoded.
    api(ApiKey::ApiVersions, 0..=3, &[]),
    api(ApiKey::CreateTopics, 1..=4, &[List(NEW_TOPIC), I32, I8]),
    api(ApiKey::DeleteTopics, 1..=3, &[NAMES, I32]),
    api(ApiKey::DeleteRecords, 0..=2, &[List(&[Text, List(&[I32, I64])]), I32]),
    api(ApiKey::InitProducerId, 0..=4, &[Text, I32, Since(3, &I64), Since(3, &I16)]),
    api(ApiKey::AddPartitionsToTxn, 0..=3, &[Text, I64, I16, List(&[Text, NUMBERS])]),
    api(ApiKey::AddOffsetsToTxn, 0..=3, &[Text, I64, I16, Text]),
    api(ApiKey::EndTxn, 0..=3, &[Text, I64, I16, I8]),
    api(ApiKey::TxnOffsetCommit, 0..=3, TXN_OFFSET_COMMIT),
    api(ApiKey::DescribeConfigs, 1..=2, &[List(&[I8, Text, NAMES]), I8]),
    api(ApiKey::AlterConfigs, 0..=2, &[List(&[I8, Text, List(&[Text, Text])]), I8]),
    api(ApiKey::CreatePartitions, 0..=1, &[List(&[Text, I32, List(&[NUMBERS])]), I32, I8]),
    api(ApiKey::DeleteGroups, 0..=1, &[NAMES]),
    api(ApiKey::IncrementalAlterConfigs, 0..=1, &[List(&[I8, Text, List(&[Text, I8, Text])]), I8]),
    api(ApiKey::UnregisterBroker, 0..=0, &[I32]),
    // Offered only to be refused.
    api(ApiKey::ConsumerGroupHeartbeat, 0..=1, &[]),
    api(ApiKey::AddRaftVoter, 0..=0, &[Text, I32, I32, Fixed(16), List(&[Text, Text, I16])]),
];

const FETCH: &[Field] = &[
    I32,            // replica
    I32,            // longest wait
    I32,            // fewest bytes
    I32,            // most bytes
    I8,             // isolation level
    Since(7, &I32), // session
    Since(7, &I32), // epoch of the session
    List(&[Text, List(&[I32, Since(9, &I32), I64, Since(5, &I64), I32])]),
    Since(7, &List(&[Text, NUMBERS])), // forgotten partitions
    Since(11, &Text),                  // rack
];

const OFFSET_COMMIT: &[Field] = &[
    Text,            // group
    I32,             // generation
    Text,            // member
    Since(7, &Text), // instance
    Until(4, &I64),  // retention
    List(&[Text, List(&[I32, I64, Since(6, &I32), Text])]),
];

const TXN_OFFSET_COMMIT: &[Field] = &[
    Text,            // transactional id
    Text,            // group
    I64,             // producer
    I16,             // epoch of the producer
    Since(3, &I32),  // generation
    Since(3, &Text), // member
    Since(3, &Text), // instance
    List(&[Text, List(&[I32, I64, Since(2, &I32), Text])]),
];

const JOIN_GROUP: &[Field] = &[
    Text,            // group
    I32,             // session timeout
    Since(1, &I32),  // rebalance timeout
    Text,            // member
    Since(5, &Text), // instance
    Text,            // protocol type
    List(&[Text, Blob]),
];

const NEW_TOPIC: &[Field] = &[Text, I32, I16, List(&[I32, NUMBERS]), List(&[Text, Text])];

const NAMES: Field = Values(&Text);
const NUMBERS: Field = Values(&I32);
const I8: Field = Fixed(1);
const I16: Field = Fixed(2);
const I32: Field = Fixed(4);
const I64: Field = Fixed(8);

/// An element of two bytes takes about a hundred when it is decoded.
const ELEMENTS_MAX: usize = 16_384;

/// A stored text must also fit into the responses of versions that are not flexible.
const TEXT_BYTES_MAX: usize = 32_767;
