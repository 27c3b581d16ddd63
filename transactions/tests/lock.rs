//! The limits of a lock table. Its policies are in `scripts/lock` and `simulation/lock.rs`.

use quorate_transactions::lock::{AcquireError, Answer, Config, Mode, Policy, Table};
use quorate_transactions::{NodeId, TransactionId};

pub(crate) const fn id(number: u64) -> TransactionId {
    TransactionId { coordinator: NodeId(1), generation: 1, number }
}

#[test]
fn a_request_at_a_limit_changes_nothing() {
    for setting in ["max_transactions", "max_locks", "max_waiters"] {
        let mut config = Config::default();
        let limit = if setting == "max_waiters" { 1 } else { 2 };
        match setting {
            "max_transactions" => config.max_transactions = limit,
            "max_locks" => config.max_locks = limit,
            _ => config.max_waiters = limit,
        }
        let mut table = Table::with_config(config);
        assert_eq!(table.acquire(id(2), 2, "k", Mode::Exclusive), Ok(Answer::Granted));
        assert_eq!(table.acquire(id(3), 3, "k", Mode::Exclusive), Ok(Answer::Waits));

        let before = table.clone();
        let refused = table.acquire(id(1), 1, "k", Mode::Exclusive);
        assert_eq!(refused, Err(AcquireError::Full { setting, limit }));
        assert_eq!(table, before, "{setting}");

        assert_eq!(table.release(id(3)), []);
        assert_eq!(table.acquire(id(1), 1, "k", Mode::Exclusive), Ok(Answer::Wounds(vec![id(2)])));
    }
}

#[test]
fn detection_finds_a_cycle_of_thousands_without_recursion() {
    let mut table = Table::new(Policy::Detect);
    let count = 4000;
    let mut lock = |number, key: u64| {
        table.acquire(id(number), number, key.to_be_bytes(), Mode::Exclusive).unwrap()
    };
    for number in 0..count {
        assert_eq!(lock(number, number), Answer::Granted);
    }
    for number in 1..count {
        assert_eq!(lock(number, (number + 1) % count), Answer::Waits);
    }
    assert_eq!(lock(0, 1), Answer::Wounds(vec![id(count - 1)]));
}
