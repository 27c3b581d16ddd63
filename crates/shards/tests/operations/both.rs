//! The cases in which a `Node` and `Shards` must behave alike. Each test runs both.

use std::time::Duration;

use quorate::{ClientError, NodeId, Reason};
use quorate_shards::Layout;

use super::programs::{Command, Program, add};
use super::site::Site;

fn sites() -> impl Iterator<Item = Site> {
    [None, Some(Layout::hashed(3))].into_iter().map(|layout| Site::new(layout, 3, |_| {}))
}

#[test]
fn a_new_variant_is_refused_until_the_upgrade_ends_so_a_rollback_works() {
    for mut site in sites() {
        site.roll(&[1], Program::New);
        assert_eq!(site.write(1, "k", add(2)), Ok(2));
        let refused = site.write(1, "k", Command::Double);
        assert!(matches!(refused, Err(ClientError::NotUpgraded { .. })), "{refused:?}");

        site.roll(&[1], Program::Old);
        assert_eq!(site.write(1, "k", add(1)), Ok(3));

        site.roll(&[1, 2, 3], Program::New);
        site.until(|site| site.status(1).unwrap().other_programs.is_empty());
        assert_eq!(site.write(1, "k", Command::Double), Ok(6));
    }
}

#[test]
fn the_first_write_of_an_upgraded_node_is_checked_too() {
    for mut site in sites() {
        site.stop(1);
        site.start(1, Program::New);
        let refused = site.write(1, "k", Command::Double);
        assert!(matches!(refused, Err(ClientError::NotUpgraded { .. })), "{refused:?}");
    }
}

#[test]
fn a_new_field_that_looks_empty_is_refused() {
    for mut site in sites() {
        site.roll(&[1, 2], Program::New);
        let refused = site.write(1, "k", Command::Add { n: 100, cap: Some(0) });
        assert!(
            matches!(refused, Err(ClientError::NotUpgraded { node: NodeId(3), .. })),
            "{refused:?}"
        );
        assert_eq!(site.read(3, "k"), Ok(0));
    }
}

#[test]
fn writes_continue_while_the_last_old_node_is_down() {
    for mut site in sites() {
        site.roll(&[1, 2], Program::New);
        site.stop(3);
        assert_eq!(site.write(1, "k", add(1)), Ok(1));
    }
}

#[test]
fn a_some_without_content_is_kept_in_commands_and_states() {
    for mut site in sites() {
        site.roll(&[1, 2, 3], Program::New);
        site.until(|site| site.status(1).unwrap().other_programs.is_empty());
        assert_eq!(site.write(1, "k", Command::Mark(Some(()))), Ok(1000));

        site.roll(&[1, 2], Program::New);
        assert_eq!(site.write(2, "k", add(1)), Ok(1001));
    }
}

#[test]
fn a_replica_that_differs_is_found_and_serves_no_wrong_value() {
    for layout in [None, Some(Layout::hashed(1))] {
        let mut site = Site::new(layout, 3, |config| {
            config.program = Some(7);
            config.check_interval = Duration::from_secs(2);
        });
        site.roll(&[3], Program::Miscounting);
        assert_eq!(site.write(1, "k", add(1)), Ok(1));

        site.until(|site| {
            let problems = site.status(1).unwrap().peer_problems;
            problems
                .iter()
                .any(|it| it.node == NodeId(3) && matches!(it.reason, Reason::OtherState { .. }))
        });
        site.pass(3000);

        assert_ne!(site.read(3, "k"), Ok(2));
        assert_eq!(site.read(2, "k"), Ok(1));
    }
}

#[test]
fn lists_in_different_orders_are_a_difference() {
    for layout in [None, Some(Layout::hashed(1))] {
        let mut site =
            Site::new(layout, 3, |config| config.check_interval = Duration::from_secs(2));
        site.roll(&[1, 2, 3], Program::New);
        site.until(|site| site.status(1).unwrap().other_programs.is_empty());
        assert_eq!(site.write(1, "k", Command::Shuffle), Ok(0));

        site.until(|site| {
            let problems = site.status(1).unwrap().peer_problems;
            problems.iter().any(|it| matches!(it.reason, Reason::OtherState { .. }))
        });
    }
}

#[test]
fn a_corrected_program_applies_the_command_that_has_panicked() {
    for mut site in sites() {
        assert_eq!(site.write(1, "k", Command::Divide(0)), Err(ClientError::Unknown));
        for node in 1..=3 {
            site.stop(node);
        }
        for node in 1..=3 {
            site.start(node, Program::Corrected);
        }
        assert_eq!(site.write(2, "k", add(1)), Ok(100));
    }
}

/// The time is virtual. An election would take at least a second.
#[test]
fn a_stop_hands_the_leadership_over() {
    for mut site in sites().chain([Site::hashed(5)]) {
        for node in 1..=3 {
            let writer = node % 3 + 1;
            assert_eq!(site.write_keys(writer, "k", 30, &add(1)), 0);
            site.pass(2500);
            site.stop(node);

            let stopped_at = site.time.now();
            assert_eq!(site.write_keys(writer, "k", 30, &add(1)), 0);
            let waited = site.time.now().saturating_duration_since(stopped_at);
            assert!(
                waited < Duration::from_millis(100),
                "{waited:?}: {}",
                site.status(writer).unwrap()
            );

            site.start(node, Program::Old);
            site.until(|site| site.health(node).is_ready);
        }
    }
}
