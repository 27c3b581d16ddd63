//! Idempotency keys and barriers.

use quorate_postgres::Operation::{Cancel, Confirm, Try};
use quorate_postgres::{Answer, BoxError, Call, Error};

use crate::lab::{Lab, ODD, done, guard, guard_in, open, refused};
use crate::proxy::Proxy;

#[tokio::test]
async fn a_repeat_gets_the_stored_answer_and_another_request_an_error() {
    let Some(lab) = Lab::new().await else { return };
    let answer = Answer::Done(ODD.into());
    let call = Call::new("ada", ODD, ODD);
    assert_eq!(guard(&lab.database, &call, answer.clone()).await.unwrap(), answer);
    let other = lab.replica(|_| {}).await;
    assert_eq!(guard(&other, &call, done("second")).await.unwrap(), answer);
    let result = guard(&other, &Call::new("ada", ODD, "another"), done("")).await;
    assert!(matches!(result, Err(Error::Mismatch)), "{result:?}");
    assert_eq!(lab.effects().await, "1");

    // Keys that differ after the NUL, or in their kind, are different keys.
    for call in [Call::new("ada", [ODD, b"x"].concat(), ODD), Call::barrier(ODD, Try, ODD)] {
        assert_eq!(guard(&other, &call, done("new")).await.unwrap(), done("new"));
    }
}

#[tokio::test]
async fn each_order_of_calls_has_the_effects_of_a_barrier() {
    let Some(lab) = Lab::new().await else { return };
    let no = "the call contradicts an earlier one";
    let cases = [
        ([Try, Cancel, Cancel], [done("a"), done("b"), done("b")], "1 -1"),
        ([Try, Cancel, Try], [done("a"), done("b"), done("a")], "1 -1"),
        ([Try, Confirm, Confirm], [done("a"), done("b"), done("b")], "1 0"),
        ([Try, Confirm, Cancel], [done("a"), done("b"), refused(no)], "1 0"),
        ([Try, Cancel, Confirm], [done("a"), done("b"), refused(no)], "1 -1"),
        ([Cancel, Try, Cancel], [done(""), refused("cancelled"), done("")], ""),
        ([Confirm, Try, Confirm], [refused(no), done("b"), done("c")], "1 0"),
    ];
    for (operations, expected, effects) in cases {
        lab.run("truncate effects").await;
        let key = format!("{operations:?}");
        let mut answers = Vec::new();
        for (operation, output) in operations.into_iter().zip(["a", "b", "c"]) {
            let call = Call::barrier(&key, operation, format!("{operation:?}"));
            answers.push(guard(&lab.database, &call, done(output)).await.unwrap());
        }
        assert_eq!(answers, expected, "{key}");
        assert_eq!(lab.effects().await, effects, "{key}");
    }
}

#[tokio::test]
async fn a_concurrent_repeat_or_cancel_waits_for_the_try() {
    let Some(lab) = Lab::new().await else { return };
    for (second, effects) in [(Try, "1"), (Cancel, "1 -1")] {
        lab.run("truncate effects").await;
        let call = |operation| Call::barrier(effects, operation, "");
        let mut tx = lab.begin().await;
        _ = guard_in(&lab.database, &mut tx, &call(Try), done("")).await.unwrap();
        let second = call(second);
        let (answer, ()) = tokio::join!(guard(&lab.database, &second, done("")), async {
            lab.until_blocked().await;
            tx.commit().await.unwrap();
        });
        assert_eq!(answer.unwrap(), done(""));
        assert_eq!(lab.effects().await, effects);
    }
}

#[tokio::test]
async fn a_refused_try_is_rolled_back_and_stays_refused() {
    let Some(lab) = Lab::new().await else { return };
    let call = Call::barrier("key", Try, "");
    assert_eq!(guard(&lab.database, &call, refused("full")).await.unwrap(), refused("full"));
    assert_eq!(guard(&lab.database, &call, done("")).await.unwrap(), refused("full"));
    let cancel = Call::barrier("key", Cancel, "");
    assert_eq!(guard(&lab.database, &cancel, done("runs")).await.unwrap(), done(""));
    assert_eq!(lab.effects().await, "");
}

#[tokio::test]
async fn a_refused_cancel_runs_again() {
    let Some(lab) = Lab::new().await else { return };
    for (operation, answer) in [(Try, done("")), (Cancel, refused("later")), (Cancel, done("now"))]
    {
        let call = Call::barrier("key", operation, "");
        assert_eq!(guard(&lab.database, &call, answer.clone()).await.unwrap(), answer);
    }
    assert_eq!(lab.effects().await, "1 -1");
}

#[tokio::test]
async fn work_that_fails_leaves_nothing_even_if_the_caller_commits() {
    let Some(lab) = Lab::new().await else { return };
    let call = Call::new("ada", "key", "");
    for ignores_its_error in [false, true] {
        let mut tx = lab.begin().await;
        let guarded = lab.database.guard(&mut tx, &call, async |tx| {
            _ = guard_in(&lab.database, tx, &Call::new("ada", "nested", ""), done(""))
                .await
                .unwrap();
            let error = sqlx::query("select 1 / 0").execute(&mut **tx).await.unwrap_err();
            if ignores_its_error { Ok(done("")) } else { Err(BoxError::from(error)) }
        });
        assert!(guarded.await.is_err());
        sqlx::query("insert into effects values (0)").execute(&mut *tx).await.unwrap();
        tx.commit().await.unwrap();
    }
    assert_eq!(guard(&lab.database, &call, done("runs")).await.unwrap(), done("runs"));
    assert_eq!(lab.effects().await, "0 0 1");
}

#[tokio::test]
async fn a_guard_that_is_dropped_at_any_statement_never_commits_a_part() {
    let Some(lab) = Lab::new().await else { return };
    let proxy = Proxy::start(&lab).await;
    let database = open(&proxy.url, |_| {}).await.unwrap();
    let statements = [
        ("on conflict", true),
        ("savepoint", false),
        ("into effects", false),
        ("set state", false),
        ("release", true),
    ];
    for (statement, commits) in statements {
        lab.run("delete from effects").await;
        let mut tx = database.pool().begin().await.unwrap();
        _ = guard_in(
            &database,
            &mut tx,
            &Call::new("ada", [statement; 2].concat(), ""),
            refused(""),
        )
        .await
        .unwrap();
        sqlx::query("insert into effects values (0)").execute(&mut *tx).await.unwrap();
        // The key must not match the trap.
        let call = Call::new("ada", format!("{:?}", statement.as_bytes()), "");
        let hold = proxy.hold(statement, statement);
        tokio::select! {
            _ = guard_in(&database, &mut tx, &call, done("")) => panic!("{statement} is not held"),
            () = proxy.until_sprung() => drop(hold),
        }
        match tx.commit().await {
            Ok(()) => assert!(commits, "{statement}"),
            Err(error) => assert!(
                !commits && error.to_string().contains("a guard was dropped"),
                "{statement}: {error}"
            ),
        }
        _ = guard(&database, &call, done("")).await.unwrap();
        assert_eq!(lab.effects().await, if commits { "0 1" } else { "1" }, "{statement}");
    }
}

#[tokio::test]
async fn refusals_in_one_transaction_keep_no_locks() {
    let Some(lab) = Lab::new().await else { return };
    let mut tx = lab.begin().await;
    for key in 0..10 {
        _ = guard_in(&lab.database, &mut tx, &Call::new("ada", [key], ""), refused(""))
            .await
            .unwrap();
    }
    let locks = "select from pg_locks where pid = pg_backend_pid() and locktype = 'transactionid'";
    assert_eq!(sqlx::query(locks).fetch_all(&mut *tx).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_key_is_rolled_back_with_its_transaction() {
    let Some(lab) = Lab::new().await else { return };
    let call = Call::new("ada", "key", "");
    let mut tx = lab.begin().await;
    _ = guard_in(&lab.database, &mut tx, &call, done("first")).await.unwrap();
    tx.rollback().await.unwrap();
    assert_eq!(guard(&lab.database, &call, done("second")).await.unwrap(), done("second"));
}

#[tokio::test]
async fn a_serialization_failure_reaches_the_caller() {
    let Some(lab) = Lab::new().await else { return };
    let call = Call::new("ada", "key", "");
    let begin = "begin isolation level repeatable read; select 1";
    let mut tx = lab.database.pool().begin_with(begin).await.unwrap();
    _ = guard(&lab.database, &call, done("")).await.unwrap();
    let error = guard_in(&lab.database, &mut tx, &call, done("")).await.unwrap_err();
    assert!(error.is_conflict(), "{error}");
}

#[tokio::test]
async fn keys_and_answers_have_limits() {
    let Some(lab) = Lab::new().await else { return };
    let guard = async |key_bytes, answer_bytes| {
        let call = Call::new("ada", vec![7; key_bytes], "");
        guard(&lab.database, &call, Answer::Done(vec![0; answer_bytes].into())).await.map(drop)
    };
    assert!(matches!(guard(0, 0).await, Err(Error::Invalid(_))));
    assert!(matches!(guard(1025, 0).await, Err(Error::TooLarge { what: "key", .. })));
    assert!(matches!(
        guard(1024, (1 << 20) + 1).await,
        Err(Error::TooLarge { what: "answer", .. })
    ));
    guard(1024, 1 << 20).await.unwrap();
    assert_eq!(lab.effects().await, "1");
}

#[tokio::test]
async fn callers_with_the_same_key_get_their_own_answers() {
    let Some(lab) = Lab::new().await else { return };
    for (scope, key) in [("ada", "7"), ("bob", "7"), ("ad", "a7")] {
        let answer = guard(&lab.database, &Call::new(scope, key, "tea"), done(scope)).await;
        assert_eq!(answer.unwrap(), done(scope));
    }
    let answer = guard(&lab.database, &Call::new("", "7", "tea"), done("")).await;
    assert!(matches!(answer, Err(Error::Invalid(_))));
    assert_eq!(lab.effects().await, "1 1 1");
}

#[tokio::test]
async fn serializable_calls_with_different_keys_do_not_conflict() {
    let Some(lab) = Lab::new().await else { return };
    let mut open = Vec::new();
    for key in ["a", "b", "c"] {
        let mut tx =
            lab.database.pool().begin_with("begin isolation level serializable").await.unwrap();
        _ = guard_in(&lab.database, &mut tx, &Call::new("ada", key, ""), done("")).await.unwrap();
        open.push(tx);
    }
    for mut tx in open {
        let call = Call::new("ada", lab.effects().await + "second", "");
        _ = guard_in(&lab.database, &mut tx, &call, done("")).await.unwrap();
        tx.commit().await.unwrap();
    }
}

#[tokio::test]
async fn a_cancel_or_a_confirm_of_another_try_has_no_effect() {
    let Some(lab) = Lab::new().await else { return };
    let call = async |operation, request| {
        let call = Call::barrier("key", operation, "").with_try(request);
        guard(&lab.database, &call, done("ran")).await
    };
    _ = guard(&lab.database, &Call::barrier("key", Try, "Oslo"), done("")).await.unwrap();
    assert_eq!(call(Cancel, "Rome").await.unwrap(), done(""));
    assert!(matches!(call(Confirm, "Rome").await, Err(Error::Mismatch)));
    assert_eq!(call(Cancel, "Oslo").await.unwrap(), done("ran"));
    assert_eq!(lab.effects().await, "1 -1");
}
