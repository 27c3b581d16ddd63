//! Several services in one database, and schemas of release 0.1.

use quorate_postgres::saga::{Outcome, SagaId};
use quorate_postgres::{Call, Config, Database, Error, migrations};

use crate::lab::{Lab, done, guard, pool, refused, soon};
use crate::script::{relay, sagas};

async fn open(lab: &Lab, config: Config) -> Result<Database, Error> {
    Database::open(pool(&lab.admin_url(), 3), config).await
}

/// Makes the schema `name` as release 0.1.2 does, with the rows that `insert` adds.
async fn release_0_1(lab: &Lab, name: &str, insert: &str) {
    lab.run(&migrations(name).unwrap()[..4].concat()).await;
    lab.run(&format!("begin; set local search_path = {name}; {insert}; commit")).await;
}

#[tokio::test]
async fn each_service_has_only_its_own_events_keys_and_sagas() {
    let Some(lab) = Lab::new().await else { return };
    let mut services = Vec::new();
    for name in ["billing", "payroll"] {
        let database = open(&lab, Config::new(name)).await.unwrap();
        let (sagas, steps) = sagas(&database, |_| {}).await;
        let (relay, batches) = relay(&database, |_| {}).await;
        services.push((name, database, sagas, steps, relay, batches));
    }

    for (name, database, sagas, steps, _, batches) in &mut services {
        let call = Call::new("ada", "key", "");
        assert_eq!(guard(database, &call, done(name)).await.unwrap(), done(name));
        let mut tx = database.pool().begin().await.unwrap();
        sagas.submit(&mut tx, SagaId(1), "trip", *name).await.unwrap();
        database.publish(&mut tx, "topic", "key", *name).await.unwrap();
        tx.commit().await.unwrap();

        batches.accept_any(name).await;
        steps.succeed("1 step flight attempt=1").await;
        steps.expect("1 step card attempt=1").await.answer(done(name));
        assert_eq!(soon(sagas.outcome(SagaId(1))).await.unwrap(), Outcome::Done((*name).into()));
    }
}

#[tokio::test]
async fn the_schema_of_another_service_must_be_adopted() {
    let Some(lab) = Lab::new().await else { return };
    let mut config = Config::new("payroll");
    config.schema = "quorate".into();
    let error = open(&lab, config).await.unwrap_err();
    assert!(error.to_string().contains(r#"add `.adopt("quorate")`"#), "{error}");

    open(&lab, Config::new("payroll").adopt("quorate")).await.unwrap();
    let error = open(&lab, Config::new("payroll")).await.unwrap_err();
    assert!(matches!(error, Error::OtherSchema { .. }), "the call has to stay: {error}");
}

#[tokio::test]
async fn a_wrong_schema_does_not_hide_the_rows_of_a_service() {
    let Some(lab) = Lab::new().await else { return };
    open(&lab, Config::new("billing")).await.unwrap();
    lab.run("insert into quorate_billing.leases values ('', '')").await;

    let mut moved = Config::new("billing");
    moved.schema = "elsewhere".into();
    let mistyped = Config::new("invoices").adopt("quorate_biling");
    for config in [moved, mistyped, Config::new("billing").adopt("missing")] {
        let error = open(&lab, config).await.unwrap_err();
        assert!(error.to_string().contains(r#"`.adopt("quorate_billing")`"#), "{error}");
    }

    // A renamed service is no obstacle for a new one.
    open(&lab, Config::new("invoices").adopt("quorate_billing")).await.unwrap();
    open(&lab, Config::new("payroll")).await.unwrap();
}

#[tokio::test]
async fn a_role_that_cannot_read_a_schema_of_0_1_does_not_ignore_it() {
    let Some(lab) = Lab::new().await else { return };
    open(&lab, Config::new("neighbor")).await.unwrap();
    let start = async || {
        lab.run("delete from quorate.services").await;
        crate::lab::open(&lab.url(), |_| {}).await
    };
    start().await.unwrap();

    release_0_1(&lab, "former", "insert into leases values ('', '')").await;
    let error = start().await.unwrap_err();
    assert!(error.to_string().contains(r#"`.adopt("former")`"#), "{error}");
}

#[tokio::test]
async fn a_schema_of_0_1_with_data_is_neither_ignored_nor_claimed() {
    for insert in [
        "insert into outbox (topic, key, payload) values ('', '', '')",
        "insert into keys (key, is_barrier, expires_at) values ('', true, now())",
        "insert into sagas (id, name, input) values (1, '', '')",
        "insert into leases values ('', '')",
    ] {
        let Some(lab) = Lab::new().await else { return };
        release_0_1(&lab, "quorate_billing", insert).await;

        let claimed = open(&lab, Config::new("billing")).await.unwrap_err();
        assert!(matches!(claimed, Error::NotAdopted { .. }), "{claimed}");
        for config in [Config::new("payroll"), Config::new("payroll").adopt("mistyped")] {
            let ignored = open(&lab, config).await.unwrap_err();
            assert!(ignored.to_string().contains(r#"`.adopt("quorate_billing")`"#), "{ignored}");
        }
        let version = "select max(version) from quorate_billing.quorate_version";
        assert_eq!(lab.show(version).await, "1", "release 0.1 can still start");
    }
}

#[tokio::test]
async fn several_services_adopt_one_schema_and_a_new_one_starts_empty() {
    let Some(lab) = Lab::new().await else { return };
    release_0_1(&lab, "unused", "select").await;
    open(&lab, Config::new("first")).await.unwrap();

    let event = "insert into outbox (topic, key, payload) values ('', '', 'undelivered')";
    release_0_1(&lab, "shared", event).await;
    open(&lab, Config::new("first")).await.unwrap();
    open(&lab, Config::new("billing").adopt("shared")).await.unwrap();
    assert!(matches!(open(&lab, Config::new("payroll")).await, Err(Error::OtherSchema { .. })));
    let payroll = open(&lab, Config::new("payroll").adopt("shared")).await.unwrap();
    let (_relay, mut batches) = relay(&payroll, |_| {}).await;
    batches.accept_any("undelivered").await;

    let mut config = Config::new("mail");
    config.starts_empty = true;
    open(&lab, config).await.unwrap();
    open(&lab, Config::new("mail")).await.unwrap();
}

#[tokio::test]
async fn a_key_of_0_1_answers_the_same_request_until_it_expires() {
    let Some(lab) = Lab::new().await else { return };
    let tea = r"\xe5849bf8b94b545e77406dac9b91150585fbb72984a973c11de64a27eef8a5f1";
    let insert = format!(
        "insert into keys (key, is_barrier, state, fingerprint, answer, expires_at) values
            ('done', false, 1, '{tea}', 'stored', now() + '1 h'),
            ('refused', false, 4, '{tea}', 'no', now() + '1 h'),
            ('expired', false, 1, '{tea}', 'stored', now())"
    );
    release_0_1(&lab, "former", &insert).await;
    let database = open(&lab, Config::new("billing").adopt("former")).await.unwrap();
    let answer = async |user: &str, key: &[u8], request: &str| {
        guard(&database, &Call::new(user, key, request), done("ran")).await.unwrap()
    };

    assert_eq!(answer("ada", b"done", "tea").await, done("stored"));
    assert_eq!(answer("ada", b"refused", "tea").await, refused("no"));
    assert_eq!(answer("ada", b"expired", "tea").await, done("ran"));
    assert_eq!(answer("bob", b"done", "coffee").await, done("ran"));

    // The stored form of ada's new key is no key of 0.1.
    _ = guard(&database, &Call::new("ada", "new", "tea"), done("private")).await.unwrap();
    let stored = sqlx::query_scalar("select key from former.keys where answer = 'private'");
    let stored: Vec<u8> = stored.fetch_one(database.pool()).await.unwrap();
    assert_eq!(answer("eve", &stored, "tea").await, done("ran"));
}

#[tokio::test]
async fn a_renamed_schema_keeps_working() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("alter schema quorate rename to quorate_shop").await;
    let database = open(&lab, Config::new("shop")).await.unwrap();
    let mut tx = database.pool().begin().await.unwrap();
    database.publish(&mut tx, "topic", "key", "a").await.unwrap();
    tx.commit().await.unwrap();
    let (_relay, mut batches) = relay(&database, |_| {}).await;
    batches.accept("1=a").await;
}
