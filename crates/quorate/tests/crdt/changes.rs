//! Streams of changes, and the time at which a write is confirmed.

use std::pin::pin;
use std::sync::mpsc;

use futures::{FutureExt as _, poll};
use quorate::crdt::ChangesError;
use quorate::host::RequestError;
use quorate_crdt::{CausalLog, LwwRegister, OrSet};
use quorate_harness::Site;
use quorate_harness::wait_async::ends;

use super::{add, open, start};
use crate::hosts::simulate;

#[test]
fn a_stream_has_the_content_then_the_changes_then_the_end() {
    simulate(async |_, [host]| {
        let node = open(&host).await;
        add(&node, "cart", 1_u8).await;
        let cart = node.value::<OrSet<u8>>("cart");
        let mut changes = cart.changes();
        add(&node, "cart2", 9_u8).await;
        add(&node, "cart", 2_u8).await;
        assert_eq!(cart.write(|cart| cart.remove(&1)).await, Ok(true));
        assert_eq!(node.remove("cart").await, Ok(true));
        assert_eq!(node.names("").await.unwrap(), ["cart2"]);
        drop((node, cart, host));

        for expected in [(1, true), (2, true), (1, false), (2, false)] {
            assert_eq!(changes.next().await, Ok(expected));
        }
        assert_eq!(changes.next().await, Err(RequestError::Stopped.into()));
    });
}

#[tokio::test]
async fn neither_writers_nor_readers_hear_of_a_change_before_its_sync() {
    let site = Site::new();
    let cart = start(&site, 1, &[1]).await.value::<OrSet<u8>>("cart");
    // The first write waits for the first dials, which would hide an early answer.
    cart.write(|_| ()).await.unwrap();
    let mut early = cart.changes();

    // Each pause holds the thread of the node, which takes all waiting commands before a sync.
    let pause = || {
        let (resume, resumed) = mpsc::channel::<()>();
        let (report, paused) = mpsc::channel();
        _ = cart.read(move |_| (report.send(()), resumed.recv())).now_or_never();
        (resume, paused)
    };
    let (first, has_paused) = pause();
    has_paused.recv().unwrap();
    let mut written = pin!(cart.write(|cart| cart.add(1)));
    let mut unchanged = pin!(cart.write(|cart| cart.len()));
    assert!(poll!(&mut written).is_pending() && poll!(&mut unchanged).is_pending());
    let mut late = cart.changes();
    let (second, has_paused) = pause();
    drop(first);
    has_paused.recv().unwrap();

    assert!(poll!(&mut written).is_pending() && poll!(&mut unchanged).is_pending());
    assert!(early.next().now_or_never().is_none() && late.next().now_or_never().is_none());
    drop(second);
    assert_eq!((ends(written).await, ends(unchanged).await), (Ok(()), Ok(1)));
    assert_eq!((early.next().await, late.next().await), (Ok((1, true)), Ok((1, true))));
}

#[test]
fn only_a_reader_that_stays_behind_is_dropped() {
    simulate(async |_, [host]| {
        let log = open(&host).await.value::<CausalLog<u32>>("log");
        let mut slow = log.changes();
        let mut fast = log.changes();
        for _ in 0..21 {
            let replace = |log: &mut CausalLog<u32>| {
                log.trim(0);
                (0..1000).for_each(|number| log.append(number));
            };
            log.write(replace).await.unwrap();
            for number in 0..1000 {
                assert_eq!(fast.next().await, Ok(number));
            }
        }
        drop((log, host));
        while slow.next().await.is_ok() {}
        assert_eq!(slow.next().await, Err(ChangesError::Lagged));
    });
}

#[test]
fn the_unread_changes_of_a_reader_have_a_limit_in_bytes() {
    simulate(async |_, [host]| {
        let text = open(&host).await.value::<LwwRegister<String>>("text");
        let mut slow = text.changes();
        let mut fast = text.changes();
        for _ in 0..24 {
            text.write(|text| text.set("x".repeat(1 << 20))).await.unwrap();
            assert!(fast.next().await.is_ok());
        }
        drop((text, host));

        let mut unread_mib = 0;
        while slow.next().await.is_ok() {
            unread_mib += 1;
        }
        assert_eq!(slow.next().await, Err(ChangesError::Lagged));
        assert!((16..=19).contains(&unread_mib), "{unread_mib}");
    });
}
