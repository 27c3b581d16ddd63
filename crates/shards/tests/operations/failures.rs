//! Commands and states that fail on some or all replicas of one range.

use std::time::Duration;

use futures::future::join_all;
use quorate::{ClientError, Index};
use quorate_shards::{Layout, RangeStatus};

use super::programs::{Command, Number, Program, add};
use super::site::Site;

#[test]
fn after_a_rollback_only_the_key_with_the_new_state_fails() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    site.roll(&[1, 2, 3], Program::WithQuota);
    assert_eq!(site.write(1, "new", add(1)), Ok(1));
    site.pass(3000);
    site.roll(&[1, 2, 3], Program::Old);

    for node in 1..=3 {
        let refusal = site.write(node, "new", add(1)).unwrap_err().to_string();
        assert!(refusal.contains("migrate_state"), "{refusal}");
        assert_eq!(site.write(node, "other", add(1)), Ok(node));
    }

    site.roll(&[1, 2, 3], Program::WithQuota);
    assert_eq!(site.write(1, "new", add(1)), Ok(2));
}

#[test]
fn a_rollback_under_load_halts_no_range_and_loses_no_write() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    site.roll(&[1, 2, 3], Program::WithQuota);
    let mut acknowledged = 0;
    let mut write = |site: &Site, node| {
        for _ in 0..3 {
            match site.write(node, "new", add(1)) {
                Ok(_) => acknowledged += 1,
                Err(error) => assert!(error.to_string().contains("migrate_state"), "{error}"),
            }
        }
    };

    for node in 1..=3 {
        site.until(|site| site.counts(node).critical == Some(0));
        write(&site, node);
        site.stop(node);
        write(&site, node % 3 + 1);
        site.start(node, Program::Old);
        site.pass(4000);
        assert_eq!(site.write(node, &node.to_string(), add(1)), Ok(1));
        assert_eq!(site.counts(node).halted, 0);
    }

    site.roll(&[1, 2, 3], Program::WithQuota);
    assert_eq!(site.read(1, "new"), Ok(acknowledged));
}

/// No compatibility check sees these writes, because all builds claim to be one program.
#[test]
fn a_committed_write_is_refused_only_if_no_member_can_read_the_state() {
    for rolled_back in [2, 3] {
        let mut site = Site::new(Some(Layout::hashed(1)), 3, |config| config.program = Some(7));
        site.roll(&[1, 2, 3], Program::WithQuota);
        assert_eq!(site.write(1, "new", add(1)), Ok(1));
        site.pass(3000);
        for node in 1..=3 {
            site.stop(node);
        }
        for node in 1..=3 {
            site.start(node, if node <= rolled_back { Program::Old } else { Program::WithQuota });
        }

        let written = site.write(3, "new", add(1));
        if rolled_back == 3 {
            assert!(matches!(written, Err(ClientError::Refused { .. })), "{written:?}");
            assert_eq!(site.write(3, "other", add(1)), Ok(1));
        } else {
            assert_eq!(written, Ok(2));
            site.pass(5000);
            site.roll(&[1, 2], Program::WithQuota);
            site.stop(3);
            assert_eq!(site.read(1, "new"), Ok(2));
        }
    }
}

#[test]
fn a_stop_keeps_the_writes_that_the_next_program_could_not_apply() {
    let mut site = Site::new(Some(Layout::hashed(1)), 1, |_| {});
    site.roll(&[1], Program::Corrected);
    assert_eq!(site.write(1, "k", Command::Divide(0)), Ok(99));
    site.roll(&[1], Program::Old);
    assert_eq!(site.read(1, "k"), Ok(99));
}

#[test]
fn a_panic_halts_one_range_until_its_command_is_skipped() {
    let mut site = Site::hashed(5);
    // The three writes share an entry.
    let writes =
        [add(1), Command::Divide(0), add(10)].map(|it| site.nodes[&1].send("secret".into(), it));
    assert_eq!(
        site.run(join_all(writes)),
        [Ok(1), Err(ClientError::Unknown), Err(ClientError::Unknown)]
    );

    let range = halted_range(&site, 1);
    assert_eq!(range.halted.len(), 3);
    assert_eq!(range.halted[0].key.as_deref(), Some(&b"secret"[..]));
    assert!(range.halted[0].reason.contains("divide by zero"));
    for node in 1..=5 {
        let status = site.status(node).unwrap().to_string();
        assert!(status.contains(&format!("range {} has halted", range.range.id.0)), "{status}");
        assert!(!status.contains("secret") && site.health(node).is_ready);
        assert!(site.health(node).reason.unwrap().contains("halted"));
        assert_eq!(site.counts(node).critical, Some(0), "the remedy may need a restart");
    }
    // About a twelfth of the keys are in that range.
    assert!((1..20).contains(&site.write_keys(2, "k", 120, &add(1))));

    site.roll(&[1, 2, 3, 4, 5], Program::Old);
    let index = range.halted[0].index;
    let wrong = site.run(site.shards(4).skip(range.range.id, Index(index.0 + 1)));
    assert!(matches!(wrong, Err(ClientError::Refused { .. })));
    assert_eq!(site.run(site.shards(4).skip(range.range.id, index)), Ok(Vec::new()));

    assert_eq!(site.read(5, "secret"), Ok(11));
    assert_eq!(site.write_keys(2, "k", 120, &add(1)), 0);
}

#[test]
fn replicas_that_fail_get_a_copy_from_one_that_has_not() {
    for corrected in [&[3][..], &[2, 3]] {
        let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
        site.roll(corrected, Program::Corrected);
        assert_eq!(site.write(1, "k", Command::Divide(0)), Ok(99));
        site.pass(3000);
        site.run(site.shards(1).settle()).unwrap();
        assert_eq!(own_number(&site, 1), 99);
    }
}

#[test]
fn a_member_that_applies_a_skipped_command_is_rebuilt() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    site.stop(3);
    assert_eq!(site.write(1, "k", Command::Divide(0)), Err(ClientError::Unknown));
    let range = halted_range(&site, 1);
    let refusal = site.run(site.shards(1).skip(range.range.id, range.halted[0].index)).unwrap_err();
    assert!(refusal.to_string().starts_with("n3 may have applied"), "{refusal}");
    let refusal = site.run(site.shards(1).backup()).unwrap_err();
    assert!(format!("{refusal:?}").contains("range 2 has halted"), "{refusal:?}");

    site.run(site.shards(1).force_skip(range.range.id, range.halted[0].index)).unwrap();
    assert_eq!(site.write(1, "k", add(1)), Ok(1));

    // The programs differ, so no comparison of the data would notice it.
    site.start(3, Program::Corrected);
    site.pass(5000);
    site.stop(2);
    site.roll(&[3], Program::Old);
    assert_eq!(own_number(&site, 3), 1);
}

#[test]
fn a_replica_that_has_consented_to_a_skip_never_applies_the_command() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    assert_eq!(site.write(1, "k", Command::Divide(0)), Err(ClientError::Unknown));
    let range = halted_range(&site, 1);
    site.stop(2);
    site.stop(3);
    let skipped = site.run(site.shards(1).force_skip(range.range.id, range.halted[0].index));
    assert_eq!(skipped, Err(ClientError::Unknown), "one replica is no majority");

    site.stop(1);
    site.start(1, Program::Corrected);
    site.start(2, Program::Old);
    site.start(3, Program::Old);
    site.pass(10_000);
    assert_eq!(site.read(1, "k"), Ok(0));
}

#[test]
fn a_replica_that_has_consented_copies_the_write_only_once_all_voters_have_answered() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    assert_eq!(site.write(1, "k", Command::Divide(0)), Err(ClientError::Unknown));
    let range = halted_range(&site, 1);
    site.stop(2);
    site.stop(3);
    site.run(site.shards(1).force_skip(range.range.id, range.halted[0].index)).unwrap_err();

    // For all that n1 knows, n2 has skipped the write that n3 applies.
    site.stop(1);
    site.start(3, Program::Corrected);
    site.start(2, Program::Corrected);
    site.pass(6000);
    site.stop(2);
    site.start(1, Program::Corrected);
    site.pass(6000);
    assert_eq!(site.counts(1).halted, 1);

    site.start(2, Program::Corrected);
    site.until(|site| site.counts(1).halted == 0);
    assert_eq!(site.read(1, "k"), Ok(99));
}

#[test]
fn a_difference_from_an_upgrade_is_repaired_when_the_upgrade_ends() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    site.roll(&[3], Program::Miscounting);
    assert_eq!(site.write(1, "k", add(1)), Ok(1));
    site.pass(3000);

    site.roll(&[3], Program::Old);
    site.pass(6000);
    assert!(site.status(1).unwrap().to_string().contains("range 2 differed"));
    assert_eq!(site.counts(3).halted, 0);
    assert_eq!(own_number(&site, 3), 1);
}

#[test]
fn states_that_different_programs_have_written_are_no_difference() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    site.roll(&[3], Program::WithQuota);
    assert_eq!(site.write(1, "k", add(1)), Ok(1));
    site.pass(3000);

    site.roll(&[1, 2], Program::WithQuota);
    site.pass(6000);
    assert_eq!(site.status(1).unwrap().peer_problems, []);
}

#[test]
fn the_rollback_of_one_node_rebuilds_the_states_that_it_cannot_read() {
    let mut site = Site::new(Some(Layout::hashed(1)), 3, |_| {});
    site.roll(&[3], Program::WithQuota);
    assert_eq!(site.write(1, "k", add(1)), Ok(1));
    site.pass(1000);

    site.roll(&[3], Program::Old);
    site.pass(6000);
    assert_eq!(site.write(1, "k", add(1)), Ok(2));
    assert_eq!(own_number(&site, 3), 2);
}

fn halted_range(site: &Site, node: u64) -> RangeStatus {
    let mut halted = site.ranges(node);
    halted.retain(|range| !range.halted.is_empty());
    assert_eq!(halted.len(), 1);
    halted.remove(0)
}

/// Reads the key `k` in the replica of `node`.
fn own_number(site: &Site, node: u64) -> u64 {
    site.run(site.shards(node).read_stale("k", Duration::ZERO, Number)).unwrap()
}
