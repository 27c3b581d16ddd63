//! Objects that another program has changed, deleted, or restored from an old version.

use quorate_object_store::Error;

use crate::lab::{Lab, MANIFEST, TOKEN, read_all};

#[tokio::test]
async fn each_flipped_or_missing_byte_is_reported_with_its_object() {
    let lab = Lab::new().await;
    lab.fill().await;
    lab.bucket.election("billing").campaign().await.unwrap().unlock().await.unwrap();
    let use_all = async || {
        lab.bucket.election("billing").leader().await?;
        read_all(&mut lab.bucket.reader("orders")).await?;
        lab.bucket.log("orders", TOKEN).await
    };

    for key in lab.keys().await {
        let whole = lab.get(&key).await;
        for position in 0..whole.len() {
            let mut flipped = whole.to_vec();
            flipped[position] ^= 1;
            for content in [flipped, whole[..position].to_vec()] {
                lab.put(&key, content).await;
                let error = use_all().await.unwrap_err();
                assert!(
                    matches!(&error, Error::Corrupt { object, .. } if *object == key),
                    "{error}"
                );
            }
        }
        lab.put(&key, whole).await;
    }
    use_all().await.unwrap();
}

#[tokio::test]
async fn a_reader_stops_at_a_missing_or_foreign_segment_until_it_is_restored() {
    let lab = Lab::new().await;
    lab.fill().await;
    let segments = lab.segments().await;
    lab.put(&format!("{}.bak", segments[0]), "the copy of an operator").await;

    for (number, first) in [(0, 1), (1, 3), (2, 5)] {
        let key = &segments[number];
        let whole = lab.get(key).await;
        let mut reader = lab.bucket.reader("orders");

        lab.delete(key).await;
        let error = read_all(&mut reader).await.unwrap_err();
        assert!(
            matches!(&error, Error::Missing { object } if object.contains(&format!(" {first} ")))
        );

        lab.put(key, lab.get(&segments[(number + 1) % 3]).await).await;
        assert!(matches!(reader.next().await, Err(Error::Corrupt { .. })));

        lab.put(key, whole).await;
        assert_eq!(reader.follow().await.unwrap().index, first);
    }
}

#[tokio::test]
async fn a_deleted_manifest_does_not_begin_an_empty_log() {
    let lab = Lab::new().await;
    let log = lab.bucket.log("orders", TOKEN).await.unwrap();
    log.append("r1").await.unwrap();
    lab.delete(MANIFEST).await;

    let missing = Error::Missing { object: MANIFEST.to_owned() };
    assert_eq!(lab.bucket.log("orders", TOKEN).await.unwrap_err(), missing);
    assert!(matches!(log.append("r2").await, Err(Error::Unknown { .. })));
    assert_eq!(log.append("r3").await, Err(missing));
}

#[tokio::test]
async fn an_old_manifest_is_noticed_by_writers_and_readers() {
    let lab = Lab::new().await;
    let log = lab.fill().await;
    let old = lab.get(MANIFEST).await;
    log.append("").await.unwrap();
    log.append("r9").await.unwrap();
    let mut reader = lab.bucket.reader("orders");
    read_all(&mut reader).await.unwrap();
    lab.put(MANIFEST, old).await;

    let rolled_back = Error::RolledBack { object: MANIFEST.to_owned() };
    assert_eq!(lab.bucket.log("orders", TOKEN).await.unwrap_err(), rolled_back);
    assert_eq!(reader.next().await.unwrap_err(), rolled_back);
    assert!(matches!(log.append("r10").await, Err(Error::Unknown { .. })));
    assert_eq!(log.append("r11").await, Err(rolled_back));

    // The remedy of the error works.
    assert_eq!(read_all(&mut lab.bucket.reader("orders")).await.unwrap(), "r1 r2 r3 r4 r5 r6 r7");
}

#[tokio::test]
async fn a_manifest_from_two_writers_ago_is_noticed_without_segments() {
    let lab = Lab::new().await;
    lab.bucket.log("orders", TOKEN).await.unwrap();
    let old = lab.get(MANIFEST).await;
    lab.bucket.log("orders", TOKEN).await.unwrap();
    lab.bucket.log("orders", TOKEN).await.unwrap();

    lab.put(MANIFEST, old).await;
    assert!(matches!(lab.bucket.log("orders", TOKEN).await, Err(Error::RolledBack { .. })));
}

#[tokio::test]
async fn the_handles_of_a_deleted_log_leave_its_namesake_alone() {
    let lab = Lab::new().await;
    let former = lab.fill().await;
    let mut reader = lab.bucket.reader("orders");
    read_all(&mut reader).await.unwrap();
    for key in lab.keys().await {
        lab.delete(&key).await;
    }

    lab.fill().await.append("r8").await.unwrap();
    assert!(matches!(reader.next().await, Err(Error::RolledBack { .. })));
    assert!(former.truncate_prefix(7).await.is_err());
    assert_eq!(lab.bucket.reader("orders").follow().await.unwrap().index, 1);
}
