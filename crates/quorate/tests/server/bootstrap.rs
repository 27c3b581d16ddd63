//! When a part with an empty directory may start.

use quorate::host::{RequestError, StartError};
use quorate::{Host, NodeId, Running};

use crate::server::notes::{self, Node, add, all, send};
use crate::server::world::{World, config, config_among};

/// Checks that the part acknowledges nothing, and that its error and its status have `text`.
#[track_caller]
fn assert_held(world: &World, host: &Host, part: (&str, &Node), text: &str) {
    let error = world.time.run(add(part.1, "lost")).unwrap_err();
    assert!(
        matches!(&error, RequestError::NotReady { reason } if reason.contains(text)),
        "{error}"
    );

    let status = world.part(host, part.0);
    assert!(!status.is_ready && status.to_string().contains(text), "{status}");
    assert_eq!(status.is_live, !text.contains("restart"), "{status}");
}

#[track_caller]
fn assert_reaches(world: &World, sender: &Node, receiver: &Node) {
    let before = world.time.run(all(receiver)).len();
    world.pass(3);
    send(sender, receiver.status().node.0, "hello");
    world.pass(3);
    assert_eq!(world.time.run(all(receiver)).len(), before + 1);
}

#[test]
fn a_part_with_data_starts_without_any_peer() {
    let world = World::new(2);
    let hosts = world.bootstrap();
    world.time.run(add(&hosts[0].1, "kept")).unwrap();
    for id in 1..=3 {
        world.crash(id);
    }

    let (_, notes) = world.start_notes(config(1));
    assert_eq!(world.time.run(all(&notes)), ["kept"]);
}

#[test]
fn an_added_part_waits_for_all_members_but_not_for_their_programs() {
    let world = World::new(3);
    let hosts = world.bootstrap();
    world.crash(3);
    world.pass(10);
    let added = world.open(&hosts[0].0, "added").unwrap();
    assert_held(&world, &hosts[0].0, ("added", &added), "needs all members: start n3");

    let _third = world.start(config(3));
    assert_eq!(world.time.run(add(&added, "first")), Ok(1));
    world.pass(3);
    let reason = &world.part(&hosts[0].0, "added").unreachable[&NodeId(2)];
    assert!(reason.contains("does not run the part `added`"), "{reason}");

    assert_reaches(&world, &added, &world.open(&hosts[1].0, "added").unwrap());
}

#[test]
fn a_part_whose_directories_are_all_lost_begins_anew_only_with_consent() {
    let world = World::new(4);
    let _former = world.bootstrap();
    // Only host 3 still knows of the part.
    world.lose(1, &["notes", "_host"]);
    world.lose(2, &["notes", "_host"]);
    world.lose(3, &["notes"]);
    let hosts = [1, 2, 3].map(|id| world.start_notes(config(id)));
    for (host, notes) in &hosts {
        assert_held(&world, host, ("notes", notes), "no reachable host has its data");
    }

    // The held part has made files, which a restart must not take for data.
    world.crash(1);
    let (host, notes) = world.start_notes(config(1));
    assert_held(&world, &host, ("notes", &notes), "no reachable host has its data");
    assert!(notes.status().connected.is_empty());

    world.crash(1);
    world.builder(config(1)).recover(None, &["notes"]).unwrap();
    assert_reaches(&world, &world.start_notes(config(1)).1, &hosts[1].1);
}

#[test]
fn a_machine_is_replaced_under_its_id_and_a_new_id_is_refused() {
    let world = World::new(5);
    let hosts = world.bootstrap();
    world.lose(3, &["notes", "_host"]);

    let (fourth, outsider) = world.start_notes(config_among(4, &[1, 2, 4]));
    world.time.run(hosts[0].0.add(NodeId(4), "10.0.0.4:7100")).unwrap();
    world.pass(1);
    let error = world.time.run(add(&outsider, "lost")).unwrap_err().to_string();
    assert!(error.contains("fixed as n1, n2, n3, without n4"), "{error}");
    assert!(world.part(&fourth, "notes").is_ready);

    let mut moved = config_among(3, &[1, 2, 3, 4]);
    moved.peers.insert(NodeId(3), "10.0.0.3:7999".into());
    let (third, notes) = world.start_notes(moved);
    world.time.run(hosts[0].0.add(NodeId(3), "10.0.0.3:7999")).unwrap();
    assert_reaches(&world, &hosts[0].1, &notes);
    assert_eq!(world.part(&third, "notes").members, [1, 2, 3].map(NodeId).into());
}

#[test]
fn a_part_that_has_guessed_its_members_stays_held_until_a_restart() {
    let world = World::new(6);
    let _former = world.bootstrap();
    world.crash(1);
    world.crash(2);
    world.lose(3, &["notes", "_host"]);
    let (third, notes) = world.start_notes(config_among(3, &[1, 2, 3, 4]));

    let (_, first) = world.start_notes(config(1));
    assert_held(&world, &third, ("notes", &notes), "restart this host");
    assert!(first.status().connected.is_empty());

    world.crash(3);
    assert_reaches(&world, &first, &world.start_notes(config_among(3, &[1, 2, 3, 4])).1);
}

#[test]
fn a_name_with_another_kind_at_a_peer_stays_held() {
    let world = World::new(7);
    let hosts = world.bootstrap();
    let _added = world.open(&hosts[0].0, "added").unwrap();
    world.pass(1);

    let other = world.time.run(Running::on(&hosts[1].0, "added", "diary", notes::build)).unwrap();
    assert_held(&world, &hosts[1].0, ("added", &other), "n1 runs a `notes`");
}

#[test]
fn a_single_host_refuses_an_empty_directory_at_once() {
    let world = World::new(8);
    let (_, notes) = world.start_notes(config_among(1, &[1]));
    world.time.run(add(&notes, "tea")).unwrap();
    world.lose(1, &["notes"]);

    let host = world.start(config_among(1, &[1]));
    let error = world.open(&host, "notes").unwrap_err();
    assert!(matches!(&error, StartError::Part { reason, .. } if reason.contains("recover")));
    assert_eq!(world.disk(1, "notes").count_changes(), 0);
}

#[test]
fn a_host_of_another_deployment_is_ignored_and_named() {
    let world = World::new(9);
    let hosts = world.bootstrap();
    world.lose(3, &["notes", "_host"]);
    let alone = config_among(3, &[3]);
    let foreign = world.start(alone);
    world.time.run(foreign.init()).unwrap();
    let _foreign = world.open(&foreign, "added").unwrap();
    world.pass(10);

    let added = world.open(&hosts[0].0, "added").unwrap();
    assert_held(&world, &hosts[0].0, ("added", &added), "needs all members");
    assert!(
        world.time.run(hosts[0].0.status()).unreachable[&NodeId(3)].contains("another cluster")
    );
}

#[test]
fn parts_share_a_plain_transport() {
    let world = World::new(10);
    let hosts = [1, 2, 3].map(|id| {
        let builder = world.builder(config(id)).transport(world.network.join(NodeId(id)));
        let host = world.start_with(builder);
        ["notes", "added"].map(|name| world.open(&host, name).unwrap())
    });
    assert_reaches(&world, &hosts[0][1], &hosts[2][1]);
    assert!(world.time.run(all(&hosts[2][0])).is_empty());
}

#[test]
fn an_old_copy_of_a_host_asks_its_peers_before_a_sole_member_bootstraps() {
    let world = World::new(11);
    let _former = world.bootstrap();
    let old_catalog = world.disk(1, "_host").content("host.catalog").unwrap();
    let mut settings = config(1);
    settings.parts.entry("added".into()).or_default().members = Some([NodeId(1)].into());
    world.crash(1);
    let (first, _notes) = world.start_notes(settings.clone());
    let _added = world.open(&first, "added").unwrap();
    world.pass(10);

    world.lose(1, &["added"]);
    world.disk(1, "_host").install("host.catalog", &old_catalog);
    let error = world.open(&world.start(settings), "added").unwrap_err().to_string();
    assert!(error.contains("no reachable host has its data"), "{error}");
}

#[test]
fn a_part_can_be_opened_again_wherever_its_first_opening_was_dropped() {
    let world = World::new(12);
    let hosts = world.bootstrap();
    for polls in 1.. {
        let name = format!("part-{polls}");
        let mut opening = Box::pin(notes::open(&hosts[0].0, &name));
        let has_ended = (0..polls).any(|_| {
            world.pass(1);
            futures::FutureExt::now_or_never(&mut opening).is_some()
        });
        if has_ended {
            return assert!(polls > 1);
        }

        drop(opening);
        world.pass(1);
        assert_eq!(world.time.run(add(&world.open(&hosts[0].0, &name).unwrap(), "one")), Ok(1));
    }
}

#[test]
fn the_full_disk_of_a_held_part_holds_no_other_part() {
    let world = World::new(13);
    let (host, notes) = world.start_notes(config(1));
    let full = world.open(&host, "full").unwrap();
    world.disk(1, "full").set_capacity(0);

    let _others = [2, 3].map(|id| world.start(config(id)));
    assert_eq!(world.time.run(add(&notes, "one")), Ok(1));
    assert_held(&world, &host, ("full", &full), "cannot be written");
    world.disk(1, "full").clear_capacity();
    assert_eq!(world.time.run(add(&full, "one")), Ok(1));
}

#[test]
fn hosts_with_disjoint_members_for_a_part_do_not_bootstrap_it_twice() {
    let world = World::new(20);
    let _former = world.bootstrap();
    for id in 1..=3 {
        world.crash(id);
    }
    let start = |id, members: &[u64]| {
        let mut settings = config(id);
        let members = members.iter().copied().map(NodeId).collect();
        settings.parts.entry("added".into()).or_default().members = Some(members);
        world.start_notes(settings).0
    };

    let first = start(1, &[1]);
    let refusal = || world.open(&first, "added").unwrap_err().to_string();
    assert!(refusal().contains("needs a majority"), "{}", refusal());

    let others = [2, 3].map(|id| start(id, &[2, 3]));
    world.pass(10);
    assert!(refusal().contains("of n2 name n2, n3 as its `members`"), "{}", refusal());
    let added = world.open(&others[0], "added").unwrap();
    assert_held(&world, &others[0], ("added", &added), "of n1 name n1 as its `members`");
}

#[test]
fn a_renamed_part_is_held_until_the_former_one_is_opened_or_retired() {
    let world = World::new(30);
    let _former = world.bootstrap();
    let hosts = [1, 2, 3].map(|id| {
        world.crash(id);
        let host = world.start(config(id));
        let renamed = world.open(&host, "memos").unwrap();
        (host, renamed)
    });
    world.pass(20);
    let reason = world.part(&hosts[0].0, "memos").reason.unwrap();
    assert!(reason.contains("has not opened `notes`"), "{reason}");

    let _notes = hosts.each_ref().map(|(host, _)| world.open(host, "notes").unwrap());
    world.pass(20);
    assert!(world.part(&hosts[0].0, "memos").is_ready);
}
