//! A store gets any commands. It must not panic, and must have the same answers and the same state
//! on a member that restarts from a snapshot before each of them.

#![no_main]

use std::cmp::Ordering;
use std::time::Duration;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate::coordination::{Command, Compare, Keys, LeaseId, Revision, Store, Txn};

fuzz_target!(|input: &[u8]| {
    // Nested transactions recurse once for each few bytes.
    let mut input = Input(input[..input.len().min(1024)].iter());
    let commands = std::iter::from_fn(|| input.command()).take(24);
    quorate::assert_deterministic::<Store>(commands);
});

struct Input<'a>(std::slice::Iter<'a, u8>);

impl Input<'_> {
    fn pick<T: Clone>(&mut self, values: &[T]) -> Option<T> {
        Some(values[usize::from(*self.0.next()?) % values.len()].clone())
    }

    fn number(&mut self) -> Option<u64> {
        self.pick(&[0, 1, 2, 3, 4, 5, 6, 8, 60, 61, u64::MAX - 1, u64::MAX])
    }

    fn key(&mut self) -> Option<Bytes> {
        let keys: [&[u8]; 9] = [b"", b"\0", b"a", b"a/1", b"a/2", b"a/1/2", b"/1", b"b", b"\xff"];
        self.pick(&keys).map(Bytes::from_static)
    }

    fn keys(&mut self) -> Option<Keys> {
        let (first, end) = (self.key()?, self.key()?);
        self.pick(&[
            (&first).into(),
            Keys::prefix(&first),
            Keys::since(&end),
            Keys::range(first, end),
        ])
    }

    fn txn(&mut self) -> Option<Txn> {
        (0..self.pick(&[0, 1, 2, 5])?).try_fold(Txn::new(), |txn, _| {
            let is = self.pick(&[Ordering::Less, Ordering::Equal, Ordering::Greater])?;
            Some(match self.0.next()? % 10 {
                0 => txn.get(self.keys()?),
                1 => txn.delete(self.keys()?),
                2 | 3 => txn.put(self.key()?, self.key()?),
                4 | 5 => txn.put_leased(self.key()?, "", LeaseId(self.number()?)),
                6 => txn.when(Compare::created(self.key()?, is, Revision(self.number()?))),
                7 => txn.when(!Compare::value(self.keys()?, is, self.key()?)),
                8 => txn.when(Compare::version(self.keys()?, is, self.number()?)),
                _ => txn.nest(self.txn()?.otherwise(self.txn()?)),
            })
        })
    }

    fn command(&mut self) -> Option<Command> {
        let id = LeaseId(self.number()?);
        Some(match self.0.next()? % 9 {
            0 => Command::Compact { first: Revision(id.0) },
            1 | 2 => {
                let entry = (self.key()?, self.key()?);
                let ttl = Duration::new(self.number()?, 999_999_999);
                Command::Grant { id: Some(id), ttl, entry: self.pick(&[None, Some(entry)])? }
            }
            3 => Command::Renew(vec![id, LeaseId(self.number()?)]),
            4 => Command::Revoke(id),
            5 => Command::Expire(vec![(id, self.number()?), (id, self.number()?)]),
            _ => Command::Txn(self.txn()?.otherwise(self.txn()?)),
        })
    }
}
