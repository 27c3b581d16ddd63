//! Renewals, and sessions that move.

use std::time::Duration;

use super::{TIMEOUT, World};
use crate::client::{create, exists, get};
use crate::server::Input;
use crate::state::Command;
use crate::wire::{Code, Connect, Request, Write};

#[test]
fn a_server_that_is_cut_off_falls_silent_and_then_closes_before_the_session_can_expire() {
    let mut world = World::new();
    let socket = world.open(0);
    let mut last_answer = Duration::ZERO;
    let mut age = Duration::ZERO;
    // The server writes its renewals, and none is applied.
    while let Some(frames) = world.receive(socket) {
        if !frames.is_empty() {
            last_answer = age;
        }
        assert!(age < TIMEOUT * 3 / 4, "the client needs time to reach another server");
        age += STEP;
        world.wait(STEP);
        world.send(socket, -2, &Request::Ping);
        world.write();
    }
    assert!((TIMEOUT / 4..TIMEOUT / 3).contains(&last_answer), "{last_answer:?}");
}

#[test]
fn a_renewal_counts_from_the_time_at_which_it_was_sent() {
    let mut world = World::new();
    let socket = world.open(0);
    world.send(socket, -2, &Request::Ping);
    world.wait(TIMEOUT / 6);
    world.write();
    world.wait(TIMEOUT / 3);
    world.settle();
    assert_eq!(world.lines(socket), [""; 0]);
}

#[test]
fn a_held_response_is_sent_after_a_renewal_that_waits_for_no_tick() {
    let mut world = World::new();
    let socket = world.open(0);
    world.now = world.now + TIMEOUT / 2;
    world.send(socket, 1, &get("/zookeeper", false));
    world.settle();
    assert_eq!(world.lines(socket), [""; 0]);
    world.settle();
    assert_eq!(world.lines(socket), ["response 1"]);
}

#[test]
fn one_command_renews_all_active_sessions_and_no_silent_one() {
    let mut world = World::new();
    let sockets = [(); 4].map(|()| world.open(0));
    for socket in &sockets[..3] {
        world.send(*socket, -2, &Request::Ping);
    }
    world.wait(TIMEOUT / 6);
    world.write();
    let [written] = &world.under_way[..] else { panic!("{} commands", world.under_way.len()) };
    let Command::Renew { holders, .. } = &written.command else { panic!("no renewal") };
    assert_eq!(holders.iter().map(|it| it.session).collect::<Vec<_>>(), [1, 2, 3]);
}

#[test]
fn a_write_from_a_former_connection_has_no_effect() {
    let mut world = World::new();
    let (former, connected) = world.connect(0, Connect::default());
    world.send(former, 1, &create("/late", "", 0).into());
    world.write();
    let password = Some(connected.password);
    let resumption = Connect { session: connected.session, password, ..Connect::default() };
    let (present, resumed) = world.connect(1, resumption);
    assert_eq!(resumed, connected);
    assert_eq!(world.receive(former), None);
    world.settle();
    assert!(world.call(present, &exists("/late", false)).is(Code::NoNode));
}

#[test]
fn an_abandoned_attempt_to_resume_does_not_displace_a_later_connection() {
    // The server of the attempt is cut off before its first command, or before its second one.
    for applied_commands in [0, 1] {
        let mut world = World::new();
        let (_, connected) = world.connect(0, Connect::default());
        let password = Some(connected.password);
        let resumption = Connect { session: connected.session, password, ..Connect::default() };
        let abandoned = world.arrive(0, resumption);
        world.write();
        for _ in 0..applied_commands {
            world.apply(0);
            world.follow(0);
            world.write();
        }
        let end = Input { has_ended: true, ..Input::default() };
        world.servers[0].exchange(world.now, abandoned.id, end);

        let (present, _) = world.connect(1, resumption);
        assert_eq!(world.under_way.len(), 1);
        world.settle();
        assert_eq!(world.receive(abandoned), None);
        assert_eq!(world.call(present, &create("/a", "", 0).into()).error, 0);
    }
}

#[test]
fn no_ephemeral_node_is_created_after_the_end_of_its_session() {
    let mut world = World::new();
    let (owner, other) = (world.open(0), world.open(1));
    world.send(owner, 1, &Write::Close.into());
    world.send(owner, 2, &create("/same_command", "", 1).into());
    world.write();
    // A copy stands for a command that was sent before the end, and is applied after it.
    let late = world.under_way[0].command.clone();
    world.settle();
    world.apply_command(&late);
    world.settle();
    assert_eq!(world.lines(owner), ["response 1"]);
    assert!(world.call(other, &exists("/same_command", false)).is(Code::NoNode));
    assert_eq!(world.state.tree.zxid(), 3);
}

const STEP: Duration = Duration::from_millis(100);
