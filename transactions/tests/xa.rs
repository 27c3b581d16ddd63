//! The rules of the coordinator for the user's resources, step by step.

mod handle;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, Output, Protocol as _, Wire as _, WriteId};
use quorate_transactions::Decision::{Abort, Commit};
use quorate_transactions::xa::BranchState::{self, Aborted, Committed, Pending, Unknown};
use quorate_transactions::xa::protocol::Verb::{self, Finish, Inquire, Prepare, Sweep};
use quorate_transactions::xa::protocol::{
    Call, Config, Core, Delivery, Enlisted, Outcome, Record, Refusal,
};
use quorate_transactions::xa::{Problem, Xid};

/// A coordinator for the resources `a` and `b`, whose disk and calls the test completes.
struct Rig {
    core: Core,
    now: Instant,
    log: Vec<Record>,
    last_write: WriteId,
    calls: Vec<Call>,
    outcomes: Vec<Outcome>,
}

impl Rig {
    fn start(log: &[Record], adjust: fn(&mut Config)) -> Self {
        let mut config = Config::new(["a", "b"], log.len() as u64);
        adjust(&mut config);
        let now = Instant::default();
        let core = Core::new(config, log.to_vec(), now).unwrap();
        let log = log.to_vec();
        Self { core, now, log, last_write: WriteId(0), calls: vec![], outcomes: vec![] }
    }

    /// Returns a coordinator that has sent both prepares, and their ids.
    fn preparing() -> (Self, [Xid; 2]) {
        let mut rig = Self::start(&[], |_| {});
        rig.scan([&[], &[]]);
        rig.begin(&["a", "b"]).unwrap();
        assert_eq!(rig.verbs(), []);
        rig.sync();
        assert_eq!(rig.verbs(), [Prepare; 2]);
        let xids = [rig.calls[0].xid, rig.calls[1].xid];
        (rig, xids)
    }

    fn committing() -> (Self, [Xid; 2]) {
        let (mut rig, xids) = Self::preparing();
        rig.answer([Some(Pending); 2]);
        assert_eq!(rig.verbs(), []);
        rig.sync();
        assert_eq!(rig.verbs(), [Finish(Commit); 2]);
        (rig, xids)
    }

    fn begin(&mut self, names: &[&str]) -> Result<Xid, Refusal> {
        let enlist = |name: &&str| Enlisted { resource: (*name).into(), receipt: "r".into() };
        self.core.begin(self.now, names.iter().map(enlist).collect())
    }

    /// Answers the oldest calls. `None` is a failure.
    fn answer(&mut self, states: impl IntoIterator<Item = Option<BranchState>>) {
        for state in states {
            self.poll();
            let call = self.calls.remove(0);
            self.core.handle_answer(self.now, &call, state.ok_or_else(|| "down".to_owned()));
        }
        self.poll();
    }

    fn scan(&mut self, lists: [&[Xid]; 2]) {
        for (name, listed) in ["a", "b"].into_iter().zip(lists) {
            self.core.handle_scan(self.now, name, Ok(listed.to_vec()));
        }
    }

    fn sync(&mut self) {
        self.poll();
        self.core.handle_persisted(self.now, self.last_write);
        self.poll();
    }

    fn wait(&mut self) {
        self.now = self.now + Duration::from_secs(60);
        self.core.handle_timeout(self.now);
        self.poll();
    }

    fn verbs(&mut self) -> Vec<Verb> {
        self.poll();
        self.calls.iter().map(|call| call.verb).collect()
    }

    fn poll(&mut self) {
        while let Some(output) = self.core.poll_output() {
            match output {
                Output::Persist { write, record } => {
                    self.last_write = write;
                    self.log.push(record);
                }
                Output::Deliver(Delivery::Call(call)) => self.calls.push(call),
                Output::Deliver(Delivery::Answer { outcome, .. }) => self.outcomes.push(outcome),
                Output::Deliver(_) => {}
            }
        }
    }
}

#[test]
fn a_recovery_without_a_decision_follows_the_resources() {
    let rows = [
        ([Some(Pending), Some(Pending)], Some(Abort)),
        ([Some(Unknown), Some(Unknown)], Some(Abort)),
        ([None, Some(Aborted)], Some(Abort)),
        ([Some(Pending), Some(Committed)], Some(Commit)),
        ([Some(Pending), None], None),
    ];
    for (states, decision) in rows {
        let mut rig = Rig::start(&Rig::preparing().0.log, |_| {});
        rig.scan([&[], &[]]);
        assert_eq!(rig.verbs(), [Inquire; 2]);
        rig.answer(states);
        rig.sync();
        assert_eq!(rig.verbs().pop(), decision.map(Finish), "{states:?}");
    }
}

#[test]
fn a_copy_that_is_exposed_or_declared_stays_in_doubt_until_it_is_resolved() {
    let (mut original, [first, _]) = Rig::preparing();
    let mut exposed = Rig::start(&original.log, |_| {});
    let declared = Rig::start(&original.log, |config| config.accept_lost_records = true);
    exposed.scan([&[first, original.begin(&["a"]).unwrap()], &[]]);

    for mut copy in [exposed, declared] {
        copy.sync();
        let mut rig = Rig::start(&copy.log, |_| {});
        rig.scan([&[first], &[]]);
        rig.answer([Some(Unknown); 2]);
        assert_eq!(rig.core.problems(), [Problem::InDoubt { xid: first }]);
        assert!(rig.core.forget(first).is_err());

        rig.core.resolve(rig.now, first, Commit).unwrap();
        rig.sync();
        assert_eq!(rig.verbs(), [Finish(Commit); 2]);
    }
}

#[test]
fn a_lost_log_and_an_old_copy_leave_orphans_to_the_operator() {
    let (original, [first, second]) = Rig::committing();
    for length in [0, 1] {
        let mut rig = Rig::start(&original.log[..length], |config| config.seed = 77);
        assert_eq!(rig.core.log() == first.log(), length == 1);
        rig.scan([&[], &[second]]);
        assert!(rig.core.resolve(rig.now, first, Commit).is_err());
        rig.scan([&[], &[second]]);
        assert_eq!(rig.core.problems(), [Problem::Orphan { xid: second, resource: "b".into() }]);

        rig.core.resolve(rig.now, first, Commit).unwrap();
        assert!(rig.core.resolve(rig.now, second, Abort).is_err());
        rig.scan([&[], &[second]]);
        assert_eq!(rig.verbs(), []);
        rig.sync();
        rig.scan([&[], &[second]]);
        assert_eq!(rig.verbs(), [Sweep(Commit)]);
    }
}

#[test]
fn a_late_prepare_is_aborted_even_after_a_restart() {
    let (mut rig, [first, _]) = Rig::preparing();
    rig.answer([None, Some(Pending), Some(Unknown), Some(Aborted)]);
    assert_eq!(rig.outcomes, [Outcome::Decided(Abort)]);

    // Only the rewritten state is left.
    let mut rewritten = Rig::start(&rig.log, |config| config.accept_lost_records = true);
    rewritten.sync();
    let mut rig = Rig::start(&rewritten.log[rig.log.len()..], |_| {});
    rig.scan([&[first], &[]]);
    assert_eq!(rig.verbs(), [Sweep(Abort)]);
}

#[test]
fn a_branch_that_was_ended_by_hand_is_reported_until_it_is_forgotten() {
    for state in [Aborted, Unknown] {
        let (mut rig, [_, xid]) = Rig::committing();
        assert!(rig.core.forget(xid).is_err());
        rig.answer([Some(Committed), Some(state)]);
        assert_eq!(rig.outcomes, [Outcome::Mixed { xid, resource: "b".into() }]);
        assert!(matches!(rig.core.problems()[..], [Problem::Mixed { decision: Commit, .. }]));
        rig.core.forget(xid).unwrap();
        assert_eq!(rig.core.problems(), []);
    }
}

#[test]
fn a_decision_waits_for_a_missing_resource_and_finds_a_renamed_one() {
    let (original, [first, second]) = Rig::committing();
    let mut rig = Rig::start(&original.log, |it| it.resources = ["a".into(), "c".into()].into());
    rig.core.handle_scan(rig.now, "a", Ok(vec![first]));
    rig.core.handle_scan(rig.now, "c", Ok(vec![]));
    rig.answer([Some(Committed)]);
    assert!(rig.core.problems()[0].to_string().ends_with("add it to the `Config`"));

    rig.core.handle_scan(rig.now, "c", Ok(vec![second]));
    assert_eq!(rig.verbs(), [Finish(Commit)]);
    assert_eq!(rig.calls[0].resource, "c");
}

#[test]
fn a_full_disk_answers_each_caller_and_splits_nothing() {
    let (mut rig, _) = Rig::preparing();
    rig.answer([Some(Pending); 2]);
    rig.begin(&["a"]).unwrap();
    rig.core.handle_storage_full(rig.now, true);
    assert_eq!(rig.begin(&["a"]), Err(Refusal::DiskFull));
    rig.wait();
    assert_eq!(rig.outcomes, [Outcome::Unknown, Outcome::NotLogged]);
    assert_eq!(rig.verbs(), []);
    rig.sync();
    assert_eq!(rig.verbs(), [Finish(Commit); 2]);
}

#[test]
fn a_resource_that_is_down_stops_neither_the_others_nor_the_compaction() {
    let mut rig = Rig::start(&[], |config| {
        config.max_branches = 1;
        config.rewrite_after = 5;
    });
    rig.begin(&["a", "b"]).unwrap();
    rig.sync();
    rig.answer([None, Some(Pending), None, Some(Aborted)]);
    assert_eq!(rig.begin(&["a"]), Err(Refusal::Full));
    for _ in 0..100 {
        rig.begin(&["b"]).unwrap();
        rig.sync();
        rig.answer([None, Some(Unknown)]);
    }
    let needed = &rig.log[usize::try_from(rig.core.first_needed().0).unwrap() - 1..];
    assert!(needed.len() < 30);
    assert_eq!(Rig::start(needed, |_| {}).core.unfinished(), 1);
}

#[test]
fn a_decision_survives_a_crash_at_any_record_of_a_rewrite() {
    let (original, _) = Rig::committing();
    let mut rewritten = Rig::start(&original.log, |config| config.accept_lost_records = true);
    rewritten.sync();
    for length in original.log.len()..=rewritten.log.len() {
        let mut rig = Rig::start(&rewritten.log[..length], |_| {});
        rig.scan([&[], &[]]);
        assert_eq!(rig.verbs(), [Finish(Commit); 2]);
    }
}

#[test]
fn a_missing_record_fails_the_start() {
    let (mut rig, _) = Rig::committing();
    rig.log.remove(1);
    assert_eq!(Core::new(Config::new(["a"], 1), rig.log, rig.now), Err(Refusal::MissingRecord(2)));
}

#[test]
fn an_id_has_one_spelling_of_at_most_64_bytes() {
    let longest = format!("qxa-{0:x}-{0:x}-{0:x}-255of255", u64::MAX);
    assert!(Xid::parse(&longest).unwrap().to_string().len() <= 64);
    for end in ["01-1of2", "A-1of2", "+1-1of2", "1-0of2", "1-3of2", "1-1of2-", "1-1of2'", ""] {
        assert_eq!(Xid::parse(&format!("qxa-{0:016x}-{0:016x}-{end}", 7)), None, "{end}");
    }
}

#[test]
fn records_keep_their_stored_bytes() {
    let (mut rig, _) = Rig::committing();
    let mut doubting = Rig::start(&rig.log[..2], |config| config.accept_lost_records = true);
    doubting.sync();
    rig.answer([Some(Committed), None]);
    rig.wait();
    rig.answer([Some(Unknown)]);

    let mut text = String::new();
    for record in rig.log.iter().chain(&doubting.log[3..]) {
        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        text += &format!("{record}\n  {bytes:x}\n");
        assert_eq!(Record::decode(&mut Bytes::from(bytes)).as_ref(), Ok(record));
    }
    assert_eq!(text, include_str!("vectors/xa_version_1.txt"));
}
