//! Which changes of the server park the open sagas: restores do, maintenance and failovers do not.

use quorate_harness::guide;
use quorate_postgres::saga::{Outcome, SagaId, Sagas};

use crate::lab::{Lab, done, holds_soon, soon};
use crate::script::{sagas, trip};

/// Returns a server of its own, with a saga that no replica has begun.
async fn with_open_saga(settings: &[&str]) -> Option<Lab> {
    let lab = Lab::alone(&[&["fsync = off"], settings].concat()).await?;
    let (sagas, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.submit(&sagas, [1]).await;
    soon(sagas.stop()).await;
    Some(lab)
}

/// Starts a replica on the handle of `lab`, which may have been opened before the change.
async fn assert_continues(lab: &Lab) {
    let (_sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    let is_parked = "select state from quorate.open_sagas";
    tokio::select! {
        () = steps.succeed("1 step flight attempt=1") => {}
        () = lab.until(is_parked, "parked") => panic!("the saga is parked"),
    }
}

async fn assert_parked(lab: &Lab) {
    let (_sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    let is_reported = async || lab.database.problems().concat().contains("was restored");
    tokio::select! {
        step = steps.next() => panic!("{:?} runs", step.argument),
        is_reported = holds_soon(is_reported) => assert!(is_reported),
    }

    lab.run("update quorate.open_sagas set command = 'retry'").await;
    steps.succeed("1 step flight attempt=1").await;
}

async fn publish(lab: &Lab) {
    let mut tx = lab.begin().await;
    lab.database.publish(&mut tx, "topic", "key", "").await.unwrap();
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn a_repack_parks_nothing() {
    let Some(lab) = with_open_saga(&[]).await else { return };
    let row_version = "select xmin from quorate.lineage";
    let before = lab.show(row_version).await;
    if !lab.server.repack(&lab.name, "quorate") {
        return;
    }
    assert_ne!(lab.show(row_version).await, before);
    assert_continues(&lab).await;
}

#[tokio::test]
async fn a_restore_of_only_the_data_parks_the_open_sagas_even_without_triggers() {
    let ways = [(None, "origin"), (Some("--disable-triggers"), "origin"), (None, "replica")];
    for (option, replication_role) in ways {
        let Some(lab) = with_open_saga(&[]).await else { return };
        let tables = ["--data-only", "--table=quorate.lineage", "--table=quorate.saga_queue"];
        let dump = lab.server.dump(&lab.name, &[&tables, option.as_slice()].concat());
        lab.run("truncate quorate.lineage, quorate.saga_queue").await;

        let setting = format!("session_replication_role = {replication_role}");
        lab.run(&format!("alter database {} set {setting}", lab.name)).await;
        lab.server.restore(&lab.name, &dump);
        lab.run(&format!("alter database {} reset session_replication_role", lab.name)).await;
        assert_parked(&lab).await;
    }
}

#[tokio::test]
async fn a_failover_parks_nothing() {
    let Some(lab) = with_open_saga(&[]).await else { return };
    let standby = lab.standby().await;
    lab.server.crash();
    assert_eq!(standby.show("select pg_promote()").await, "t");

    // An idle replica records the failover, so a later restart is none either.
    let (idle, _) = sagas(&standby.database, |config| config.max_running = 0).await;
    standby.until("select timeline from quorate.lineage", "2").await;
    soon(idle.stop()).await;
    standby.server.shut_down();
    standby.server.resume();
    assert_continues(&standby).await;
}

#[tokio::test]
async fn a_point_in_time_recovery_parks_the_open_sagas() {
    for (streams, restarts) in [(false, false), (true, false), (false, true)] {
        let Some(lab) = with_open_saga(&[]).await else { return };
        let backup = lab.server.base_backup();
        lab.run("select pg_create_restore_point('before')").await;
        lab.run("insert into effects values (1)").await;
        lab.run("select pg_switch_wal()").await;

        let recovered = lab.server.recover(backup, "before", streams);
        if restarts {
            recovered.restart_with(&["fsync = off"]);
        }
        let recovered = lab.reopen(recovered.into()).await;
        assert_eq!(recovered.effects().await, "");
        assert_parked(&recovered).await;
    }
}

#[tokio::test]
async fn a_move_by_logical_replication_parks_nothing() {
    for is_still_subscribed in [true, false] {
        let Some(old) = with_open_saga(&["wal_level = logical"]).await else { return };
        let Some(new) = Lab::alone(&["fsync = off"]).await else { return };
        new.run("drop schema quorate cascade").await;
        let tables = old.server.dump(&old.name, &["--schema-only", "--schema=quorate"]);
        new.server.restore(&new.name, &tables);

        publish(&old).await;
        old.run("create publication everything for all tables").await;
        let source = old.admin_url();
        new.run(&format!("create subscription copy connection '{source}' publication everything"))
            .await;
        new.until("select bool_and(srsubstate = 'r') from pg_subscription_rel", "t").await;
        if !is_still_subscribed {
            new.run("drop subscription copy").await;
            new.run(&guide::block_with("'move'").replace("quorate_shop", "quorate")).await;
            publish(&new).await;
        }
        assert_continues(&new).await;
    }
}

#[tokio::test]
async fn an_announced_move_covers_one_dump() {
    let Some(lab) = with_open_saga(&[]).await else { return };
    let dump = lab.server.dump(&lab.name, &["--clean"]);
    lab.server.restore(&lab.name, &dump);
    lab.run("update quorate.lineage set announced = 'move'").await;
    lab.replica(|_| {}).await;
    assert_eq!(lab.show("select state from quorate.open_sagas").await, "waiting");

    lab.server.restore(&lab.name, &lab.server.dump(&lab.name, &["--clean"]));
    assert_parked(&lab).await;
}

#[tokio::test]
async fn an_announced_restore_parks_the_open_sagas() {
    let Some(lab) = with_open_saga(&[]).await else { return };
    // A command in the backup must not resume the saga.
    lab.run("update quorate.open_sagas set command = 'retry'; truncate quorate.lineage").await;
    lab.run(&guide::block_with("'restore'").replace("quorate_shop", "quorate")).await;
    assert_parked(&lab).await;
}

#[tokio::test]
async fn a_parked_saga_keeps_its_reason_through_a_restore() {
    let Some(lab) = with_open_saga(&[]).await else { return };
    lab.run("update quorate.saga_queue set is_parked = true, last_error = 'declined'").await;
    lab.run("update quorate.lineage set announced = 'restore'").await;
    lab.replica(|_| {}).await;
    let reason = lab.show("select last_error from quorate.open_sagas").await;
    assert!(reason.contains("restored") && reason.ends_with("parked before: declined"), "{reason}");
}

#[tokio::test]
async fn an_outcome_waits_for_the_synchronous_standby() {
    let Some(lab) = with_open_saga(&[]).await else { return };
    let act = |_| async { Ok(done("paid")) };
    let worker = Sagas::start(&lab.database, trip(), act).await.unwrap();
    soon(worker.outcome(SagaId(1))).await.unwrap();
    soon(worker.stop()).await;

    // No standby has that outcome, as after a commit whose wait was ended.
    let (caller, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.run("alter system set synchronous_standby_names = '*'").await;
    lab.run("select pg_reload_conf()").await;
    lab.until("show synchronous_standby_names", "*").await;
    lab.run("checkpoint").await;

    let mut outcome = std::pin::pin!(caller.outcome(SagaId(1)));
    let waiting = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'";
    tokio::select! {
        outcome = &mut outcome => panic!("{outcome:?} has not waited"),
        () = lab.until(waiting, "1") => {}
    }
    let _standby = lab.server.standby();
    assert_eq!(soon(outcome).await.unwrap(), Outcome::Done("paid".into()));
}
