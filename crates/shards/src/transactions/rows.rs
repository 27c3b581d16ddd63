//! The state of a key: the cells of its row. The empty key also has the cell of the oracle.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate::internal::horizon_of;
use quorate::{Data, DiskMachine, OnDisk, Query};
use quorate_clocks::{HybridState, Timestamp};
use quorate_core::{Wall, Wire};
use quorate_transactions::percolator::{Cells, Change, Read, Response, Write};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The state of a cluster with transactions: start a `Shards<Rows>`, and use it only through
/// [`Transactions`](super::Transactions).
pub type Rows = OnDisk<RowMachine>;

#[doc(hidden)]
#[derive(Debug)]
pub struct RowMachine;

#[doc(hidden)]
#[derive(Debug, Deserialize, Serialize)]
pub struct Command(pub(super) CommandKind);

#[derive(Debug, Deserialize, Serialize)]
pub(super) enum CommandKind {
    Row(Encoded<Write>),
    /// Creates the oracle if there is none, and advances it if it is a hybrid one.
    Tick {
        is_bound: bool,
        wall_nanos: u64,
    },
    /// All ranges have reached `horizon`.
    Collected {
        horizon: u64,
    },
}

#[doc(hidden)]
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Answer(pub(super) AnswerKind);

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) enum AnswerKind {
    Row(Encoded<Response>),
    Oracle(Oracle),
}

/// The cell `[255]` of the empty key: `u8 1 | u8 is_bound | u64 last | u64 horizon`, big-endian.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Oracle {
    pub(crate) is_bound: bool,
    /// No timestamp of a hybrid clock is above this one.
    pub(crate) last: u64,
    pub(crate) horizon: u64,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct ReadRow(pub(crate) Encoded<Read>);

#[derive(Deserialize, Serialize)]
pub(crate) struct ReadOracle;

/// A value that serde treats as the bytes of its `Wire` form.
#[derive(Clone, Debug)]
pub(crate) struct Encoded<T>(pub(crate) T);

struct RowCells<'a>(&'a Data);

impl DiskMachine for RowMachine {
    type Command = Command;
    type Answer = Answer;

    fn apply(data: &mut Data, command: Command) -> Answer {
        Answer(match command.0 {
            CommandKind::Row(Encoded(write)) => AnswerKind::Row(Encoded(write_row(data, write))),
            CommandKind::Tick { is_bound, wall_nanos } => {
                let mut oracle =
                    Oracle::load(data).unwrap_or(Oracle { is_bound, last: 0, horizon: 0 });
                // A caller with the wrong kind of clock learns that from the answer.
                if !oracle.is_bound && !is_bound {
                    oracle.tick(Wall(wall_nanos));
                }
                AnswerKind::Oracle(oracle.save(data))
            }
            CommandKind::Collected { horizon } => {
                let mut oracle = Oracle::load(data).unwrap_or_default();
                oracle.horizon = oracle.horizon.max(horizon);
                AnswerKind::Oracle(oracle.save(data))
            }
        })
    }
}

fn write_row(data: &mut Data, write: Write) -> Response {
    // The replica must halt, because other replicas may be able to read the row.
    let effect = write.run(&RowCells(data)).expect("a row is corrupt, or needs a newer binary");
    store_changes(data, effect.changes);
    effect.response
}

pub(crate) fn store_changes(data: &mut Data, changes: Vec<Change>) {
    for Change { name, value } in changes {
        match value {
            Some(value) => data.put(name, value),
            None => data.delete(name),
        }
    }
}

impl Query<Rows> for ReadRow {
    const NAME: &str = "row";
    type Answer = Encoded<Response>;

    fn run(self, data: &Data) -> Encoded<Response> {
        let Self(Encoded(read)) = self;
        Encoded(read.run(&RowCells(data)).expect("a row is corrupt, or needs a newer binary"))
    }
}

impl Query<Rows> for ReadOracle {
    const NAME: &str = "oracle";
    type Answer = Option<Oracle>;

    fn run(self, data: &Data) -> Option<Oracle> {
        Oracle::load(data)
    }
}

impl Oracle {
    pub(crate) fn tick(&mut self, wall: Wall) {
        // Timestamps only have to rise, even after a wall clock was set back.
        let builder = HybridState::builder().max_lead(Duration::MAX);
        let builder = builder.recover(Timestamp::MIN, Timestamp::from_u64(self.last));
        let mut clock = builder.state().expect("the default limits are valid");
        // A `Wall` ends in the year 2554, and timestamps in the year 10889.
        self.last = clock.tick(wall).expect("there are later timestamps").as_u64();
    }

    fn load(data: &Data) -> Option<Self> {
        let cell = data.get(ORACLE_CELL)?;
        // As for a row, the replica must halt.
        Some(Self::from_cell(&cell).expect("the oracle is corrupt, or needs a newer binary"))
    }

    fn save(self, data: &mut Data) -> Self {
        data.put(ORACLE_CELL, self.to_cell());
        self
    }

    pub(crate) fn from_cell(cell: &[u8]) -> Option<Self> {
        let &[ORACLE_VERSION, flag @ (0 | 1), ref numbers @ ..] = cell else { return None };
        let (last, horizon) = numbers.split_first_chunk()?;
        Some(Self {
            is_bound: flag == 1,
            last: u64::from_be_bytes(*last),
            horizon: u64::from_be_bytes(horizon.try_into().ok()?),
        })
    }

    pub(crate) fn to_cell(self) -> BytesMut {
        let mut cell = BytesMut::new();
        cell.put_u8(ORACLE_VERSION);
        cell.put_u8(self.is_bound.into());
        cell.put_u64(self.last);
        cell.put_u64(self.horizon);
        cell
    }
}

impl Cells for RowCells<'_> {
    fn get(&self, name: &[u8]) -> Option<Bytes> {
        self.0.get(name)
    }

    fn range(&self, first: &[u8], end: &[u8]) -> impl DoubleEndedIterator<Item = (Bytes, Bytes)> {
        self.0.range(first, end)
    }

    fn horizon(&self) -> Timestamp {
        Timestamp::from_u64(horizon_of(self.0))
    }
}

impl<T: Wire> Encoded<T> {
    /// Returns the same bytes as the codec, which would also check that they round-trip.
    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut value = BytesMut::with_capacity(64);
        self.0.encode(&mut value);

        // The three `bin` types of MessagePack.
        let (marker, length_bytes) = match value.len() {
            0..=0xff => (0xc4, 1),
            0x100..=0xffff => (0xc5, 2),
            _ => (0xc6, 4),
        };
        let mut out = Vec::with_capacity(1 + length_bytes + value.len());
        out.put_u8(marker);
        out.put_uint(value.len() as u64, length_bytes);
        out.put_slice(&value);
        out.into()
    }
}

impl<T: Wire> Serialize for Encoded<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = BytesMut::with_capacity(64);
        self.0.encode(&mut out);
        serializer.serialize_bytes(&out)
    }
}

impl<'de, T: Wire> Deserialize<'de> for Encoded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::decode(&mut Bytes::deserialize(deserializer)?)
            .map(Self)
            .map_err(serde::de::Error::custom)
    }
}

pub(crate) const ORACLE_CELL: [u8; 1] = [255];
const ORACLE_VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use quorate_codec::{decode, encode};
    use serde::de::DeserializeOwned;

    use super::*;

    #[test]
    fn the_cell_of_the_oracle_keeps_its_format_and_no_other_is_read() {
        let oracle = Oracle { is_bound: true, last: 5, horizon: 3 };
        let cell = b"\x01\x01\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x03";
        assert_eq!(ORACLE_CELL, [255]);
        assert_eq!(oracle.to_cell(), cell[..]);
        assert_eq!(Oracle::from_cell(cell), Some(oracle));

        let others = [
            ("version", [&[2], &cell[1..]].concat()),
            ("flag", [&[1, 2], &cell[2..]].concat()),
            ("shorter", cell[..17].to_vec()),
            ("longer", [&cell[..], &[0]].concat()),
        ];
        for (difference, cell) in others {
            assert_eq!(Oracle::from_cell(&cell), None, "{difference}");
        }
    }

    /// The private names are in the log and in the deduplication tables.
    #[test]
    fn commands_answers_and_queries_keep_their_bytes() {
        let later = Timestamp::from_u64(9);
        let collect = CommandKind::Row(Encoded(Write::Collect { horizon: later }));
        check(&Command(collect), b"\x81\xa3Row\xc4\x0a\x01\x06\x00\x00\x00\x00\x00\x00\x00\x09");
        let tick = CommandKind::Tick { is_bound: true, wall_nanos: 7 };
        check(&Command(tick), b"\x81\xa4Tick\x82\xa8is_bound\xc3\xaawall_nanos\x07");
        check(
            &Command(CommandKind::Collected { horizon: 7 }),
            b"\x81\xa9Collected\x81\xa7horizon\x07",
        );

        check(&Answer(AnswerKind::Row(Encoded(Response::Held))), b"\x81\xa3Row\xc4\x02\x01\x06");
        let oracle = AnswerKind::Oracle(Oracle { is_bound: true, last: 5, horizon: 3 });
        check(&Answer(oracle), b"\x81\xa6Oracle\x83\xa8is_bound\xc3\xa4last\x05\xa7horizon\x03");

        assert_eq!([ReadRow::NAME, ReadOracle::NAME], ["row", "oracle"]);
        check(
            &ReadRow(Encoded(Read::Get { at: later })),
            b"\xc4\x0a\x01\x01\x00\x00\x00\x00\x00\x00\x00\x09",
        );
        check(&ReadOracle, b"\x90");
    }

    #[test]
    fn the_direct_encoding_is_that_of_the_codec() {
        for length in (248..258).chain(65_526..65_536) {
            let answer = Encoded(Response::Value(vec![7; length].into()));
            check(&answer, &answer.to_bytes());
        }
    }

    #[track_caller]
    fn check<T: Serialize + DeserializeOwned + Send>(value: &T, stored: &[u8]) {
        assert_eq!(encode(value).unwrap(), stored);
        assert_eq!(encode(&decode::<T>(stored).unwrap()).unwrap(), stored);
    }
}
