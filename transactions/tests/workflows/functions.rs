//! The meaning of functions. Each case holds with a crash at each point.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use quorate_transactions::workflow::{self, Cause, CrashTest, Error, Failed, days};
use serde::{Deserialize, Serialize};

use super::services::{Saga, Services, Step, act, plain, undo, undoable};

type Test = CrashTest<Services, u64>;

const SECOND: Duration = Duration::from_secs(1);

fn test<F>(function: impl Fn(Saga) -> F + Clone + Send + Sync + 'static) -> Test
where
    F: Future<Output = Result<u64, Failed>> + Send + 'static,
{
    CrashTest::new(move |saga, ()| function(saga), ())
}

/// Asserts the result, as text, and the effects of all runs.
async fn check(test: Test, result: &str, effects: &str) {
    for run in test.run(Services::default).await {
        let text = run.result.as_ref().map_or_else(Error::to_string, u64::to_string);
        assert_eq!(text, result, "{run}");
        assert_eq!(run.state.effects(), effects, "{run}");
    }
}

/// Asserts that the run with the last crash is parked.
async fn check_parked(test: Test, expected: Cause, words: &str, effects: &str) {
    let run = test.run(Services::default).await.pop().unwrap();
    let Err(Error::Parked { cause, reason }) = &run.result else { panic!("{run}") };
    assert!(*cause == expected && reason.contains(words), "{cause:?}: {run}");
    assert_eq!(run.state.effects(), effects, "{run}");
}

#[tokio::test(start_paused = true)]
async fn each_round_of_a_loop_has_its_own_key_and_result() {
    let doubling = test(async |saga| {
        let mut number = 1;
        while number < 8 {
            number = saga.step("a", act, &number).await?;
            saga.sleep(days(1)).await;
        }
        Ok(number)
    });
    let runs = doubling.run(Services::default).await;
    assert_eq!(runs.len(), 1 + 3 * 3);
    assert!(runs.iter().all(|run| run.elapsed == days(3)));
    check(doubling, "8", "+a +a +a").await;
}

#[tokio::test(start_paused = true)]
async fn a_failure_compensates_in_reverse_order_and_includes_the_unknown_step() {
    let cases = [
        ("refused", "the step refused was refused: sold out", "+a +b +c -c -a"),
        (
            "silent",
            "the step silent has no attempt left: no answer",
            "+a +b +c +silent -silent -c -a",
        ),
        (
            "hanging",
            "the step hanging has no attempt left: the attempt has timed out",
            "+a +b +c +hanging -hanging -c -a",
        ),
    ];
    for (last, result, effects) in cases {
        let trip = test(move |saga| async move {
            undoable(&saga, "a").await?;
            plain(&saga, "b").await?;
            undoable(&saga, "c").await?;
            undoable(&saga, last).attempts(2).timeout(SECOND).await
        });
        check(trip, result, effects).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_follows_its_own_timeout_and_pauses() {
    let hanging = test(async |saga| {
        plain(&saga, "hanging").timeout(SECOND).attempts(3).backoff(days(1), days(1)).await
    });
    assert_eq!(hanging.run(Services::default).await[0].elapsed, days(2) + 3 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_slow_step_without_settings_finishes() {
    for (seconds, attempts) in [(62, 2), (600, 5)] {
        let slow = test(move |saga| async move {
            let work = async |step: Step, seconds| {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok(u64::from(step.attempt()))
            };
            saga.step("a", work, &seconds).undo(async |_, _, _| Ok(())).await
        });
        check(slow, &attempts.to_string(), "").await;
    }
}

#[tokio::test(start_paused = true)]
async fn longer_timeouts_do_not_put_off_the_compensation_of_a_step_that_hangs() {
    let hanging = test(async |saga| undoable(&saga, "hanging").await);
    let run = hanging.run(Services::default).await.remove(0);
    assert!(matches!(run.result, Err(Error::Failed(Failed::Exhausted { .. }))), "{run}");
    assert_eq!(run.elapsed.as_secs() / 60, 1 + 2 + 4 + 8 + 16);
}

#[tokio::test(start_paused = true)]
async fn a_foreign_timeout_around_a_wait_parks_the_saga() {
    let racing =
        test(async |saga| tokio::time::timeout(SECOND, saga.signal("ok")).await.unwrap_or(Ok(0)));
    check_parked(racing, Cause::Function, "not of its `Saga`", "").await;
}

#[tokio::test(start_paused = true)]
async fn combinators_with_their_own_wakers_are_not_foreign() {
    let sleeping = test(async |saga| {
        let mut sleeps = FuturesUnordered::from_iter([saga.sleep(SECOND), saga.sleep(days(1))]);
        while sleeps.next().await.is_some() {}
        // The empty set still has a waker.
        saga.sleep(days(1)).await;
        Ok(sleeps.len() as u64)
    });
    check(sleeping, "0", "").await;
}

#[tokio::test(start_paused = true)]
async fn a_success_compensates_the_steps_that_it_has_given_up() {
    let fallback = test(async |saga| {
        undoable(&saga, "a").await?;
        undoable(&saga, "silent").attempts(1).await.unwrap_err();
        tokio::select! {
            result = undoable(&saga, "slow") => result,
            () = saga.sleep(SECOND) => undoable(&saga, "b").await,
        }
    });
    check(fallback, "2", "+a +silent +slow +b -slow -silent").await;
}

#[tokio::test(start_paused = true)]
async fn parallel_steps_overlap_and_get_their_own_results() {
    // Above 30 futures, `try_join_all` depends on their wakers.
    let fan_out = test(async |saga| {
        let outputs = try_join_all((0..33).map(|it| saga.step("slow", act, &it))).await?;
        Ok(outputs.into_iter().eq((0..33).map(|it| 2 * it)).into())
    });
    assert_eq!(fan_out.run(Services::default).await[0].elapsed, 10 * SECOND);
    check(fan_out, "1", &["+slow"; 33].join(" ")).await;

    let failing = test(async |saga| {
        tokio::try_join!(undoable(&saga, "slow"), plain(&saga, "refused")).map(|_| 0)
    });
    check(failing, "the step refused was refused: sold out", "+slow -slow").await;
}

#[tokio::test(start_paused = true)]
async fn a_signal_may_come_early_but_not_late() {
    let approval = || {
        test(async |saga| {
            undoable(&saga, "a").await?;
            saga.sleep(days(1)).await;
            saga.signal("ok").within(days(2)).await
        })
    };
    for day in 0..=3 {
        check(approval().signal_after(days(day), "ok", 7), "7", "+a").await;
    }
    let late = approval().signal_after(days(3) + SECOND, "ok", 7).signal_after(days(2), "other", 7);
    check(late, "the signal ok has not arrived in time", "+a -a").await;
}

#[tokio::test(start_paused = true)]
async fn a_race_takes_signals_in_their_order_and_loses_none() {
    let mut collector = test(async |saga| {
        saga.sleep(3 * SECOND).await;
        let mut digits = 0;
        loop {
            let digit: u64 = tokio::select! {
                digit = saga.signal("odd") => digit?,
                digit = saga.signal("even") => digit?,
                () = saga.sleep(days(1)) => return Ok(digits),
            };
            digits = 10 * digits + digit;
        }
    });
    for digit in 1..=6 {
        let name = if digit % 2 == 0 { "even" } else { "odd" };
        collector = collector.signal_after(digit * SECOND, name, digit);
    }
    check(collector, "123456", "").await;
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_and_a_deadline_turn_back_until_the_pivot() {
    let trip = |deadline| {
        test(move |saga| async move {
            saga.set_deadline(deadline);
            undoable(&saga, "a").await?;
            saga.sleep(days(2)).await;
            plain(&saga, "slow").pivot().await?;
            saga.sleep(days(2)).await;
            plain(&saga, "b").await
        })
    };
    check(trip(days(1)), "the saga has passed its deadline", "+a -a").await;
    check(trip(Duration::MAX).cancel_after(days(1)), "the saga was cancelled", "+a -a").await;
    for late in [days(2) + SECOND, days(3)] {
        check(trip(late).cancel_after(late), "2", "+a +slow +b").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_awaits_a_step_without_a_compensation() {
    for (is_last, result, effects) in
        [(true, "2", "+a +slow"), (false, "the saga was cancelled", "+a +slow -a")]
    {
        let trip = test(move |saga| async move {
            undoable(&saga, "a").await?;
            let output = plain(&saga, "slow").await;
            if is_last { output } else { plain(&saga, "b").await }
        });
        check(trip.cancel_after(SECOND), result, effects).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_compensated_after_a_pivot_that_may_have_succeeded() {
    let cases = [
        ("silent", "b", Cause::Step, "step silent: no answer", "+a +silent"),
        ("card", "refused", Cause::Step, "sold out", "+a +card"),
        ("card", "b", Cause::Function, "must not fail after its pivot: regret", "+a +card +b"),
    ];
    for (pivot, next, cause, words, effects) in cases {
        let trip = test(move |saga| async move {
            undoable(&saga, "a").await?;
            plain(&saga, "refused").pivot().await.unwrap_err();
            plain(&saga, pivot).pivot().attempts(2).await?;
            plain(&saga, next).await?;
            Err(Failed::aborted("regret"))
        });
        check_parked(trip, cause, words, effects).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_function_that_breaks_a_rule_is_parked_before_its_steps() {
    for rule in ["alone", "before the pivot", "a name", "not of its `Saga`", "panicked: bug"] {
        let wrong = test(move |saga| async move {
            match rule {
                "alone" => tokio::join!(plain(&saga, "a"), plain(&saga, "b").pivot()).0,
                "before the pivot" => undoable(&saga, "a").pivot().await,
                "a name" => plain(&saga, "a\n").await,
                "panicked: bug" => std::panic::resume_unwind(Box::new("bug")),
                _ => std::future::pending().await,
            }
        });
        check_parked(wrong, Cause::Function, rule, "").await;
    }

    let racing = test(async |saga| {
        tokio::time::timeout(SECOND, plain(&saga, "slow")).await.unwrap_or(Ok(0))
    });
    check_parked(racing, Cause::Function, "not of its `Saga`", "+slow").await;
}

async fn first_version(saga: Saga) -> Result<u64, Failed> {
    undoable(&saga, "a").await?;
    saga.sleep(days(1)).await;
    Ok(0)
}

#[tokio::test(start_paused = true)]
async fn a_changed_function_parks_its_saga_and_runs_no_effect() {
    let findings = [
        "asks for step new where the history has step a",
        "asks for step a where the history has step a with a compensation",
        "asks for pivot a",
        "another input",
        "cannot read the output",
        "asks for step new where the history has nothing",
        "the history has sleep, which the function skips",
    ];
    for (case, finding) in findings.into_iter().enumerate() {
        let changed = move |saga: Saga, ()| async move {
            let text = async |_, _| Ok(String::new());
            match case {
                0 => plain(&saga, "new").await,
                1 => plain(&saga, "a").await,
                2 => plain(&saga, "a").pivot().await,
                3 => saga.step("a", act, &2).undo(undo).await,
                4 => saga.step("a", text, &1).undo(async |_, _, _| Ok(())).await.map(|_| 0),
                5 => tokio::join!(undoable(&saga, "a"), plain(&saga, "new")).0,
                _ => undoable(&saga, "a").await,
            }
        };
        let upgrade = || test(first_version).upgrade_to(changed);
        check_parked(upgrade(), Cause::Changed, finding, "+a").await;
        if case < 4 {
            // The step is recorded, but has not begun.
            assert_eq!(upgrade().run(Services::default).await[1].state.effects(), "");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_patch_adds_a_step_for_the_sagas_that_have_not_passed_it() {
    async fn later(saga: Saga, version: u8) -> Result<u64, Failed> {
        undoable(&saga, "a").await?;
        if version == 3 {
            saga.retire_patch("check");
        }
        if version > 2 || saga.is_patched("check") {
            plain(&saga, "check").await?;
        }
        saga.sleep(days(2)).await;
        plain(&saga, "end").await
    }

    let runs =
        test(first_version).upgrade_to(|saga, ()| later(saga, 2)).run(Services::default).await;
    let effects = Vec::from_iter(runs.iter().map(|run| run.state.effects()));
    assert_eq!(effects, ["+a", "+a +check +end", "+a +check +end", "+a +end"]);
    assert_eq!(runs[3].elapsed, days(1));

    for (old, new) in [(2, 3), (3, 2), (3, 4), (4, 3)] {
        let upgrade =
            test(move |saga| later(saga, old)).upgrade_to(move |saga, ()| later(saga, new));
        check(upgrade, "2", "+a +check +end").await;
    }
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_types, reason = "its random order is the subject")]
async fn an_input_may_gain_a_field_and_reorder_a_map_but_not_a_list() {
    #[derive(Deserialize, Serialize)]
    struct Old {
        map: std::collections::HashMap<u8, u8>,
    }
    #[derive(Deserialize, Serialize)]
    struct New {
        map: std::collections::HashMap<u8, u8>,
        note: Option<String>,
    }
    async fn pass(saga: Saga, input: impl workflow::Value + Sync) -> Result<u64, Failed> {
        saga.step("a", async |_, _| Ok(1), &input).await
    }

    let map = || (0..9).zip(1..).collect();
    let old = test(move |saga| pass(saga, Old { map: map() }));
    check(old.upgrade_to(move |saga, ()| pass(saga, New { map: map(), note: None })), "1", "")
        .await;

    let list = test(|saga| pass(saga, vec![1, 2])).upgrade_to(|saga, ()| pass(saga, vec![2, 1]));
    check_parked(list, Cause::Changed, "another input", "").await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_test_finds_a_step_that_is_not_idempotent() {
    let charge = async |step: workflow::Step<AtomicU64>, ()| {
        Ok(step.state().fetch_add(1, Ordering::Relaxed) + 1)
    };
    let pay =
        move |saga: workflow::Saga<_>, ()| async move { saga.step("card", charge, &()).await };
    let runs = CrashTest::new(pay, ()).run(AtomicU64::default).await;

    let twice = runs.iter().find(|run| matches!(run.result, Ok(2))).unwrap().to_string();
    assert!(twice.starts_with("run with a crash after attempt 1 of the step card\n"), "{twice}");
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_ends_during_a_step_comes_after_the_earlier_signals() {
    let mut batch = test(async |saga| {
        let mut end = saga.sleep(5 * SECOND);
        let mut sum = 0;
        loop {
            tokio::select! {
                () = &mut end => break,
                item = saga.signal("item") => sum += saga.step("slow", act, &item?).await?,
            }
        }
        saga.sleep(SECOND).await;
        Ok(sum)
    });
    for second in [1, 2, 3, 6] {
        batch = batch.signal_after(second * SECOND, "item", second);
    }
    check(batch, "12", "+slow +slow +slow").await;
}

#[tokio::test(start_paused = true)]
async fn a_some_around_nothing_stays_a_some() {
    let echo = test(async |saga| {
        let value = (Some(()), Some(None::<u8>));
        Ok((saga.step("echo", async |_, value| Ok(value), &value).await? == value).into())
    });
    check(echo, "1", "").await;
}
