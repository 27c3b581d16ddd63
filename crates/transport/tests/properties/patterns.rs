//! Compares the waiting list, the batcher and the pipeline with naive models.

use std::time::Duration;

use proptest::prelude::*;
use quorate_transport::{BatchConfig, Batcher, Instant, Order, Pipeline, WaitingList};

/// Each step has a kind and a number.
fn steps() -> impl Strategy<Value = Vec<(u8, usize)>> {
    prop::collection::vec((0..8_u8, 0..1000_usize), 0..400)
}

const fn millis(count: usize) -> Duration {
    Duration::from_millis(count as u64)
}

proptest! {
    #[test]
    fn a_waiting_list_is_a_list_sorted_by_deadline(max in 0..80_usize, steps in steps()) {
        let mut list = WaitingList::new(max);
        let mut model: Vec<(Instant, u64, usize)> = Vec::new();
        let mut ids = vec![0];
        let mut now = Instant::default();
        for (value, (kind, number)) in steps.into_iter().enumerate() {
            match kind {
                0..4 => match list.insert(now, millis(number), value) {
                    Ok(id) => {
                        prop_assert!(model.len() < max && !ids.contains(&id));
                        ids.push(id);
                        model.push((now + millis(number), id, value));
                        model.sort_by_key(|it| it.0);
                    }
                    Err(returned) => prop_assert_eq!((returned, model.len()), (value, max)),
                },
                4..7 => {
                    let id = ids[ids.len() - 1 - number % ids.len().min(20)];
                    let at = model.iter().position(|it| it.1 == id);
                    prop_assert_eq!(list.complete(id), at.map(|at| model.remove(at).2));
                }
                _ => {
                    now = now + millis(number / 10);
                    let due = model.extract_if(.., |it| it.0 <= now).map(|it| (it.1, it.2));
                    prop_assert_eq!(list.expire(now).collect::<Vec<_>>(), due.collect::<Vec<_>>());
                }
            }
            prop_assert_eq!(list.poll_timeout(), model.first().map(|it| it.0));
        }
    }

    /// The model keeps only the waiting items, and cuts the next batch from their front.
    #[test]
    fn a_batcher_sends_the_longest_batch_as_soon_as_it_may(
        (max_items, max_bytes) in (1..6_usize, 1..2000_usize),
        (linger, depth) in (0..3_usize, 1..3_usize),
        steps in steps(),
    ) {
        let mut config = BatchConfig::default();
        config.max_items = max_items;
        config.max_bytes = max_bytes;
        config.linger = millis(50 * linger);
        config.depth = depth;
        let mut batcher = Batcher::new(config);
        let mut waiting: Vec<(usize, usize, Instant)> = Vec::new();
        let mut under_way = 0_usize;
        let mut now = Instant::default();
        for (item, (kind, number)) in steps.into_iter().enumerate() {
            let found = match kind {
                0..3 => {
                    waiting.push((item, number, now));
                    batcher.push(now, item, number)
                }
                3..5 => {
                    under_way = under_way.saturating_sub(1);
                    batcher.finished(now)
                }
                5 => batcher.flush(),
                _ => {
                    now = now + millis(number / 20);
                    batcher.handle_timeout(now)
                }
            };
            let bytes = |count: usize| waiting[..count].iter().map(|it| it.1).sum::<usize>();
            let fits = |count: &usize| *count == 1 || bytes(*count) <= max_bytes;
            let count = (1..=waiting.len().min(max_items)).rfind(fits).unwrap_or(0);
            let is_full = count == max_items || count < waiting.len() || max_bytes < bytes(count);
            let is_due = waiting.first().is_some_and(|it| it.2 + config.linger <= now);
            let leaves = 0 < count && (kind == 5 || (under_way < depth && (is_full || is_due)));
            under_way += usize::from(leaves);
            let expected = leaves.then(|| waiting.drain(..count).map(|it| it.0).collect());
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_pipeline_reports_each_item_once_within_its_limits(
        (max_items, max_bytes, is_ordered) in (0..8_usize, 0..3000_usize, any::<bool>()),
        steps in steps(),
    ) {
        let order = if is_ordered { Order::Sent } else { Order::Any };
        let mut pipeline = Pipeline::new(max_items, max_bytes, order);
        // The id, which is also the item, its size, and whether it is finished.
        let mut model: Vec<(u64, usize, bool)> = Vec::new();
        let mut next = 1_u64;
        for (kind, number) in steps {
            let id = next.saturating_sub(number as u64 % 10);
            let at = model.iter().position(|it| it.0 == id);
            match kind {
                0..4 => {
                    let bytes = model.iter().map(|it| it.1).sum::<usize>() + number;
                    let fits = model.len() < max_items && (bytes <= max_bytes || model.is_empty());
                    let expected = if fits { Ok(next) } else { Err(next) };
                    prop_assert_eq!(pipeline.start(next, number), expected);
                    model.extend(fits.then_some((next, number, false)));
                    next += u64::from(fits);
                }
                4..7 => {
                    at.inspect(|at| model[*at].2 = true);
                    let first_open = model.iter().position(|it| !it.2).filter(|_| is_ordered);
                    let done = model.extract_if(..first_open.unwrap_or(model.len()), |it| it.2);
                    let expected: Vec<_> = done.map(|it| Ok(it.0)).collect();
                    prop_assert_eq!(pipeline.finish(id), expected);
                }
                _ => {
                    let is_lost = |other| other == id || (is_ordered && at.is_some() && id < other);
                    let lost = model.extract_if(.., |it| is_lost(it.0));
                    let expected: Vec<_> = lost.map(|it| Err(it.0)).collect();
                    prop_assert_eq!(pipeline.lose(id), expected);
                }
            }
        }
    }
}
