//! `Barrier`, `Sessions` and `Receiver` against models that keep everything.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use quorate_core::Instant;
use quorate_transactions::Operation::{Cancel, Confirm, Try};
use quorate_transactions::{Barrier, Begin, Gate, Offer, Receiver, Sessions, receiver};

use crate::cluster::{decode, encode};

const NUMBERS: u64 = 1 << 31;

/// A batch that has run: its client, epoch, first number and count.
type Batch = (u64, u16, u32, u32);

/// Decides by the table of the rules, from all batches of the clients that are not expired.
fn model_offer(history: &[Batch], (client, epoch, first, count): Batch) -> Offer {
    let own = Vec::from_iter(history.iter().filter(|it| it.0 == client));
    let Some(&&(_, last_epoch, last_first, last_count)) = own.last() else {
        return if first == 0 { Offer::Execute } else { Offer::Expired };
    };
    let mut recent = own.iter().rev().filter(|it| it.1 == epoch).take(5);
    if epoch < last_epoch {
        Offer::Fenced
    } else if last_epoch < epoch {
        if first == 0 { Offer::Execute } else { Offer::OutOfOrder }
    } else if recent.any(|it| (it.2, it.3) == (first, count)) {
        Offer::Duplicate(format!("{first}+{count}").into())
    } else if (u64::from(last_first) + u64::from(last_count)) % NUMBERS == u64::from(first) {
        Offer::Execute
    } else {
        Offer::OutOfOrder
    }
}

proptest! {
    #[test]
    fn a_barrier_reserves_once_and_never_after_a_cancel(operations in vec(0..3usize, 0..8)) {
        let mut barrier = Barrier::default();
        let (mut ran, mut is_cancelled) = (Vec::new(), false);
        for operation in operations.into_iter().map(|it| [Try, Confirm, Cancel][it]) {
            let expected = match (operation, &ran[..]) {
                _ if ran.contains(&operation) => Gate::AlreadyDone,
                (Try, _) if is_cancelled => Gate::Suspended,
                (Try, _) | (_, [Try]) => Gate::Run,
                (Cancel, []) if is_cancelled => Gate::AlreadyDone,
                (Cancel, []) => Gate::NullCancel,
                _ => Gate::Refused,
            };
            prop_assert_eq!(barrier.enter(operation), expected);
            ran.extend((expected == Gate::Run).then_some(operation));
            is_cancelled |= expected == Gate::NullCancel;
            barrier = Barrier::try_from(u8::from(barrier))?;
        }
    }

    #[test]
    fn sessions_follow_their_table(
        choices in vec((0..4u64, 0..30u16, 0..9usize, 0..3usize), 0..150),
    ) {
        let mut sessions = Sessions::new(3);
        let mut history: Vec<Batch> = Vec::new();
        for (client, epoch_choice, back, count) in choices {
            let count = [1, 2, (1 << 31) - 1][count];
            let mut own = history.iter().rev().filter(|it| it.0 == client);
            let last = own.clone().next().copied().unwrap_or_default();
            let epoch = match epoch_choice {
                0 => last.1.saturating_sub(1),
                1 => last.1 + 1,
                _ => last.1,
            };
            let batch = match own.nth(back).filter(|_| epoch_choice % 3 == 0) {
                Some(old) => *old,
                None if epoch_choice < 4 => (client, epoch, u32::from(back == 0), count),
                None => (client, epoch, (last.2 + last.3) % (1 << 31), count),
            };
            let expected = model_offer(&history, batch);
            prop_assert_eq!(&sessions.offer(batch.0, batch.1, batch.2, batch.3), &expected);
            if expected == Offer::Execute {
                let answer = format!("{}+{}", batch.2, batch.3);
                prop_assert!(sessions.answer(client, answer));
                history.push(batch);
                let last_use = |client| history.iter().rposition(|it| it.0 == client);
                let oldest = (0..4).map(last_use).min().flatten().map(|at| history[at].0);
                history.retain(|it| Some(it.0) != oldest);
            }
            prop_assert_eq!(&decode::<Sessions>(encode(&sessions)), &sessions);
        }
    }

    #[test]
    fn a_receiver_forgets_no_key_early(choices in vec((0..8u8, 0..5u8, 0..2u64), 0..150)) {
        let mut config = receiver::Config::default();
        (config.max_keys, config.max_bytes, config.retention) = (4, 12, Duration::from_secs(20));
        let mut receiver = Receiver::new(config);
        // The fingerprint of each key, and its answer with the end of its retention.
        let mut model = BTreeMap::<u8, (u64, Option<(Bytes, Instant)>)>::new();
        let mut now = Instant::default();
        for (action, key, fingerprint) in choices {
            now = now + Duration::from_secs(1);
            model.retain(|_, (_, finished)| finished.as_ref().is_none_or(|(_, end)| now < *end));
            let is_in_flight = matches!(model.get(&key), Some((_, None)));
            if action < 4 {
                let answers = model.values().filter_map(|(_, finished)| finished.as_ref());
                let bytes = model.len() + answers.map(|(answer, _)| answer.len()).sum::<usize>();
                let expected = match model.get(&key) {
                    Some((first, _)) if *first != fingerprint => Some(Begin::Mismatch),
                    Some((_, Some((answer, _)))) => Some(Begin::Replay(answer.clone())),
                    Some(_) => Some(Begin::InFlight),
                    None => (model.len() < 4 && bytes < 12).then_some(Begin::Execute),
                };
                prop_assert_eq!(&receiver.begin(now, [key], fingerprint).ok(), &expected);
                if expected == Some(Begin::Execute) {
                    model.insert(key, (fingerprint, None));
                }
            } else if action < 7 {
                let answer = Bytes::from(vec![action; action.into()]);
                prop_assert_eq!(receiver.finish(now, [key], answer.clone()).is_ok(), is_in_flight);
                let finished = (answer, now + config.retention);
                model.entry(key).and_modify(|it| _ = it.1.get_or_insert(finished));
            } else {
                prop_assert_eq!(receiver.release([key]), is_in_flight);
                model.retain(|it, _| *it != key || !is_in_flight);
            }
        }
    }
}

#[test]
fn batches_with_impossible_numbers_are_invalid() {
    let mut sessions = Sessions::default();
    for (first, count) in [(0, 0), (1 << 31, 1), (0, 1 << 31), (u32::MAX, u32::MAX)] {
        assert_eq!(sessions.offer(1, 0, first, count), Offer::Invalid);
    }
    assert!(!sessions.answer(1, "none"));
    assert_eq!(sessions, Sessions::default());
}

#[test]
fn a_restored_receiver_has_the_newest_answer_of_each_key_for_a_whole_retention() {
    let day = Duration::from_secs(24 * 60 * 60);
    let mut receiver = Receiver::default();
    let mut records = Vec::new();
    let mut now = Instant::default();
    for answer in ["old", "new"] {
        now = now + day;
        assert_eq!(receiver.begin(now, "key", 1), Ok(Begin::Execute));
        records.push(decode(encode(&receiver.finish(now, "key", answer).unwrap())));
    }
    assert_eq!(receiver.begin(now, "in flight", 1), Ok(Begin::Execute));
    assert_eq!(Vec::from_iter(receiver.records()), records[1..]);
    let mut restored = Receiver::default();
    records.into_iter().for_each(|record| restored.restore(now + day, record));
    assert_eq!(restored.begin(now + day + day / 2, "key", 1), Ok(Begin::Replay("new".into())));
    assert_eq!(restored.begin(now + day + day, "key", 1), Ok(Begin::Execute));
    for (days, record) in [3, 5].into_iter().zip(receiver.records().chain(receiver.records())) {
        restored.restore(now + days * day, record);
    }
    assert_eq!(restored.begin(now + 5 * day, "key", 1), Ok(Begin::Replay("new".into())));
    assert_eq!(restored.begin(now + 6 * day, "key", 1), Ok(Begin::Execute));
    assert_eq!(restored.begin(now + 9 * day, "key", 1), Ok(Begin::InFlight));
}

#[test]
fn sessions_that_are_rebuilt_from_the_end_of_a_log_answer_like_the_original() {
    let mut original = Sessions::default();
    let mut rebuilt = Sessions::default();
    for first in (0..20).step_by(2) {
        assert_eq!(original.offer(7, 1, first, 2), Offer::Execute);
        if first >= 8 {
            assert!(rebuilt.record(7, 1, first, 2));
        }
    }
    assert!(!rebuilt.record(7, 1, 20, 0));
    assert!(!rebuilt.record(7, 1, 1 << 31, 1));
    for epoch in 0..3 {
        for first in 0..24 {
            let expected = original.clone().offer(7, epoch, first, 2);
            assert_eq!(rebuilt.check(7, epoch, first, 2), expected);
        }
    }
}
