//! The work queue on three members, in virtual time.

mod remote;
pub(crate) mod store;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::coordination::{JobId, QueueError, QueueLimits, WorkQueue};
use quorate_core::{Certainty as _, Timer as _};
use quorate_sim::{Delay, Knobs};
use serde::{Deserialize, Serialize};

use crate::coordination::cluster::{Cluster, SECOND};

pub(crate) type Queues = Cluster<WorkQueue<u64>>;

const NOW: Duration = Duration::ZERO;

fn cluster() -> Queues {
    let mut cluster = Queues::of_members(1, &Knobs::calm(), 0);
    cluster.wait(5 * SECOND);
    cluster
}

/// The first job of a cluster takes one more commit.
fn seed_ids(cluster: &mut Queues) {
    cluster.call(0, async |queue| queue.named::<u64>("first").send(0).await.unwrap());
}

fn entries(cluster: &mut Queues) -> u64 {
    cluster.call(0, async |queue| queue.node().unwrap().status().await.unwrap().applied.0)
}

pub(crate) fn limits(max_attempts: u32, max_jobs: u64) -> QueueLimits {
    let mut limits = QueueLimits::default();
    limits.max_attempts = max_attempts;
    limits.max_jobs = max_jobs;
    limits
}

#[test]
fn the_job_of_a_crashed_member_returns_after_its_timeout_and_its_receipt_is_stale() {
    for crashed in 0..3 {
        let mut cluster = cluster();
        let first = cluster.call(crashed, async |queue| {
            queue.send(7).await.unwrap();
            queue.receive().await.unwrap()
        });
        let other = (crashed + 1) % 3;
        let second = cluster.spawn(other, async |queue| queue.receive().await.unwrap());
        cluster.wait(9 * SECOND);
        cluster.crash(crashed);
        cluster.wait(21 * SECOND);
        assert_eq!(*second.borrow(), None);
        cluster.wait(3 * SECOND);
        let second = second.take().unwrap();
        assert_eq!((second.job, second.id, second.attempt), (7, first.id, 2));
        cluster.call(other, async |queue| {
            let stale = Err(QueueError::StaleReceipt { id: first.id });
            assert_eq!(queue.ack(first.receipt).await, stale);
            assert_eq!(queue.nack(first.receipt, NOW).await, stale);
            assert_eq!(queue.extend(first.receipt, SECOND).await, stale);
            assert_eq!(queue.reject(first.receipt, "").await, stale);
            assert_eq!(queue.named::<u64>("other").ack(second.receipt).await, stale);
            assert_eq!(queue.ack(second.receipt).await, Ok(()));
            assert_eq!(queue.ack(second.receipt).await, stale);
            assert_eq!(queue.names().await, Ok(vec![]));
        });
    }
}

#[test]
fn waiting_writes_nothing_and_a_job_wakes_one_caller() {
    let mut cluster = cluster();
    seed_ids(&mut cluster);
    let callers = [(); 50].map(|()| cluster.spawn(1, async |it| it.receive().await.unwrap()));
    let before = entries(&mut cluster);
    cluster.wait(60 * SECOND);
    assert_eq!(entries(&mut cluster), before);
    cluster.call(0, async |queue| queue.send(7).await.unwrap());
    cluster.wait(SECOND / 10);
    assert_eq!(callers.iter().filter_map(|it| it.take()).count(), 1);
    assert_eq!(entries(&mut cluster), before + 2);
    cluster.wait(25 * SECOND);
    assert!(entries(&mut cluster) <= before + 10, "ticks are rare");
}

#[test]
fn a_job_that_is_extended_stays_hidden_until_it_is_purged() {
    let mut cluster = cluster();
    let worker = cluster.spawn(0, async |queue| {
        let queue = queue.with_visibility_timeout(2 * SECOND);
        queue.send(7).await.unwrap();
        let receipt = queue.receive().await.unwrap().receipt;
        assert_eq!(queue.extend_while(receipt, async { 5 }).await, Ok(5));
        queue.extend_while(receipt, std::future::pending::<()>()).await
    });
    cluster.wait(SECOND);
    cluster.call(1, async |queue| {
        assert_eq!(queue.receive_within(20 * SECOND).await, Ok(None));
        assert_eq!(queue.purge().await, Ok(1));
    });
    cluster.wait(SECOND);
    assert!(matches!(worker.take(), Some(Err(QueueError::StaleReceipt { .. }))));
}

#[test]
fn a_job_is_extended_although_little_of_its_time_is_left() {
    let mut cluster = cluster();
    let timer = cluster.time.timer();
    cluster.call(0, async |queue| {
        queue.send(7).await.unwrap();
        let receipt = queue.receive().await.unwrap().receipt;
        timer.sleep_until(timer.now() + 27 * SECOND).await;
        let work = timer.sleep_until(timer.now() + 40 * SECOND);
        assert_eq!(queue.extend_while(receipt, work).await, Ok(()));
    });
}

#[test]
fn an_outage_ends_no_timeout_and_does_not_look_empty() {
    let mut cluster = cluster();
    let received = cluster.call(0, async |queue| {
        queue.send(7).await.unwrap();
        queue.receive().await.unwrap()
    });
    cluster.wait(3 * SECOND);
    (0..3).for_each(|process| cluster.set_cut(process, true));
    let error = cluster.call(1, async |queue| queue.receive_within(90 * SECOND).await.unwrap_err());
    assert!(error.is_definite() && !error.is_permanent());
    cluster.network.heal();
    cluster.wait(8 * SECOND);
    assert_eq!(cluster.call(0, async |queue| queue.ack(received.receipt).await), Ok(()));
}

#[test]
fn a_delay_outlasts_restarts_of_all_members() {
    let mut cluster = cluster();
    cluster.call(0, async |queue| queue.with_delay(40 * SECOND).send(7).await.unwrap());
    for ready in [0, 1] {
        cluster.wait(30 * SECOND);
        (0..3).for_each(|process| cluster.start(process));
        assert_eq!(cluster.call(0, async |queue| queue.stats().await.unwrap().ready), ready);
    }
}

#[test]
fn the_clock_of_a_busy_queue_keeps_up_over_slow_links() {
    let mut knobs = Knobs::calm();
    knobs.delay = Delay::Const { nanos: 150_000_000 };
    let mut cluster = Queues::of_members(1, &knobs, 0);
    cluster.wait(15 * SECOND);
    seed_ids(&mut cluster);
    cluster.spawn(1, async |queue| {
        let busy = queue.named::<u64>("busy").with_delay(SECOND);
        while busy.send(0).await.is_ok() {}
    });
    let timer = cluster.time.timer();
    cluster.call(0, async |queue| {
        let sent_at = timer.now();
        queue.with_delay(60 * SECOND).send(7).await.unwrap();
        assert!(queue.receive_within(Duration::MAX).await.unwrap().is_some());
        let waited = timer.now().saturating_duration_since(sent_at);
        assert!((60..65).contains(&waited.as_secs()), "{waited:?} of virtual time");
    });
}

#[test]
fn dead_letters_are_read_requeued_and_purged() {
    cluster().call(0, async |queue| {
        queue.set_limits(limits(2, 3)).await.unwrap();
        let queue = queue.with_visibility_timeout(SECOND);
        let mut ids = Vec::new();
        for job in 0..3 {
            ids.push(queue.send(job).await.unwrap());
        }
        for _ in 0..2 {
            queue.nack(queue.receive().await.unwrap().receipt, NOW).await.unwrap();
        }
        let long = "\u{20ac}".repeat(1 << 20);
        queue.reject(queue.receive().await.unwrap().receipt, &long).await.unwrap();
        queue.nack(queue.receive().await.unwrap().receipt, 5 * SECOND).await.unwrap();
        assert_eq!(queue.receive_within(5 * SECOND).await, Ok(None));
        assert_eq!(queue.receive().await.unwrap().attempt, 2);
        assert_eq!(queue.receive_within(5 * SECOND).await, Ok(None));

        let dead = queue.dead_letters(None).await.unwrap();
        let dead = Vec::from_iter(dead.iter().map(|it| (it.job.clone(), it.attempts, &*it.reason)));
        assert_eq!(dead, [(Ok(0), 2, "nack"), (Ok(1), 1, &long[..255]), (Ok(2), 2, "timeout")]);
        assert!(matches!(queue.send(3).await, Err(QueueError::Full { jobs: 3, dead: 3, .. })));
        assert_eq!(queue.dead_letters(Some(JobId(u64::MAX))).await, Ok(vec![]));
        assert_eq!(queue.purge().await, Ok(0));
        assert_eq!(queue.purge_dead_letters(ids[2]..ids[0]).await, Ok(0));
        assert_eq!(queue.requeue_dead_letters(ids[1]..=ids[1]).await, Ok(1));
        assert_eq!(queue.purge_dead_letters(..).await, Ok(2));
        let again = queue.receive_within(NOW).await.unwrap().unwrap();
        assert_eq!((again.id, again.attempt), (ids[1], 1));
    });
}

#[test]
fn an_old_worker_does_not_take_some_zero_for_an_absent_field() {
    #[derive(Debug, Deserialize, Serialize)]
    struct Old {
        amount: u64,
    }
    #[derive(Deserialize, Serialize)]
    struct New {
        amount: u64,
        limit: Option<u64>,
    }
    cluster().call(0, async |queue| {
        for limit in [Some(0), None] {
            queue.named("default").send(New { amount: 500, limit }).await.unwrap();
        }
        let worker = queue.named::<Old>("default");
        assert!(matches!(worker.receive().await, Err(QueueError::Unreadable { .. })));
        assert_eq!(worker.receive().await.unwrap().job.amount, 500);
    });
}

#[test]
fn a_job_of_another_type_is_reported_and_kept_and_blocks_no_other() {
    #[derive(Debug, Deserialize, Serialize)]
    enum Known {
        Mail { to: String },
    }
    cluster().call(0, async |queue| {
        queue.set_limits(limits(1, 9)).await.unwrap();
        queue.named("default").send("secret".to_owned()).await.unwrap();
        let fields = ["to", "copy"].map(|name| (name.to_owned(), "secret".to_owned()));
        let newer = BTreeMap::from([("Mail".to_owned(), BTreeMap::from(fields))]);
        queue.named("default").send(newer).await.unwrap();
        let worker = queue.named("default").with_visibility_timeout(SECOND);
        worker.send(Known::Mail { to: String::new() }).await.unwrap();
        for _ in 0..2 {
            let error = worker.receive().await.unwrap_err();
            assert!(matches!(error, QueueError::Unreadable { .. }) && !error.is_permanent());
            assert!(!error.to_string().contains("secret"), "{error}");
        }
        worker.ack(worker.receive().await.unwrap().receipt).await.unwrap();
        assert_eq!(queue.receive_within(5 * SECOND).await, Ok(None));
        let dead = queue.named::<String>("default").dead_letters(None).await.unwrap();
        assert!(dead[0].job.as_deref() == Ok("secret") && dead[1].job.is_err());
    });
}

#[test]
fn a_key_adds_one_job_and_refuses_another_one() {
    cluster().call(0, async |queue| {
        let id = queue.send_once("order", 1).await.unwrap();
        assert_eq!(queue.send_once("order", 1).await, Ok(id));
        assert_eq!(queue.send_once("order", 2).await, Err(QueueError::Mismatch { id }));
        assert_eq!(queue.stats().await.unwrap().ready, 1);
    });
}

#[test]
fn wrong_calls_are_permanent_errors_and_write_nothing() {
    #[derive(Default, Deserialize, Serialize)]
    struct Partial {
        #[serde(skip_serializing_if = "String::is_empty")]
        note: String,
    }
    let mut cluster = cluster();
    let before = entries(&mut cluster);
    cluster.call(0, async |queue| {
        for (error, words) in [
            (queue.named("").send(1_u64).await.err(), "name"),
            (queue.named::<u64>(&"n".repeat(129)).receive().await.err(), "name"),
            (queue.send_once("", 1).await.err(), "key"),
            (queue.with_delay(Duration::MAX).send(1).await.err(), "delay"),
            (queue.with_visibility_timeout(NOW).receive().await.err(), "visibility"),
            (queue.set_limits(limits(0, 1)).await.err(), "max_attempts"),
            (queue.named("large").send("x".repeat(2 << 20)).await.err(), "262144 are allowed"),
            (queue.named("partial").send(Partial::default()).await.err(), "note"),
        ] {
            let error = error.unwrap();
            assert!(error.is_permanent() && error.is_definite(), "{error}");
            assert!(error.to_string().contains(words), "{error}");
        }
    });
    assert_eq!(entries(&mut cluster), before);
    let waiting = cluster.spawn(0, async |queue| queue.receive().await.unwrap_err());
    cluster.call(0, async |queue| queue.stop().await);
    cluster.wait(SECOND);
    assert!(waiting.take().unwrap().is_permanent());
}

#[test]
fn a_cluster_that_is_founded_again_repeats_no_id_and_no_receipt() {
    let take_first_job = async |queue: WorkQueue<u64>| {
        queue.send(7).await.unwrap();
        queue.receive().await.unwrap()
    };
    let former = cluster().call(0, take_first_job);

    let mut cluster = Queues::of_members(2, &Knobs::calm(), 0);
    assert_ne!(cluster.call(0, take_first_job).id, former.id);
    let late = cluster.call(0, async |queue| queue.ack(former.receipt).await);
    assert_eq!(late, Err(QueueError::StaleReceipt { id: former.id }));
}

#[test]
fn full_disks_end_no_timeout() {
    let mut cluster = cluster();
    let received = cluster.call(0, async |queue| {
        queue.send(7).await.unwrap();
        queue.with_visibility_timeout(10 * SECOND).receive().await.unwrap()
    });
    cluster.wait(2 * SECOND);

    cluster.fill_disks(&[0, 1, 2]);
    cluster
        .call(0, async |queue| queue.named("large").send("x".repeat(200_000)).await.unwrap_err());
    cluster.wait(60 * SECOND);
    cluster.free_disks();
    cluster.wait(6 * SECOND);
    assert_eq!(cluster.call(0, async |queue| queue.ack(received.receipt).await), Ok(()));
}

#[test]
fn the_metrics_have_the_depth_the_age_and_the_dead_letters_of_each_queue() {
    let mut cluster = cluster();
    cluster.call(0, async |queue| {
        let queue = queue.named::<u64>("a\"b").with_visibility_timeout(600 * SECOND);
        for job in 0..5 {
            queue.send(job).await.unwrap();
        }
        queue.with_delay(600 * SECOND).send(5).await.unwrap();
        queue.reject(queue.receive().await.unwrap().receipt, "").await.unwrap();
        drop(queue.receive().await.unwrap());
    });
    cluster.wait(31 * SECOND);

    let metrics = cluster.call(1, async |queue| queue.node().unwrap().metrics().await.unwrap());
    let expected = [
        ("ready_jobs", 3),
        ("delayed_jobs", 1),
        ("in_flight_jobs", 1),
        ("dead_letters", 1),
        ("oldest_job_age_seconds", 30),
    ];
    for (name, figure) in expected {
        let line = format!(r#"quorate_queue_{name}{{queue="a\"b"}} {figure}"#);
        assert!(metrics.lines().any(|it| it == line), "{line} in {metrics}");
    }
    assert!(metrics.contains(r#"quorate_queue_ready_jobs{queue="default"} 0"#));
}
