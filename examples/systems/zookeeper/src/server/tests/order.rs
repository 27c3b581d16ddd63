//! The order of responses, events and writes.

use super::World;
use crate::client::{create, get, set};

#[test]
fn an_event_comes_before_the_read_that_shows_its_change() {
    let mut world = World::new();
    let (reader, writer) = (world.open(0), world.open(1));
    world.call(writer, &create("/a", "old", 0).into());
    world.call(reader, &get("/a", true));
    // This change outdates the clone of the server.
    world.call(writer, &create("/b", "", 0).into());

    world.send(writer, 1, &set("/a", "new").into());
    world.write();
    world.apply(0);
    // The state has the change, and the server of the reader has not seen its command.
    world.send(reader, 2, &get("/a", false));
    world.give_tree(0);
    world.send(reader, 3, &get("/a", false));
    world.settle();
    assert_eq!(world.lines(reader), ["DataChanged /a", "response 2", "response 3"]);
}

#[test]
fn a_watch_reports_exactly_the_changes_after_its_read() {
    let mut world = World::new();
    let (reader, writer) = (world.open(0), world.open(1));
    world.call(writer, &create("/a", "0", 0).into());
    // The server keeps the clone of this read, and then learns of a change.
    world.call(reader, &get("/a", false));
    world.call(writer, &set("/a", "1").into());

    assert_eq!(world.call(reader, &get("/a", true)).text().unwrap(), "1");
    assert_eq!(world.lines(reader), [""; 0]);
    world.call(writer, &set("/a", "2").into());
    assert_eq!(world.lines(reader), ["DataChanged /a"]);
}

#[test]
fn an_event_never_overtakes_the_response_that_has_set_its_watch() {
    let mut world = World::new();
    let (reader, writer) = (world.open(0), world.open(1));
    world.call(writer, &create("/a", "", 0).into());
    world.send(reader, 2, &get("/a", true));
    world.settle();
    world.call(writer, &set("/a", "new").into());
    assert_eq!(world.lines(reader), ["response 2", "DataChanged /a"]);
}

#[test]
fn the_writes_of_a_session_keep_their_order_when_commands_do_not() {
    let mut world = World::new();
    let writer = world.open(0);
    world.call(writer, &create("/a", "", 0).into());
    for xid in 1..=3 {
        world.send(writer, xid, &set("/a", &xid.to_string()).into());
        world.write();
    }
    world.send(writer, 4, &get("/a", false));
    world.send(writer, 5, &set("/a", "5").into());
    world.settle();
    let responses = world.receive(writer).unwrap();
    assert_eq!(responses.iter().map(|it| it.xid).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    assert_eq!(responses[3].text().unwrap(), "3");
}

#[test]
fn a_write_with_an_unknown_outcome_closes_its_connection() {
    let mut world = World::new();
    let (writer, other) = (world.open(0), world.open(0));
    world.send(writer, 1, &create("/a", "", 0).into());
    world.write();
    let written = world.under_way.remove(0);
    world.servers[0].handle_written(written.ticket, false);
    assert_eq!(world.receive(writer), None);
    assert_eq!(world.receive(other), Some(Vec::new()));
}

#[test]
fn a_gap_in_the_commands_closes_all_connections() {
    let mut world = World::new();
    let sockets = [world.open(0), world.open(0)];
    world.call(sockets[0], &get("/zookeeper", true));
    world.servers[0].suspend();
    assert_eq!(sockets.map(|socket| world.receive(socket)), [None, None]);
    assert_eq!((world.servers[0].memory_bytes, world.servers[0].count_watches()), (0, 0));
}
