//! Draws the picture that the README names from a run.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate --all-features coordination::picture` writes the
//! file.

use quorate_sim::Recording;
use quorate_sim::recording::{Event, Kind};

use crate::coordination::cluster::SECOND;
use crate::coordination::scripts::Locks;

#[test]
fn the_picture_of_the_readme_is_that_of_a_run() {
    let mut story = Locks::new();
    let orders = [(0, "lock L", 1), (0, "write L", 1), (1, "lock L", 1), (0, "suspend", 14)];
    let later = [(1, "write L", 1), (0, "write L", 0), (0, "resume", 2)];
    let mut events = Vec::new();
    for (process, order, seconds) in orders.into_iter().chain(later) {
        story.order(process, &Vec::from_iter(order.split(' '))).unwrap();
        let kind = match order {
            "suspend" => Some(Kind::Pause { text: "is suspended".into() }),
            "resume" => Some(Kind::Resume { text: "resumes, and writes under its lock".into() }),
            "lock L" => Some(Kind::Note { text: "asks for L".into() }),
            _ => None,
        };
        events.extend(kind.map(|kind| (story.cluster.time.now(), process, kind)));
        story.cluster.wait(seconds * SECOND);
    }
    events.extend(
        story
            .events
            .take()
            .into_iter()
            .map(|(at, process, text)| (at, process, Kind::Deliver { text })),
    );
    events.sort_by_key(|(at, ..)| *at);
    let plan = "n1 is suspended for longer than its ttl of 10 s".into();
    let mut recording = Recording::new("a suspended holder", 1, plan).node(1, "n1").node(2, "n2");
    for (at, process, kind) in events {
        recording.push(Event::new(at.as_nanos(), process as u64 + 1, kind));
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/pictures/a_suspended_holder.svg");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(path, recording.to_svg()).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap().lines().eq(recording.to_svg().lines()));
}
