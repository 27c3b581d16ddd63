//! The worker A receives a job, and crashes before it has done the work.

use std::time::Duration;

use quorate::coordination::WorkQueue;
use quorate_book::{Picture, assert_stated, contrast};

use super::cluster::Cluster;

#[test]
fn a_job_survives_its_worker() {
    contrast("work-queue", ["Remove the job, then work", "Work, then remove the job"], scene);
}

fn scene(acks_last: bool) -> Picture {
    let (mut cluster, [a, b, leader]) =
        Cluster::start(&["A", "queue", "B"], WorkQueue::<u32>::of_node);
    cluster.run(leader.send(JOB)).unwrap();
    cluster.sequence.note("queue", format!("has job {JOB}"));
    let first = cluster.run(a.with_visibility_timeout(TIMEOUT).receive()).unwrap();
    cluster.sequence.arrow("queue", "A", format!("job {}, attempt {}", first.job, first.attempt));
    if !acks_last {
        cluster.run(a.ack(first.receipt)).unwrap();
        cluster.sequence.arrow("A", "queue", "ack");
    }
    cluster.is_a_suspended = true;
    cluster.sequence.fault("A crashes during its work");

    cluster.sequence.arrow("B", "queue", "receive");
    let second = cluster.run(b.receive_within(3 * TIMEOUT)).unwrap();
    if let Some(second) = &second {
        let text = format!("job {}, attempt {}", second.job, second.attempt);
        cluster.sequence.arrow("queue", "B", text);
        cluster.sequence.note("B", "does the job");
        cluster.run(b.ack(second.receipt)).unwrap();
        cluster.sequence.arrow("B", "queue", "ack");
    } else {
        cluster.sequence.arrow("queue", "B", "empty");
    }
    let is_done = second.is_some_and(|second| second.job == JOB);
    cluster.sequence.mark(is_done);
    cluster
        .sequence
        .finish(is_done, format!("job {JOB} is {}", if is_done { "done" } else { "lost" }))
}

#[test]
fn the_page_states_the_cost() {
    let (mut cluster, [_a, _b, leader]) = Cluster::start(&[], WorkQueue::<u32>::of_node);
    let one_job = |it: &mut Cluster| {
        it.run(leader.send(JOB)).unwrap();
        let received = it.run(leader.receive()).unwrap();
        it.run(leader.ack(received.receipt)).unwrap();
    };
    one_job(&mut cluster);
    assert_stated("work-queue", &cluster.cost(one_job).to_string());
    assert_stated("work-queue", &format!("here {} s", TIMEOUT.as_secs()));
}

const JOB: u32 = 7;
const TIMEOUT: Duration = Duration::from_secs(5);
