//! The rows of version 1 of the schema. Later versions must continue from them. `http.rs` has a
//! stored response, and `services.rs` has stored keys.

use bytes::Bytes;
use quorate_postgres::saga::{Outcome, SagaId};
use quorate_postgres::{Call, migrations};
use sha2::{Digest as _, Sha256};

use crate::lab::{Lab, done, guard, soon};
use crate::script::sagas;

/// A change needs a further file, because existing databases never run this one again.
#[test]
fn the_first_migration_never_changes() {
    let hash = Sha256::digest(&migrations("quorate").unwrap()[0]);
    assert_eq!(
        format!("{:x}", Bytes::copy_from_slice(&hash)),
        "3a1b7f454d7a217568b4947561a873054a44e19b6e4cc9cce7063a3f1cc712d7"
    );
}

#[test]
fn the_additions_never_change() {
    let stored = [
        "e17f79cfef1e148548d5def47e1115bdc2157f6535791f2c35c94c723e793efc",
        "77292c14675656991ad0d4491e13ba473f4feb01b0f8e0c54b84ede34eb9ed68",
        "bdf5747cce74539721a364891953bcf2eea0a279a7e21a5508825f450b24feb0",
    ];
    let hash_of = |file: &String| format!("{:x}", Bytes::copy_from_slice(&Sha256::digest(file)));
    assert_eq!(Vec::from_iter(migrations("quorate").unwrap()[1..4].iter().map(hash_of)), stored);
}

#[tokio::test]
async fn the_hashes_of_a_key_never_change() {
    let Some(lab) = Lab::new().await else { return };
    _ = guard(&lab.database, &Call::new("ada", "new", "tea"), done("ran")).await.unwrap();
    let key = r"\xc84d4512f6be5dec31321fe5a2a12f2b09f7366d8dae32bb81c36ee4b1027f6a";
    let request = r"\x3db9586efdfe0f81b1ebb3adac6c135bc70d8da10266f2411185d8b07caf473c";
    let columns = "select state, key, fingerprint from quorate.keys";
    assert_eq!(lab.show(columns).await, format!("1|{key}|{request}"));
}

/// The open saga has booked its flight, and has tried its card once.
#[tokio::test]
async fn stored_sagas_continue_and_a_new_one_has_the_same_definition() {
    let Some(lab) = Lab::new().await else { return };
    let id = "340282366920938463463374607431768211455";
    let definition = r"\x33497afb4413f9c25f8c4a5b3d8dabdd";
    lab.run(&format!(
        r"insert into quorate.sagas (id, name, input, outcome, output, expires_at) values
            ({id}, 'trip', 'input', null, null, null),
            (1, 'trip', '', 'done', 'paid', 'infinity'),
            (2, 'trip', '', 'undone', 'no', 'infinity'),
            (3, 'trip', '', 'abandoned', '', 'infinity');
          insert into quorate.saga_changes values ({id}, 0, '\x0101000003796573');
          insert into quorate.saga_queue (id, definition, change_count, bytes, encoded_attempts)
            values ({id}, '{definition}', 1, 13, '\x01010100000004646f776e')"
    ))
    .await;
    let (sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    let card = steps.expect(&format!("{id} step card attempt=2")).await;
    assert_eq!(card.argument.output_of("flight").unwrap(), "yes");
    card.answer(done("ok"));
    let outcomes = [
        (u128::MAX, Outcome::Done("ok".into())),
        (1, Outcome::Done("paid".into())),
        (2, Outcome::Undone("no".into())),
        (3, Outcome::Parked),
    ];
    for (id, outcome) in outcomes {
        assert_eq!(soon(sagas.outcome(SagaId(id))).await.unwrap(), outcome);
    }

    lab.submit(&sagas, [4]).await;
    steps.expect("4 step flight attempt=1").await.answer(done("yes"));
    let stored = "select definition, change from quorate.saga_queue, quorate.saga_changes
                  where id = 4 and saga = 4";
    lab.until(stored, &format!(r"{definition}|\x0101000003796573")).await;
}

#[tokio::test]
async fn a_salted_saga_has_another_definition_and_keeps_its_keys() {
    let Some(lab) = Lab::new().await else { return };
    let (sagas, mut steps) = sagas(&lab.database, |_| {}).await;
    let mut tx = lab.begin().await;
    sagas.submit_salted(&mut tx, SagaId(1), "trip", "").await.unwrap();
    let salt = r"update quorate.saga_changes set change = '\x0102030405060708' where position = -1";
    sqlx::query(salt).execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();

    for _ in 0..2 {
        let flight = steps.next().await;
        assert_eq!(flight.argument.key(), "9c3d076bd34753dc3e4dc93f9f6c4928");
        flight.fail("down");
    }
    let definition = lab.show("select definition from quorate.open_sagas").await;
    assert_eq!(definition, "ccb68504bbec063da073b5a4c2725422");
}
