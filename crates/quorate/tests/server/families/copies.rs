//! The time at which a second host has a write to a `Replicated`, and reads at other hosts.

use std::time::Duration;

use futures::future::{join, join_all};
use quorate::crdt::{Replicated, Token, Value};
use quorate::{Certainty as _, Config, Host, NodeId};
use quorate_crdt::OrSet;

use crate::server::world::{World, config_among};

/// A host whose only part is `carts`.
pub(super) struct Shop {
    pub(super) host: Host,
    pub(super) carts: Replicated,
}

impl Shop {
    pub(super) fn start(world: &World, config: Config) -> Self {
        let host = world.start(config);
        Self { carts: world.time.run(Replicated::on(&host, "carts")).unwrap(), host }
    }

    /// Bootstraps the hosts 1 to `N`.
    pub(super) fn bootstrap<const N: usize>(world: &World) -> [Self; N] {
        let ids: [u64; N] = std::array::from_fn(|index| index as u64 + 1);
        let shops = ids.map(|id| Self::start(world, config_among(id, &ids)));
        world.pass(10);
        shops
    }

    pub(super) fn cart(&self) -> Value<OrSet<u8>> {
        self.carts.value("cart")
    }

    fn items(&self, world: &World) -> Vec<u8> {
        world.time.run(self.cart().read(|cart| cart.iter().copied().collect())).unwrap()
    }
}

/// Returns the output of `future`, and the virtual time that it takes.
pub(super) fn timed<T>(world: &World, future: impl Future<Output = T>) -> (T, Duration) {
    let began = world.time.now();
    let output = world.time.run(future);
    (output, world.time.now().saturating_duration_since(began))
}

/// Holds back all messages from host 1 to the others.
fn delay_first(world: &World, delay: Duration) {
    for peer in [2, 3] {
        world.network.clog(NodeId(1), NodeId(peer), delay);
    }
}

#[test]
fn a_flush_takes_one_round_trip() {
    let world = World::new(1);
    let shops = Shop::bootstrap::<3>(&world);
    for item in 0..30 {
        let shop = &shops[usize::from(item) % 3];
        world.time.run(shop.cart().write_local(move |cart| cart.add(item))).unwrap();
        let (flushed, took) = timed(&world, shop.carts.flush());
        flushed.unwrap();
        assert!(took <= ROUND_TRIP_MAX, "{took:?}");
        world.pass(1);
    }
}

#[test]
fn an_acknowledged_write_or_removal_survives_the_loss_of_its_host() {
    let world = World::new(2);
    let [first, second, third] = Shop::bootstrap(&world);
    for item in [1, 2] {
        let (written, took) = timed(&world, first.cart().write(move |cart| cart.add(item)));
        written.unwrap();
        assert!(took <= 2 * ROUND_TRIP_MAX, "{took:?}");
    }
    world.lose(1, &["_host", "carts"]);
    world.pass(5);
    assert_eq!([second.items(&world), third.items(&world)], [[1, 2], [1, 2]]);

    assert_eq!(world.time.run(second.carts.remove("cart")), Ok(true));
    world.lose(2, &["_host", "carts"]);
    world.pass(5);
    assert_eq!(third.items(&world), [0_u8; 0]);
}

#[test]
fn a_write_waits_briefly_for_a_silent_peer_and_not_for_an_absent_one() {
    let world = World::new(3);
    let [first, _second, _third] = Shop::bootstrap(&world);
    delay_first(&world, Duration::from_secs(1));
    let add = |item| timed(&world, first.cart().write(move |cart| cart.add(item)));
    assert_eq!(add(1), (Ok(()), Duration::from_millis(250)));

    world.crash(2);
    world.crash(3);
    world.pass(5);
    assert_eq!(add(2), (Ok(()), Duration::ZERO));
}

#[test]
fn concurrent_writers_at_all_hosts_wait_for_no_tick() {
    let world = World::new(4);
    let shops = Shop::bootstrap::<3>(&world);
    let write = async |writer: u8| {
        let cart = shops[usize::from(writer) % 3].cart();
        for _ in 0..20 {
            let began = world.time.now();
            let receipt = cart.write_with_receipt(move |cart| cart.add(writer)).await.unwrap();
            assert!(receipt.is_copied);
            // A write may wait for the transfer before its own.
            assert!(world.time.now() <= began + 3 * ROUND_TRIP_MAX);
        }
    };
    world.time.run(join_all((0..12).map(write)));
}

#[test]
fn a_local_write_waits_for_no_peer_and_a_receipt_tells_of_a_missing_copy() {
    let world = World::new(5);
    let [first, second, _third] = Shop::bootstrap(&world);
    let add = || world.time.run(first.cart().write_with_receipt(|cart| cart.add(2))).unwrap();
    assert!(add().is_copied);

    delay_first(&world, Duration::from_secs(1));
    let written = timed(&world, first.cart().write_local(|cart| cart.add(1)));
    assert_eq!(written, (Ok(()), Duration::ZERO));
    assert!(!add().is_copied);
    world.pass(3);
    assert_eq!(second.items(&world), [1, 2]);

    world.crash(2);
    world.crash(3);
    world.pass(5);
    assert!(!add().is_copied);
}

#[test]
fn a_token_carries_a_write_and_its_causes_to_any_host() {
    let world = World::new(6);
    let [first, second, third] = Shop::bootstrap(&world);
    for from in [1, 2] {
        world.network.clog(NodeId(from), NodeId(3), Duration::from_secs(1));
    }
    let added = world.time.run(first.cart().write_with_receipt(|cart| cart.add(1))).unwrap();
    let token: Token = added.token.to_string().parse().unwrap();
    world.time.run(second.carts.wait_for(token)).unwrap();

    // This write changes nothing, and its token replaces the first one at the client.
    let removed = world.time.run(second.cart().write_with_receipt(|it| it.remove(&9))).unwrap();
    assert!(!removed.result);
    assert_eq!(third.items(&world), [0_u8; 0]);
    world.time.run(third.carts.wait_for(removed.token)).unwrap();
    assert_eq!(world.time.run(third.cart().write(|cart| cart.remove(&1))), Ok(true));

    world.crash(2);
    let second = Shop::start(&world, config_among(2, &[1, 2, 3]));
    for token in [token, removed.token] {
        assert_eq!(timed(&world, second.carts.wait_for(token)), (Ok(()), Duration::ZERO));
    }
}

#[test]
fn unknown_tokens_fail_after_five_seconds_and_delay_no_other_request() {
    let world = World::new(7);
    let [only] = Shop::bootstrap(&world);
    let longest = "18446744073709551615.18446744073709551615";
    assert_eq!(longest.parse::<Token>().unwrap().to_string(), longest);
    for text in ["", "7", "7.", "7.0", "7.1.1", "x.1", "7.18446744073709551616"] {
        text.parse::<Token>().unwrap_err();
    }

    let waits = join_all((0..5000).map(|_| only.carts.wait_for("7.1".parse().unwrap())));
    let write = async {
        let began = world.time.now();
        only.cart().write(|cart| cart.add(1)).await.unwrap();
        assert_eq!(world.time.now(), began);
    };
    let ((outcomes, ()), took) = timed(&world, join(waits, write));
    assert_eq!(took, Duration::from_secs(5));
    assert!(outcomes.iter().all(|it| it.as_ref().is_err_and(|error| !error.is_permanent())));
}

/// A message takes less than 1.5 ms, and a sync no time.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(3);
