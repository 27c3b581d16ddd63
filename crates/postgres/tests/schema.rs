//! Migrations, rights and settings.

use std::time::Duration;

use futures::future::try_join_all;
use quorate_harness::postgres::Pooler;
use quorate_postgres::saga::{self, Definition, Outcome, SagaId, Sagas};
use quorate_postgres::{Call, Config, Database, Error, migrations};

use crate::lab::{Lab, done, guard, open, soon, start_in};
use crate::script::{relay, sagas, trip};

/// Uses each part of the crate once.
async fn exercise(database: &Database) {
    let sagas = Sagas::start(database, trip(), |_| async { Ok(done("ok")) }).await.unwrap();
    let (_relay, mut batches) = relay(database, |_| {}).await;
    let mut tx = database.pool().begin().await.unwrap();
    let call = Call::new("ada", "key", "");
    let guarded = database.guard(&mut tx, &call, async |tx| {
        sagas.submit(tx, SagaId(1), "trip", "").await?;
        database.publish(tx, "topic", "key", "a").await.map(|()| done(""))
    });
    _ = guarded.await.unwrap();
    tx.commit().await.unwrap();
    batches.accept_any("a").await;
    assert_eq!(soon(sagas.outcome(SagaId(1))).await.unwrap(), Outcome::Done("ok".into()));
    assert_eq!(sagas.open(None, None, 1).await.unwrap(), []);
    assert_eq!(database.clean().await.unwrap(), 0);
}

#[tokio::test]
async fn ten_replicas_migrate_at_once_into_a_schema_of_any_name() {
    let Some(lab) = Lab::new().await else { return };
    let url = lab.admin_url();
    for schema in ["Odd \"name\"; --\n'{schema}' $$ $1 \\ \u{1f375}", "public"] {
        let replicas = (0..10).map(|_| open(&url, |config| start_in(config, schema)));
        exercise(&try_join_all(replicas).await.unwrap()[0]).await;
    }
}

#[tokio::test]
async fn a_missing_or_newer_schema_is_an_error() {
    let Some(lab) = Lab::new().await else { return };
    let manual = |config: &mut Config| {
        start_in(config, "manual");
        config.migrates = false;
    };
    let error = open(&lab.admin_url(), manual).await.unwrap_err();
    assert!(error.to_string().starts_with("the schema \"manual\" is missing"), "{error}");
    for migration in migrations("manual").unwrap() {
        lab.run(&migration).await;
    }
    exercise(&lab.as_owner(manual).await).await;

    lab.run("insert into quorate.quorate_version values (3)").await;
    let error = open(&lab.admin_url(), |_| {}).await.unwrap_err();
    assert!(matches!(error, Error::NewerSchema { found: 3, known: 2 }), "{error}");

    lab.run("create table events ()").await;
    let error = open(&lab.admin_url(), |config| start_in(config, "public")).await.unwrap_err();
    assert!(error.to_string().contains("tables of another application"), "{error}");
}

#[tokio::test]
async fn a_schema_that_disappears_is_reported_to_callers() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, _) = sagas(&lab.database, |config| config.max_running = 0).await;
    lab.submit(&sagas, [1]).await;
    lab.run("alter schema quorate rename to gone").await;
    assert!(matches!(soon(sagas.outcome(SagaId(1))).await, Err(Error::NoSchema { .. })));
    let call = Call::new("ada", "key", "");
    assert!(matches!(guard(&lab.database, &call, done("")).await, Err(Error::NoSchema { .. })));

    // A missing table of the user is no missing schema.
    lab.run("alter schema gone rename to quorate; drop table effects").await;
    assert!(matches!(guard(&lab.database, &call, done("")).await, Err(Error::Database(_))));
}

#[tokio::test]
async fn the_grant_in_an_error_is_enough() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("create role \"App\" login; create schema empty").await;
    let url = lab.admin_url().replace("postgres@", "App@");
    let grant_for = async |schema: &str| match open(&url, |config| start_in(config, schema)).await {
        Err(Error::NoRight { grant, .. }) => grant,
        other => panic!("{schema}: {other:?}"),
    };
    for schema in ["quorate", "empty", "absent"] {
        lab.run(&grant_for(schema).await).await;
        exercise(&open(&url, |config| start_in(config, schema)).await.unwrap()).await;
    }
    lab.run("revoke delete on quorate.saga_changes from \"App\"").await;
    assert!(grant_for("quorate").await.contains("delete on all tables"));
}

#[tokio::test]
async fn wrong_settings_are_refused_and_extreme_ones_work() {
    let Some(lab) = Lab::new().await else { return };
    let wrong: [fn(&mut Config); 10] = [
        |config| config.service.clear(),
        |config| config.service = "a".repeat(56),
        |config| config.service = "a\0".into(),
        |config| config.schema.clear(),
        |config| config.schema = "a".repeat(64),
        |config| config.schema = "a\0".into(),
        |config| config.lease = Duration::ZERO,
        |config| config.lease = Duration::MAX,
        |config| config.max_payload_bytes = usize::MAX,
        |config| config.cleanup_interval = Some(Duration::ZERO),
    ];
    for adjust in wrong {
        assert!(matches!(open(&lab.admin_url(), adjust).await, Err(Error::Invalid(_))));
    }
    let empty = saga::Config::new([Definition::new("empty")]);
    let started = Sagas::start(&lab.database, empty, |_| async { Ok(done("")) }).await;
    assert!(matches!(started, Err(Error::Definition(_))));

    let database = lab.replica(|config| {
        config.key_retention = Duration::MAX;
        config.saga_retention = Duration::MAX;
        config.event_retention = Duration::MAX;
        config.cleanup_interval = Some(Duration::MAX);
    });
    exercise(&database.await).await;
    let database = lab.as_owner(|config| start_in(config, "extreme")).await;
    let (sagas, mut steps) = sagas(&database, |config| {
        config.max_running = usize::MAX;
        config.min_pause = Duration::MAX;
        config.max_pause = Duration::MAX;
        config.attempt_timeout = Duration::MAX;
        config.poll_interval = Duration::MAX;
    })
    .await;
    let lab = lab.with(database);
    lab.submit(&sagas, [1]).await;
    steps.next().await.fail("down");
    lab.until("select state from extreme.open_sagas", "retrying").await;
}

#[tokio::test]
async fn a_pooler_works_without_prepared_statements_or_says_so() {
    let Some(lab) = Lab::new().await else { return };
    let Some(pooler) = Pooler::start(&lab.server, "postgres") else { return };
    let url = lab.url_through(pooler.port());
    exercise(&open(&url, |config| start_in(config, "pooled")).await.unwrap()).await;

    // Whether the pooler keeps prepared statements depends on its version.
    let url = url.replace("capacity=0", "capacity=100");
    for _ in 0..25 {
        let opened = open(&url, |_| {}).await;
        assert!(matches!(opened, Ok(_) | Err(Error::Pooler)), "{opened:?}");
    }
}

#[tokio::test]
async fn a_schema_that_cannot_be_migrated_is_refused_with_the_missing_migration() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("create role guest login; revoke execute on function pg_control_system from public")
        .await;
    let url = lab.admin_url().replace("postgres@", "guest@");

    for applied in 1..5 {
        let schema = format!("old_{applied}");
        let as_guest = async |migrates| {
            let adjust = |config: &mut Config| {
                start_in(config, &schema);
                config.migrates = migrates;
            };
            open(&url, adjust).await
        };
        lab.run(&migrations(&schema).unwrap()[..applied].concat()).await;
        lab.run(&format!(
            "grant usage on schema {schema} to guest;
             grant select, insert, update, delete on all tables in schema {schema} to guest"
        ))
        .await;

        for migrates in [false, true] {
            let error = as_guest(migrates).await.unwrap_err().to_string();
            assert!(error.contains(&format!("lacks migration {}", applied + 1)), "{error}");
            assert_eq!(error.contains("`migrates` is off"), !migrates, "{error}");
        }

        // The owner migrates, and the new tables need the grant again.
        lab.as_owner(|config| start_in(config, &schema)).await;
        let Err(Error::NoRight { grant, .. }) = as_guest(false).await else { panic!("{schema}") };
        lab.run(&grant).await;
        exercise(&as_guest(false).await.unwrap()).await;
    }
}

#[tokio::test]
async fn a_dump_of_only_the_schema_works() {
    let Some(lab) = Lab::new().await else { return };
    lab.server.restore(&lab.name, &lab.server.dump(&lab.name, &["--clean", "--schema-only"]));
    exercise(&lab.replica(|_| {}).await).await;
}

#[tokio::test]
async fn a_relay_sends_after_all_tables_were_truncated() {
    let Some(lab) = Lab::new().await else { return };
    let truncate = "truncate quorate.relays, quorate.numbering, quorate.lineage,
                    quorate.events, quorate.outbox";
    lab.run(truncate).await;
    lab.publish(&["a"]).await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let sending = batches.next().await;
    let first = sending.argument[0].position;

    lab.run(truncate).await;
    lab.publish(&["b"]).await;
    sending.answer(());
    let event = batches.next().await.argument.remove(0);
    assert!(event.position > first && event.payload == "b", "{event:?}");
}
