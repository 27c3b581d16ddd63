//! The calls to a replica of the database. Fields have no names, so their order is the format.

use std::time::Duration;

use bytes::Bytes;
use quorate::NodeId;
use quorate_replication::primary::Index;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::clock::WallTime;
use crate::ledger::{Audit, Command, Order, Outcome, Product, Refusal};

#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Request {
    Write(Command),
    /// Is answered only from a ledger that has the entry `after`.
    Read {
        after: Index,
        query: Query,
    },
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Query {
    Product(u32),
    /// The products that have changed since `after`. Waits a moment if there are none.
    PriceChanges,
    Order(u64),
    Overdue {
        age: Duration,
    },
    Recent,
    Audit,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Reply {
    Written(Written),
    Read(Read),
    /// Nothing was written. The reply names the primary.
    NotPrimary(NodeId),
    /// A write may still take effect.
    Unavailable(String),
    Invalid,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Written {
    /// A read with this index as its `after` sees the write.
    pub(crate) index: Index,
    pub(crate) outcome: Result<Outcome, Refusal>,
}

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Read {
    pub(crate) as_of: AsOf,
    pub(crate) answer: Answer,
}

#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum Answer {
    Product(Option<Product>),
    Products(Vec<Product>),
    Order(Option<Order>),
    Orders(Vec<Order>),
    Audit(Audit),
}

/// The last log entry that an answer reflects.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct AsOf {
    pub(crate) index: Index,
    pub(crate) written_at: WallTime,
}

impl AsOf {
    /// Returns `None` before the first entry. The primary writes five entries in a second, so even
    /// a replica that has all of them shows up to 200 ms.
    pub(crate) fn lag(self, now: WallTime) -> Option<Duration> {
        (self.index > Index(0)).then(|| self.written_at.age(now))
    }

    pub(crate) fn is_stale(self, now: WallTime) -> bool {
        self.lag(now).is_none_or(|lag| lag > STALE_AFTER)
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    rmp_serde::to_vec(message).expect("a vector takes every message").into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    rmp_serde::from_slice(bytes).ok()
}

/// An answer that is not marked as stale reflects all writes that are older than this.
pub(crate) const STALE_AFTER: Duration = Duration::from_millis(1500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_keep_their_bytes() {
        let write = Request::Write(Command::Round { token: 1, number: 2 });
        check(&write, b"\x81\xa5Write\x81\xa5Round\x92\x01\x02");
        let queries: [(Query, &[u8]); 6] = [
            (Query::Product(1), b"\x81\xa7Product\x01"),
            (Query::PriceChanges, b"\xacPriceChanges"),
            (Query::Order(1), b"\x81\xa5Order\x01"),
            (Query::Overdue { age: Duration::new(1, 2) }, b"\x81\xa7Overdue\x91\x92\x01\x02"),
            (Query::Recent, b"\xa6Recent"),
            (Query::Audit, b"\xa5Audit"),
        ];
        for (query, stored) in queries {
            let read = Request::Read { after: Index(7), query };
            check(&read, &[b"\x81\xa4Read\x92\x07", stored].concat());
        }
    }

    #[test]
    fn replies_keep_their_bytes() {
        let written = Written { index: Index(7), outcome: Ok(Outcome::Placed { number: 1 }) };
        let answer = Answer::Products(vec![Product { id: 1, price: 2, version: Index(3) }]);
        let read = Read { as_of: AsOf { index: Index(4), written_at: WallTime(5) }, answer };
        let replies: [(Reply, &[u8]); 5] = [
            (Reply::Written(written), b"\x81\xa7Written\x92\x07\x81\xa2Ok\x81\xa6Placed\x91\x01"),
            (
                Reply::Read(read),
                b"\x81\xa4Read\x92\x92\x04\x05\x81\xa8Products\x91\x93\x01\x02\x03",
            ),
            (Reply::NotPrimary(NodeId(2)), b"\x81\xaaNotPrimary\x02"),
            (Reply::Unavailable("why".to_owned()), b"\x81\xabUnavailable\xa3why"),
            (Reply::Invalid, b"\xa7Invalid"),
        ];
        for (reply, stored) in replies {
            check(&reply, stored);
        }
    }

    #[track_caller]
    fn check<T: Serialize + DeserializeOwned>(value: &T, stored: &[u8]) {
        assert_eq!(encode(value), stored);
        assert_eq!(encode(&decode::<T>(stored).unwrap()), stored);
    }
}
