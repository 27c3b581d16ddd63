//! A log behaves like a vector, whatever the sizes of its records and segments are.

use std::sync::Arc;

use object_store::memory::InMemory;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use quorate_object_store::{Bucket, Config, Error};

use crate::lab::TOKEN;

#[derive(Clone, Debug)]
enum Operation {
    Append(Vec<Vec<u8>>),
    Truncate(Index),
    Read(Index),
    Reopen { segment_bytes: usize },
}

proptest! {
    #[test]
    fn a_log_has_the_appended_records_from_its_mark_on(operations in vec(operation(), 0..30)) {
        futures::executor::block_on(check(operations));
    }
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        3 => vec(vec(any::<u8>(), 0..140), 0..4).prop_map(Operation::Append),
        1 => any::<Index>().prop_map(Operation::Truncate),
        2 => any::<Index>().prop_map(Operation::Read),
        1 => (1..400_usize).prop_map(|segment_bytes| Operation::Reopen { segment_bytes }),
    ]
}

async fn check(operations: Vec<Operation>) {
    let store = Arc::new(InMemory::new());
    let open = async |segment_bytes| {
        let mut config = Config::default();
        config.segment_bytes = segment_bytes;
        Bucket::open(Arc::clone(&store), config).await.unwrap()
    };
    let bucket = open(200).await;
    let mut log = bucket.log("orders", TOKEN).await.unwrap();
    let mut records = Vec::new();
    let mut mark = 1;

    for operation in operations {
        match operation {
            Operation::Append(batch) => {
                records.extend(batch.clone());
                assert_eq!(log.append_all(batch).await, Ok(records.len() as u64));
            }
            Operation::Truncate(choice) => {
                let index = choice.index(records.len() + 2) as u64;
                log.truncate_prefix(index).await.unwrap();
                mark = index.max(mark);
            }
            Operation::Reopen { segment_bytes } => {
                log = open(segment_bytes).await.log("orders", TOKEN).await.unwrap();
            }
            Operation::Read(choice) => {
                let skipped = choice.index(records.len() + 1);
                let start = skipped as u64 + 1;
                let mut reader = bucket.reader("orders").starting_at(start);
                if start < mark {
                    assert_eq!(reader.next().await, Err(Error::Truncated { first: mark }));
                    continue;
                }

                for record in &records[skipped..] {
                    assert_eq!(reader.next().await.unwrap().unwrap().data, record);
                }
                assert_eq!(reader.next().await, Ok(None));
            }
        }
    }
}
