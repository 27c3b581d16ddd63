//! Random writes at separated nodes, against a model that keeps a tombstone in every cell.

use std::collections::BTreeMap;

use mini_cassandra::client::Query;
use quorate_core::SplitMix64;

use crate::kit::{ALL, Cassandra, ONE};

struct Model {
    random: SplitMix64,
    cells: BTreeMap<Key, Cell>,
}

/// The values of the columns `k`, `a` and `b`.
type Key = [u64; 3];

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Cell {
    timestamp: u64,
    is_deleted: bool,
    value: u64,
}

/// A `WHERE`, and the keys that it selects, in the order of the table.
struct Selection {
    text: String,
    keys: Vec<Key>,
}

#[tokio::test]
async fn siblings_merge_and_slices_page_as_in_the_model() {
    compare(&[]).await;
}

#[tokio::test]
async fn sweeps_change_no_result() {
    compare(&["--sweep-interval-ms", "20"]).await;
}

async fn compare(arguments: &[&'static str]) {
    let mut cassandra = Cassandra::start(2, arguments).await;
    cassandra.rows(1, ONE, TABLE).await;
    let mut model = Model { random: SplitMix64::new(54), cells: BTreeMap::new() };
    for id in [1, 2] {
        cassandra.run_only(&[id]).await;
        let writes: Vec<String> = (0..400).map(|_| model.write()).collect();
        for batch in writes.chunks(20) {
            let text = format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", batch.join(";"));
            cassandra.rows(id, ONE, &text).await;
        }
    }
    cassandra.run_only(&[1, 2]).await;

    let mut compared = 0;
    for _ in 0..100 {
        let (mut query, expected) = model.read();
        let mut rows = Vec::new();
        loop {
            let page = cassandra.run(1 + model.random.below(2), &query).await.unwrap();
            rows.extend(page.rows);
            query.paging_state = page.paging_state;
            if query.paging_state.is_none() || rows.len() > expected.len() {
                break;
            }
        }
        assert_eq!(rows, expected, "{query:?}");
        compared += rows.len();
    }
    assert!(compared > 100, "the deletions have left only {compared} rows");
}

impl Model {
    fn write(&mut self) -> String {
        let timestamp = self.random.below(8);
        let value = self.random.below(100);
        let is_deleted = self.random.below(5) == 0;
        let fixed = if is_deleted { self.random.below(3) } else { 2 };
        let Selection { text, keys } = self.select(fixed);
        let cell = Cell { timestamp, is_deleted, value };
        for key in keys {
            let present = self.cells.entry(key).or_insert(cell);
            *present = cell.max(*present);
        }
        if is_deleted {
            format!("DELETE FROM ks.m USING TIMESTAMP {timestamp} {text}")
        } else {
            format!("UPDATE ks.m USING TIMESTAMP {timestamp} SET v = {value} {text}")
        }
    }

    fn read(&mut self) -> (Query, Vec<String>) {
        let fixed = self.random.below(2);
        let Selection { mut text, mut keys } = self.select(fixed);
        if self.random.below(2) == 0 {
            text += " ORDER BY a ASC, b DESC";
            keys.reverse();
        }
        let limit = 1 + self.random.below(12);
        let mut query = Query::new(ALL, format!("SELECT a, b, v FROM ks.m {text} LIMIT {limit}"));
        query.page_size = self.random.below(5).try_into().unwrap();
        let rows = keys.iter().filter_map(|key @ [_, a, b]| {
            let cell = self.cells.get(key).filter(|cell| !cell.is_deleted)?;
            Some(format!("{a} {b} {}", cell.value))
        });
        (query, rows.take(limit.try_into().unwrap()).collect())
    }

    /// Gives values to `fixed` clustering columns, and bounds to the next one.
    fn select(&mut self, fixed: u64) -> Selection {
        let k = self.random.below(16);
        let mut text = format!("WHERE k = {k}");
        let mut keys: Vec<Key> =
            (0..VALUES).rev().flat_map(|a| (0..VALUES).map(move |b| [k, a, b])).collect();
        for (index, name) in [(1, "a"), (2, "b")] {
            let first = self.random.below(VALUES);
            let second = self.random.below(VALUES);
            if index as u64 <= fixed {
                text += &format!(" AND {name} IN ({first}, {second})");
                keys.retain(|key| [first, second].contains(&key[index]));
                continue;
            }
            let (lower, start) = match self.random.below(3) {
                0 => (format!(" AND {name} > {first}"), first + 1),
                1 => (format!(" AND {name} >= {first}"), first),
                _ => (String::new(), 0),
            };
            let (upper, end) = match self.random.below(3) {
                0 => (format!(" AND {name} < {second}"), second),
                1 => (format!(" AND {name} <= {second}"), second + 1),
                _ => (String::new(), VALUES),
            };
            text = text + &lower + &upper;
            keys.retain(|key| (start..end).contains(&key[index]));
            break;
        }
        Selection { text, keys }
    }
}

const VALUES: u64 = 5;
const TABLE: &str = "CREATE TABLE ks.m (k int, a int, b int, v int, PRIMARY KEY (k, a, b)) \
    WITH CLUSTERING ORDER BY (a DESC, b ASC)";
