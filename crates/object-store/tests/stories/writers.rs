//! Writers, readers and collectors of one log, in which two records make a segment.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::RequestId;
use quorate_object_store::internal::{
    AtEnd, Change, Collector, Cursor, Head, Keys, Request, Response, Takeover, Writer,
};
use quorate_object_store::{Bytes, Certainty as _, Error};

use super::{Actor, Serve, at};
use crate::lab::{TOKEN, config};
use crate::model::Model;

/// While the first writer is paused, one or two others append, and collect all that it knows.
#[test]
fn a_writer_may_pause_at_every_step() {
    let mut steps = 0;
    let mut model = Model::default();
    let mut count = |request| {
        steps += 1;
        model.apply(request)
    };
    session(1, &mut count);

    for step in 1..=steps {
        for successors in [&[2][..], &[2, 3]] {
            for pause in [Pause::BeforeRequest, Pause::BeforeAnswer, Pause::BetweenAttempts] {
                check_pause(step, pause, successors);
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Pause {
    BeforeRequest,
    BeforeAnswer,
    /// The request is carried out before the pause, and again after it.
    BetweenAttempts,
}

fn check_pause(paused_step: u32, pause: Pause, successors: &[u64]) {
    let mut model = Model::default();
    let mut outcomes = BTreeMap::new();
    // All records that a reader could see at any time.
    let mut committed = BTreeMap::new();
    let mut apply = |request| {
        let response = model.apply(request);
        for (index, record) in read(&mut model) {
            assert_eq!(*committed.entry(index).or_insert_with(|| record.clone()), record);
        }
        response
    };

    let mut step = 0;
    let of_first = session(1, &mut |request: Request| {
        step += 1;
        if step != paused_step {
            return apply(request);
        }
        let early = (pause != Pause::BeforeRequest).then(|| apply(request.clone()));
        for &successor in successors {
            outcomes.extend(session(successor, &mut apply));
        }
        early.filter(|_| pause == Pause::BeforeAnswer).unwrap_or_else(|| apply(request))
    });

    for (record, outcome) in outcomes.into_iter().chain(of_first) {
        let places = committed.iter().filter(|(_, it)| **it == record);
        let places = Vec::from_iter(places.map(|(index, _)| *index));
        let is_right = match &outcome {
            Ok(index) => places == [*index],
            Err(Error::Fenced) => places.is_empty(),
            Err(error) => !error.is_definite() && successors.len() > 1 && places.len() <= 1,
        };
        assert!(
            is_right,
            "{pause:?} {paused_step}: {record:?} has {outcome:?}, and is at {places:?}"
        );
    }
}

/// Opens the log, appends five records, and collects all but the last two.
fn session(id: u64, store: &mut impl Serve) -> BTreeMap<Bytes, Result<u64, Error>> {
    let head = take_over(id).next(store).unwrap();
    let mut writer = writer(head.clone());

    let mut outcomes = BTreeMap::new();
    for number in 1..=5 {
        let record = format!("{id}{number}");
        append(&mut writer, &record);
        outcomes.insert(record.into(), writer.next(store).outcome);
    }

    if let Some(Ok(last)) = outcomes.values().last() {
        writer.command(|it, link| it.submit(link, RequestId(0), Change::TruncatePrefix(last - 1)));
        if writer.next(store).outcome.is_ok() {
            Actor::new(Collector::new(keys(), &head, last - 1)).next(store).unwrap();
        }
    }
    outcomes
}

#[test]
fn appends_that_arrive_during_a_commit_share_the_next_one() {
    let mut store = Model::default();
    take_over(1).next(&mut store).unwrap();
    let mut takeover = take_over(2);
    let mut writer = writer(takeover.next(&mut store).unwrap());
    assert_eq!(takeover.sent, ["get", "get", "list", "swap", "put"]);

    for _ in 1..=64 {
        append(&mut writer, "ab");
    }
    for index in 1..=64 {
        assert_eq!(writer.next(&mut store).outcome, Ok(index));
    }
    assert_eq!(writer.sent, ["swap", "put", "swap"]);
}

#[test]
fn an_outage_fails_the_sent_append_as_unknown_and_the_queued_ones_for_certain() {
    let mut store = Model::default();
    let mut config = config();
    config.max_queued_bytes = 1;
    let head = take_over(1).next(&mut store).unwrap();
    let mut writer = Actor::new(Writer::new(at(0), keys(), config, head));
    for record in ["sent", "queued", "one too many"] {
        append(&mut writer, record);
    }

    writer.wake_at(at(30_000));
    assert_eq!(writer.next(&mut store).outcome, Err(Error::Full));
    assert!(matches!(writer.next(&mut store).outcome, Err(Error::Unknown { .. })));
    assert!(matches!(writer.next(&mut store).outcome, Err(Error::Unavailable { .. })));

    append(&mut writer, "later");
    assert_eq!(writer.next(&mut store).outcome, Ok(2));
    assert_eq!(Vec::from_iter(read(&mut store).into_values()), ["sent", "later"]);
}

#[test]
fn a_writer_that_wins_every_race_yields_to_its_successor() {
    let mut store = Model::default();
    let mut former = writer(take_over(1).next(&mut store).unwrap());

    let mut outcome = Ok(0);
    let taken = take_over(2).next(&mut |request| {
        former.now = former.now + Duration::from_millis(10);
        append(&mut former, "");
        outcome = former.next(&mut store).outcome;
        store.apply(request)
    });
    assert_eq!((taken.map(drop), outcome), (Ok(()), Err(Error::Fenced)));
}

#[test]
fn a_consumer_may_take_longer_than_the_timeout() {
    let mut store = Model::default();
    session(1, &mut store);
    let mut reader = Actor::new(Cursor::new(keys(), Duration::from_secs(1), None));
    reader.command(|it, _| it.read(AtEnd::Wait));

    // The request is lost, and the reader is polled again an hour later.
    reader.unanswered.clear();
    reader.wake_at(at(3_600_000));
    assert!(matches!(reader.next(&mut store), Ok(Some(_))));
}

#[test]
fn more_segments_than_a_page_are_read_and_collected() {
    let mut store = Model::default();
    let head = take_over(1).next(&mut store).unwrap();
    let mut writer = writer(head.clone());
    for _ in 0..2100 {
        append(&mut writer, "a segment");
        writer.next(&mut store).outcome.unwrap();
    }
    assert_eq!(read(&mut store).len(), 2100);

    let mut collector = Actor::new(Collector::new(keys(), &head, 2099));
    collector.next(&mut store).unwrap();
    assert_eq!(collector.sent, ["list", "delete"].repeat(3));
    assert_eq!(store.objects.len(), 4);
}

#[test]
fn a_store_that_refuses_every_claim_ends_the_takeover() {
    let taken = take_over(1).next(&mut |request| match request {
        Request::Put { .. } => Response::Refused,
        _ => Response::Absent,
    });
    assert!(matches!(taken, Err(Error::Unavailable { .. })));
}

#[test]
fn a_large_upload_is_repeated_only_once_within_the_timeout() {
    let mut writer = writer(take_over(1).next(&mut Model::default()).unwrap());
    append(&mut writer, &"x".repeat(4 << 20));
    for (millis, attempts) in [(14_999, 1), (15_000, 2), (50_000, 2)] {
        writer.wake_at(at(millis));
        assert_eq!(writer.sent.len(), attempts);
    }
}

#[test]
fn a_read_that_is_replaced_before_each_answer_gets_its_records() {
    let mut store = Model::default();
    session(1, &mut store);
    let mut reader = Actor::new(Cursor::new(keys(), Duration::from_secs(1), None));
    reader.command(|it, _| it.read(AtEnd::Return));

    for _ in ["manifest", "list", "segment"] {
        reader.command(|it, _| it.read(AtEnd::Return));
        reader.answer(|request| store.apply(request));
    }
    assert!(matches!(reader.deliveries[..], [Ok(Some(_))]));
}

#[test]
fn a_writer_from_before_a_restore_overwrites_no_segment() {
    let mut store = Model::default();
    let mut former = writer(take_over(1).next(&mut store).unwrap());
    let mut restored = store.clone();
    append(&mut former, "lost by the restore");
    former.next(&mut store).outcome.unwrap();

    let mut successor = writer(take_over(2).next(&mut restored).unwrap());
    for record in ["first", "second"] {
        append(&mut successor, record);
        successor.next(&mut restored).outcome.unwrap();
    }
    append(&mut former, "a late segment");
    former.next(&mut restored).outcome.unwrap_err();
    assert_eq!(Vec::from_iter(read(&mut restored).into_values()), ["first", "second"]);
}

#[test]
fn a_writer_from_before_a_restore_takes_no_commit_of_another_one_for_its_own() {
    let mut store = Model::default();
    take_over(1).next(&mut store).unwrap();
    let mut restored = store.clone();
    let mut former = writer(take_over(2).next(&mut store).unwrap());

    let mut of_same_epoch = writer(take_over(3).next(&mut restored).unwrap());
    append(&mut of_same_epoch, "a");
    of_same_epoch.next(&mut restored).outcome.unwrap();
    take_over(4).next(&mut restored).unwrap();

    append(&mut former, "b");
    assert!(matches!(former.next(&mut restored).outcome, Err(Error::Unknown { .. })));
}

#[test]
fn a_page_of_uncommitted_segments_hides_no_record() {
    let mut store = Model::default();
    for id in 1..=1002 {
        let mut writer = writer(take_over(id).next(&mut store).unwrap());
        append(&mut writer, &format!("of writer {id}"));
        // All but the last one crash between the segment and its commit.
        writer.answer(|put| store.apply(put));
        if id == 1002 {
            writer.next(&mut store).outcome.unwrap();
        }
    }
    assert_eq!(Vec::from_iter(read(&mut store).into_values()), ["of writer 1002"]);
}

#[test]
fn a_record_that_a_reader_has_got_can_be_truncated_before_its_acknowledgement() {
    let mut store = Model::default();
    let mut writer = writer(take_over(1).next(&mut store).unwrap());
    append(&mut writer, "r1");
    writer.command(|it, link| it.submit(link, RequestId(1), Change::TruncatePrefix(2)));

    assert_eq!([(); 2].map(|()| writer.next(&mut store).outcome), [Ok(1), Ok(1)]);
    assert!(read(&mut store).is_empty());
}

#[test]
fn a_store_that_refuses_every_commit_is_named_and_not_flooded() {
    let mut store = Model::default();
    let mut writer = writer(take_over(1).next(&mut store).unwrap());
    append(&mut writer, "r1");

    let reply = writer.next(&mut |request| match request {
        Request::Put { .. } => Response::Refused,
        get => store.apply(get),
    });
    assert!(reply.outcome.unwrap_err().to_string().contains("a put was refused"));
    assert!(writer.sent.len() < 50);
}

#[test]
fn a_follower_of_an_empty_log_skips_no_record_and_reads_without_its_pause() {
    let mut store = Model::default();
    let mut reader = Actor::new(Cursor::new(keys(), Duration::from_secs(3600), None));

    // The first read is dropped, and its answer is from before the creation of the log.
    reader.command(|it, _| it.read(AtEnd::Return));
    take_over(1).next(&mut store).unwrap();
    reader.command(|it, _| it.read(AtEnd::Wait));
    reader.answer(|_| Response::Absent);
    reader.answer(|get| store.apply(get));

    session(2, &mut store);
    reader.command(|it, _| it.read(AtEnd::Return));
    assert_eq!(reader.next(&mut store), Err(Error::Truncated { first: 4 }));
    assert_eq!(reader.now, at(0));
}

fn read(store: &mut Model) -> BTreeMap<u64, Bytes> {
    let mut reader = Actor::new(Cursor::new(keys(), Duration::from_secs(1), None));
    let mut all = BTreeMap::new();
    loop {
        reader.command(|it, _| it.read(AtEnd::Return));
        match reader.next(store) {
            Ok(None) | Err(Error::NoLog) => return all,
            records => all.extend(records.unwrap().unwrap().map(|it| (it.index, it.data))),
        }
    }
}

fn append(writer: &mut Actor<Writer>, record: &str) {
    let change = Change::Append(vec![record.to_owned().into()]);
    writer.command(|it, link| it.submit(link, RequestId(0), change));
}

fn take_over(id: u64) -> Actor<Takeover> {
    Actor::new(Takeover::new(keys(), TOKEN, id, at(30_000)))
}

fn writer(head: Head) -> Actor<Writer> {
    Actor::new(Writer::new(at(0), keys(), config(), head))
}

fn keys() -> Keys {
    Keys::new("orders").unwrap()
}
