//! Objects of each format version, which a script has built from the documented layouts.

use quorate_object_store::internal::{Fence, Format, Lease, Manifest, Segment};
use quorate_object_store::{Bytes, Error, Generation};

use crate::lab::{self, Lab, TOKEN, read_all};

#[tokio::test]
async fn stored_objects_open() {
    let lab = Lab::new().await;
    lab.put("elections/billing", round_trip::<Lease>(LEASE)).await;
    lab.put(lab::MANIFEST, from_hex(MANIFEST_1)).await;
    lab.put("logs/orders/fence", round_trip::<Fence>(FENCE)).await;
    lab.put(
        "logs/orders/0000000000000007/00000000000000000002-0000000000000008-3",
        round_trip::<Segment>(SEGMENT),
    )
    .await;

    let leader = lab.bucket.election("billing").leader().await.unwrap().unwrap();
    assert_eq!((leader.token.0, leader.value), (300, "n1".into()));
    assert_eq!(lab.bucket.log("orders", TOKEN).await.unwrap().append("r4").await, Ok(4));
    assert_eq!(read_all(&mut lab.bucket.reader("orders")).await.unwrap(), "r2 r3 r4");
}

#[tokio::test]
async fn a_name_keeps_its_escapes() {
    let lab = Lab::new().await;
    assert_eq!(lab.bucket.log("aZ9-_./\u{e4}", TOKEN).await.unwrap().append("r1").await, Ok(1));
    let keys = lab.keys().await;
    assert!(keys.iter().any(|key| key == "logs/aZ9-_%2E%2F%C3%A4/manifest"), "{keys:?}");
}

#[tokio::test]
async fn a_stored_token_refuses_lower_ones() {
    let lab = Lab::new().await;
    lab.put(lab::MANIFEST, round_trip::<Manifest>(MANIFEST_2)).await;
    assert_eq!(lab.bucket.log("orders", Generation(299)).await.unwrap_err(), Error::Fenced);
    assert_eq!(lab.bucket.log("orders", Generation(300)).await.unwrap().append("r4").await, Ok(4));
}

fn from_hex(hex: &str) -> Bytes {
    let byte_at = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    Bytes::from_iter((0..hex.len()).step_by(2).map(byte_at))
}

fn round_trip<T: Format>(hex: &str) -> Bytes {
    let bytes = from_hex(hex);
    assert_eq!(T::from_object("", bytes.clone()).unwrap().to_object(), bytes);
    bytes
}

const LEASE: &str = "514c534501ac020700000000000000050180c8afa025026e312ed07692";
const MANIFEST_2: &str = "514d414e02ac020700000000000000030900000000000000050800000000000000\
    040201080000000000000002030272336bed882e";
const MANIFEST_1: &str = "514d414e010700000000000000030900000000000000050800000000000000\
    04020108000000000000000203027233e63766f5";
const SEGMENT: &str = "515345470108000000000000000102723102723213b7b2f6";
const FENCE: &str = "5146454e010700000000000000031eb88348";
