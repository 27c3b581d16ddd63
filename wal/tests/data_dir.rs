//! The defenses of a data directory against copies, deletions and corruption.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use quorate_core::witness::{Claim, Rollback, RollbackKind, Verdict, Witness as _};
use quorate_core::{Disk as _, NodeId, SplitMix64};
use quorate_sim::{Disk, Op};
use quorate_wal::data_dir::{Contents, DataDir, OnRollback, Run, RunConfig};
use quorate_wal::{Config, Directory, Index, Preallocate, Wal, WriteError};

/// A node with one log.
struct Node {
    log: Wal<Disk>,
    run: Run<Disk>,
}

impl Node {
    /// Opens the directory, and tries to make the start of the run durable.
    fn start(disk: &Disk, run_id: u64) -> Self {
        Self::start_with(disk, run_config(run_id))
    }

    fn start_with(disk: &Disk, config: RunConfig) -> Self {
        let mut settings = Config::default();
        settings.segment_bytes = 2 << 10;
        settings.preallocate = Preallocate::ZeroAhead { step: 4 << 10 };
        let (log, ..) = Wal::open_doubting(disk.clone(), settings).expect("the log opens");

        let directory = DataDir::new(disk.clone());
        if directory.owner().expect("the disk works").is_none() {
            directory.set_owner("n1").expect("the disk has room");
        }
        let run = Run::open(directory, vec![log.clone()], config).expect("the disk works");
        _ = run.save();
        Self { log, run }
    }

    fn write(&self, bytes: usize) -> Result<(), WriteError> {
        self.log.append(vec![7; bytes])?.wait()
    }

    fn claim(&self) -> Claim {
        self.run.claim().expect("the start of the run is durable")
    }

    /// Returns whether the directory falls short of a claim that `PEER` remembers.
    fn is_refused_by(&self, claim: Claim) -> bool {
        assert_ne!(self.run.check(PEER, claim), Verdict::OtherDirectory);
        self.run.rollback().is_some()
    }

    /// Returns the warnings after enough inspections for a pass over a small log.
    fn inspect_all(&self) -> String {
        for _ in 0..30 {
            self.run.inspect();
        }
        self.run.warnings().join("\n")
    }
}

pub(crate) fn run_config(run_id: u64) -> RunConfig {
    let on_rollback = OnRollback::Refuse;
    RunConfig {
        on_rollback,
        last_resort: "accept the loss",
        accepts_loss: false,
        run_id,
        wall_millis: 0,
    }
}

fn copy_of(disk: &Disk) -> Disk {
    let copy = Disk::new();
    for name in disk.list().expect("the disk works") {
        copy.install(&name, &disk.content(&name).expect("it is listed"));
    }
    copy
}

#[test]
fn no_crash_and_no_truncation_looks_like_a_rollback() {
    for seed in 0..200 {
        let mut random = SplitMix64::new(seed);
        let disk = Disk::new();
        let mut claims = Vec::new();

        for run_id in 0..6 {
            let node = Node::start(&disk, run_id);
            assert!(!node.run.has_lost_records(), "seed {seed}");
            for claim in &claims {
                assert!(!node.is_refused_by(*claim), "seed {seed}, run {run_id}: {claim:?}");
            }

            disk.cut_power_after(random.below(40));
            for _ in 0..12 {
                // All of these fail once the power is cut.
                match random.below(6) {
                    0 => _ = node.log.truncate_suffix(node.log.first_index()).map(|it| it.wait()),
                    1 => _ = node.log.truncate_prefix(node.log.next_index()),
                    2 => _ = node.run.save(),
                    _ => _ = node.write(usize::try_from(random.below(1500)).unwrap()),
                }
                claims.push(node.claim());
            }
            disk.fail_no_more();
            disk.crash(random.next_u64());
        }
    }
}

#[test]
fn a_claim_covers_each_synced_record_and_no_other() {
    let node = Node::start(&Disk::new(), 1);
    let before = node.claim();
    let ack = node.log.append("tea").unwrap();
    assert_eq!(node.claim(), before);

    ack.wait().unwrap();
    assert!(node.claim().positions > before.positions);
}

#[test]
fn a_copy_that_has_taken_part_is_known_although_its_original_had_more_restarts() {
    let start_at = |disk: &Disk, wall_millis| {
        Node::start_with(disk, RunConfig { wall_millis, ..run_config(wall_millis) })
    };
    let take_part = |node: Node| {
        node.run.note_session();
        node.write(10).unwrap();
        node.run.save().unwrap();
    };
    let disk = Disk::new();
    take_part(start_at(&disk, 1));
    let [idle_copy, active_copy] = [(); 2].map(|()| copy_of(&disk));
    let [.., claim] = [2, 3, 4, 5].map(|millis| start_at(&disk, millis).claim());
    take_part(start_at(&active_copy, 6));

    for (copy, kind) in [(idle_copy, RollbackKind::OldCopy), (active_copy, RollbackKind::Forked)] {
        let node = start_at(&copy, 7);
        assert!(node.is_refused_by(claim));
        assert_eq!(node.run.rollback(), Some(Rollback { peer: PEER, kind }));
    }
}

#[test]
fn a_witness_stands_back_after_a_fork_unless_it_has_continued_or_was_chosen() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    node.run.remember(PEER, Claim::default());
    node.run.save().unwrap();

    let stands_back = |disk: &Disk, config, is_alone: bool| {
        let node = Node::start_with(disk, config);
        node.run.stand_back_after_forks("choose a history");
        node.run.note_fork(PEER, !is_alone);
        node.run.save().unwrap();
        node.run.impairment().is_some_and(|warning| warning.ends_with("choose a history"))
    };
    let [returned, continued, chosen] = [(); 3].map(|()| copy_of(&disk));
    assert!(stands_back(&returned, run_config(2), true));
    assert!(stands_back(&returned, run_config(3), false), "a restart forgets nothing");
    assert!(!stands_back(&continued, run_config(2), false));
    assert!(!stands_back(&continued, run_config(3), true));
    assert!(!stands_back(&chosen, RunConfig { accepts_loss: true, ..run_config(2) }, true));
}

#[test]
fn a_witness_finds_a_fork_in_the_memory_of_another_node() {
    let claim =
        |run, run_id, position| Claim { run, run_id, positions: [position, 0], ..Claim::default() };
    let restarted_after = |claims: &[Claim]| {
        let disk = Disk::new();
        let node = Node::start(&disk, 1);
        for claim in claims {
            node.run.remember(PEER, *claim);
        }
        node.run.save().unwrap();

        let node = Node::start(&copy_of(&disk), 2);
        node.run.stand_back_after_forks("choose a history");
        node
    };
    let witness = restarted_after(&[claim(2, 20, 3), claim(2, 20, 5), claim(3, 30, 9)]);
    let consent = Claim { timeline: 1, ..claim(5, 50, 12) };

    for (case, seen, is_fork) in [
        ("the same run", vec![claim(3, 30, 5), claim(3, 30, 12)], false),
        ("a restart", vec![claim(4, 40, 9), claim(4, 40, 12)], false),
        ("an earlier run", vec![claim(1, 10, 1), claim(1, 10, 2)], false),
        ("a copy that writes nothing", vec![claim(4, 40, 8), claim(4, 40, 8)], false),
        ("a copy that passes the position", vec![claim(4, 40, 8), claim(4, 40, 12)], true),
        ("a copy that restarts", vec![claim(4, 40, 8), claim(4, 40, 12), claim(5, 50, 12)], true),
        ("a copy of the last run but one", vec![claim(3, 40, 10), claim(3, 40, 12)], true),
        ("a copy from before unseen runs", vec![claim(1, 40, 1), claim(1, 40, 2)], true),
        ("an accepted loss", vec![claim(4, 40, 8), claim(4, 40, 12), consent], false),
    ] {
        let other = restarted_after(&seen);
        let found = witness.run.find_fork(&other.run.first_claims());
        assert_eq!(found, is_fork.then_some(PEER), "{case}");
        assert_eq!(other.run.find_fork(&witness.run.first_claims()), None, "{case}");
    }
}

#[test]
fn a_clock_that_is_set_back_shows_no_fork() {
    let disk = Disk::new();
    let [earlier, later] = [9000, 1000].map(|wall_millis| {
        Node::start_with(&disk, RunConfig { wall_millis, ..run_config(1) }).claim()
    });

    let witness = Node::start(&Disk::new(), 1);
    witness.run.stand_back_after_forks("choose a history");
    for (remembered, reported) in [(earlier, later), (later, earlier)] {
        witness.run.remember(PEER, remembered);
        assert_eq!(witness.run.find_fork(&[reported]), None);
    }
}

#[test]
fn only_a_start_on_empty_logs_sets_the_time_of_creation() {
    let disk = Disk::new();
    let start_at =
        |wall_millis| Node::start_with(&disk, RunConfig { wall_millis, ..run_config(1) });
    start_at(1000).write(10).unwrap();
    assert_eq!(start_at(2000).run.created_at(), Some(UNIX_EPOCH + Duration::from_secs(1)));

    // An older version has written no history.
    disk.remove("HISTORY").unwrap();
    assert_eq!(start_at(3000).run.created_at(), None);
}

#[test]
fn a_rollback_stays_until_its_loss_is_accepted() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    let copy = copy_of(&disk);
    node.write(10).unwrap();
    let claim = node.claim();

    // The copy passes the position of the claim before it meets the witness.
    let restored = Node::start(&copy, 2);
    restored.run.note_session();
    restored.write(100).unwrap();
    assert!(restored.is_refused_by(claim));
    restored.run.save().unwrap();
    copy.crash_losing_unsynced();

    let again = Node::start(&copy, 3);
    assert_eq!(again.run.rollback(), Some(Rollback { peer: PEER, kind: RollbackKind::Forked }));
    assert!(again.run.impairment().unwrap().contains("acknowledged writes may be missing"));
    copy.crash_losing_unsynced();

    let accepted = Node::start_with(&copy, RunConfig { accepts_loss: true, ..run_config(4) });
    assert!(!accepted.is_refused_by(claim));
    copy.crash_losing_unsynced();
    assert!(!Node::start(&copy, 5).is_refused_by(claim));
}

#[test]
fn a_copy_that_has_taken_part_knows_that_after_a_restart() {
    for copy_takes_part in [false, true] {
        let disk = Disk::new();
        let original = Node::start(&disk, 1);
        original.run.note_session();
        original.write(100).unwrap();
        original.run.save().unwrap();
        drop(original);
        let copy = copy_of(&disk);
        let claim = Node::start(&disk, 2).claim();

        let restored = Node::start(&copy, 3);
        if copy_takes_part {
            restored.run.note_session();
        }
        restored.write(100).unwrap();
        restored.run.save().unwrap();
        copy.crash_losing_unsynced();

        let again = Node::start(&copy, 4);
        assert!(again.is_refused_by(claim));
        assert_eq!(again.run.rollback().unwrap().kind == RollbackKind::Forked, copy_takes_part);
    }
}

#[test]
fn a_copy_does_not_catch_up_by_restarts() {
    let disk = Disk::new();
    drop(Node::start(&disk, 1));
    let copy = copy_of(&disk);
    let claim = Node::start(&disk, 2).claim();

    let restored = Node::start(&copy, 3);
    assert_eq!(restored.claim(), Claim { run_id: 3, ..claim });
    assert!(restored.is_refused_by(claim));
}

#[test]
fn a_consent_passes_the_timeline_of_the_witness_without_a_clock() {
    let disk = Disk::new();
    drop(Node::start(&disk, 1));
    let copy = copy_of(&disk);
    let consent =
        |run_id, wall_millis| RunConfig { accepts_loss: true, wall_millis, ..run_config(run_id) };
    let claim = Node::start_with(&disk, consent(2, 9000)).claim();

    let restored = Node::start(&copy, 3);
    assert!(restored.is_refused_by(claim));
    restored.run.save().unwrap();
    drop(restored);
    assert!(!Node::start_with(&copy, consent(4, 0)).is_refused_by(claim));
}

#[test]
fn a_new_log_answers_for_no_claim_about_the_former_one() {
    let disk = Disk::new();
    let claim = Node::start(&disk, 1).claim();
    disk.remove(FIRST_SEGMENT).unwrap();

    let node = Node::start(&disk, 2);
    assert_eq!(node.run.check(PEER, claim), Verdict::OtherDirectory);
    assert_eq!(node.run.rollback(), None);
}

#[test]
fn an_older_segment_beside_a_newer_history_has_lost_records() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    let older = disk.content(FIRST_SEGMENT).unwrap();
    node.write(10).unwrap();
    node.run.save().unwrap();
    drop(node);

    disk.install(FIRST_SEGMENT, &older);
    assert!(Node::start(&disk, 2).run.has_lost_records());
}

#[test]
fn a_crash_during_a_save_keeps_the_claims_of_that_save_or_of_the_one_before() {
    let claim = |run| Claim { directory: 5, run, ..Claim::default() };
    for seed in 0..100 {
        let disk = Disk::new();
        let node = Node::start(&disk, 1);
        let saved_run = 1 + seed % 3;
        for run in 1..=saved_run {
            node.run.remember(PEER, claim(run));
            node.run.save().unwrap();
        }

        // With these claims, the notes have several sectors.
        for peer in 10..40 {
            node.run.remember(NodeId(peer), claim(1));
        }
        node.run.remember(PEER, claim(9));
        disk.cut_power_after(1);
        assert!(node.run.save().is_err());
        disk.crash(SplitMix64::new(seed).next_u64());

        let recalled = Node::start(&disk, 2).run.recall(PEER);
        assert!(recalled == [claim(saved_run)] || recalled == [claim(9)], "seed {seed}");
    }
}

#[test]
fn a_start_on_a_wrong_path_does_not_displace_the_claim_about_the_right_one() {
    let node = Node::start(&Disk::new(), 1);
    let claim = |directory| Claim { directory, ..Claim::default() };
    for directory in [1, 2, 1, 3, 1, 4] {
        node.run.remember(PEER, claim(directory));
    }
    assert_eq!(node.run.recall(PEER), [3, 1, 4].map(claim));
}

#[test]
fn a_full_disk_prevents_claims_only_until_the_history_exists() {
    let disk = Disk::new();
    drop(Node::start_with(&disk, RunConfig { on_rollback: OnRollback::Ignore, ..run_config(1) }));
    disk.set_capacity(disk.used_bytes());
    let node = Node::start(&disk, 2);
    assert_eq!(node.run.claim(), None);

    disk.clear_capacity();
    node.run.save().unwrap();
    let claim = node.claim();
    drop(node);

    disk.set_capacity(disk.used_bytes());
    let node = Node::start(&disk, 3);
    assert!(!node.is_refused_by(claim));
    assert_eq!(node.claim().run, claim.run + 1);
}

#[test]
fn a_log_takes_no_write_while_a_needed_segment_is_missing() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    for _ in 0..3 {
        node.write(1500).unwrap();
    }
    disk.fail(Op::List, 1, ErrorKind::Other);
    assert_eq!(node.inspect_all(), "", "a failed listing is no absence");

    disk.rename(FIRST_SEGMENT, "away").unwrap();
    assert!(node.inspect_all().contains(FIRST_SEGMENT));
    assert!(matches!(node.write(10), Err(WriteError::NoSegment { .. })));
    assert!(matches!(node.log.sync(), Err(WriteError::NoSegment { .. })));

    disk.rename("away", FIRST_SEGMENT).unwrap();
    assert_eq!(node.inspect_all(), "");
    node.write(10).unwrap();
    node.log.truncate_prefix(Index(3)).unwrap();
    assert_eq!(node.inspect_all(), "");
}

#[test]
fn a_segment_that_is_restored_under_a_running_node_counts_as_missing() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    node.write(10).unwrap();
    disk.install("older", &disk.content(FIRST_SEGMENT).unwrap());
    node.write(10).unwrap();

    disk.rename("older", FIRST_SEGMENT).unwrap();
    assert!(node.inspect_all().contains("replaced"));
    assert!(node.write(10).is_err());
}

#[test]
fn corruption_is_reported_until_its_segment_has_left_the_log() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    for _ in 0..3 {
        node.write(1500).unwrap();
    }
    assert_eq!(node.inspect_all(), "");

    assert!(disk.flip(FIRST_SEGMENT, 500, 0));
    assert!(node.inspect_all().contains(&format!("the log is corrupt ({FIRST_SEGMENT}")));
    node.log.truncate_prefix(Index(3)).unwrap();
    assert_eq!(node.inspect_all(), "");
}

#[test]
fn a_lack_of_file_handles_is_not_called_a_full_disk() {
    let disk = Disk::new();
    let node = Node::start(&disk, 1);
    node.write(1500).unwrap();
    disk.fail(Op::Create, 1, ErrorKind::Other);
    assert!(node.write(1500).is_err());
    assert!(node.run.missing_resource().unwrap().contains("file handles"));
    node.run.inspect();
    assert!(node.run.is_stalled() && node.run.warnings()[0].contains("file handles"));

    node.write(1500).unwrap();
    node.run.inspect();
    assert_eq!(node.run.impairment(), None);
}

#[test]
fn a_mark_without_a_segment_is_a_lost_log() {
    let disk = Disk::new();
    let directory = DataDir::new(disk.clone());
    assert_eq!(directory.contents().unwrap(), Contents::NoLog);
    disk.install("MARK", b"");
    assert_eq!(directory.contents().unwrap(), Contents::LostLog);
    disk.install(FIRST_SEGMENT, b"");
    assert_eq!(directory.contents().unwrap(), Contents::Log);
}

#[test]
fn setting_aside_deletes_nothing_and_continues_after_a_crash() {
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    let directory = DataDir::create(root.path()).unwrap();
    fs::create_dir(path("set-aside-1")).unwrap();
    fs::create_dir(path("set-aside.tmp")).unwrap();
    for name in ["NODE", "notes.txt", "MARK", "store", FIRST_SEGMENT, "set-aside.tmp/HISTORY"] {
        fs::write(path(name), name).unwrap();
    }

    directory.resume_set_aside(|name| name == "store").unwrap();
    assert_eq!(listing(&path("set-aside-2")), [FIRST_SEGMENT, "HISTORY", "MARK", "store"]);
    assert!(!path("set-aside.tmp").exists());
    assert_eq!(listing(root.path()), ["LOCK", "NODE", "notes.txt"]);
}

#[test]
fn a_path_that_a_shell_would_expand_gets_a_warning() {
    for (path, has_warning) in [("~/data", true), ("/etc/$STATE/1", true), ("a~b/c$", false)] {
        assert_eq!(DataDir::path_warning(path.as_ref()).is_some(), has_warning, "{path}");
    }
}

fn listing(path: &Path) -> Vec<String> {
    Directory::new(path).and_then(|directory| directory.list()).expect("the disk works")
}

const PEER: NodeId = NodeId(2);
const FIRST_SEGMENT: &str = "00000000000000000001.wal";
