//! A writer for each family at each node, and the check of their results.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use quorate_harness::wait;

use crate::http;
use crate::site::NODES;

pub(crate) struct Load {
    addresses: [SocketAddr; 3],
    tallies: Mutex<Tallies>,
}

/// The requests of each kind at each node.
type Tallies = BTreeMap<(Kind, usize), Tally>;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Kind {
    Vote,
    Item,
    Transfer,
}

#[derive(Clone, Default)]
pub(crate) struct Tally {
    sent: usize,
    /// The numbers of the requests that have succeeded.
    acknowledged: BTreeSet<usize>,
    last_error: String,
}

impl Load {
    pub(crate) fn new(addresses: [SocketAddr; 3]) -> Self {
        let kinds = [Kind::Vote, Kind::Item, Kind::Transfer].into_iter();
        let tallies = kinds.flat_map(|kind| NODES.map(|id| ((kind, id), Tally::default())));
        Self { addresses, tallies: Mutex::new(tallies.collect()) }
    }

    /// Runs the writers until `work` ends.
    pub(crate) fn during<T>(&self, work: impl FnOnce(&Self) -> T) -> T {
        let has_ended = &AtomicBool::new(false);
        thread::scope(|scope| {
            for (kind, id) in self.tallies().into_keys() {
                scope.spawn(move || {
                    while !has_ended.load(Ordering::Relaxed) {
                        self.write(kind, id);
                    }
                });
            }

            let outcome = catch_unwind(AssertUnwindSafe(|| work(self)));
            has_ended.store(true, Ordering::Relaxed);
            outcome.unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    /// Waits until each writer has had several more successes.
    pub(crate) fn progress(&self) {
        for (writer, before) in self.tallies() {
            let advanced = || match &self.tallies.lock().unwrap()[&writer] {
                tally if tally.acknowledged.len() >= before.acknowledged.len() + 5 => Ok(()),
                tally => Err(format!("{writer:?} is stuck: {}", tally.last_error)),
            };
            wait::until(60, advanced).unwrap();
        }
    }

    pub(crate) fn tallies(&self) -> Tallies {
        self.tallies.lock().unwrap().clone()
    }

    /// Checks that the nodes have all acknowledged writes of `kept`, and no more than were sent.
    pub(crate) fn assert_kept(&self, kept: &Tallies) {
        for address in self.addresses {
            for id in NODES {
                let votes = wait::until(60, || number(address, &format!("/votes/{id}"))).unwrap();
                self.check_count(votes, kept, Kind::Vote, &[id]).unwrap();
                wait::until(60, || check_cart(address, id, &kept[&(Kind::Item, id)])).unwrap();
            }
        }

        // The last decisions may still be on their way.
        wait::until(60, || self.check_money(kept)).unwrap();
    }

    fn write(&self, kind: Kind, id: usize) {
        let number = self.tallies.lock().unwrap()[&(kind, id)].sent;
        let address = self.addresses[id - 1];
        let outcome = match kind {
            Kind::Vote => http::post(address, &format!("/votes/{id}"), ""),
            Kind::Item => http::post(address, &format!("/carts/{id}"), &number.to_string()),
            // All money goes to n1, so that its balance counts the transfers.
            Kind::Transfer => http::post(address, &format!("/transfers/{}/1/1", id.max(2)), ""),
        };
        let pause = Duration::from_millis(if outcome.is_ok() { 10 } else { 100 });

        self.tallies.lock().unwrap().entry((kind, id)).and_modify(|tally| {
            tally.sent += 1;
            match outcome {
                Ok(_) => _ = tally.acknowledged.insert(number),
                Err(error) => tally.last_error = error,
            }
        });
        wait::pause(pause);
    }

    fn check_money(&self, kept: &Tallies) -> Result<(), String> {
        let balances = self.addresses.iter().map(|address| number(*address, "/balance"));
        let balances = balances.collect::<Result<Vec<_>, _>>()?;
        if balances.iter().sum::<usize>() != 3 * FIRST_BALANCE {
            return Err(format!("the sum of {balances:?} has changed"));
        }
        self.check_count(balances[0] - FIRST_BALANCE, kept, Kind::Transfer, &NODES)
    }

    fn check_count(
        &self,
        found: usize,
        kept: &Tallies,
        kind: Kind,
        ids: &[usize],
    ) -> Result<(), String> {
        let all = self.tallies();
        let least: usize = ids.iter().map(|id| kept[&(kind, *id)].acknowledged.len()).sum();
        let most = ids.iter().map(|id| all[&(kind, *id)].sent).sum();
        if (least..=most).contains(&found) {
            return Ok(());
        }
        Err(format!("{kind:?} at {ids:?}: {found} applied, {least} acknowledged, {most} sent"))
    }
}

fn check_cart(address: SocketAddr, id: usize, kept: &Tally) -> Result<(), String> {
    let cart = http::get(address, &format!("/carts/{id}"))?;
    let items = cart.lines().map(|item| item.parse().unwrap()).collect();
    let lost = &kept.acknowledged - &items;
    if lost.is_empty() { Ok(()) } else { Err(format!("cart {id} at {address} lacks {lost:?}")) }
}

fn number(address: SocketAddr, path: &str) -> Result<usize, String> {
    Ok(http::get(address, path)?.trim().parse().unwrap())
}

const FIRST_BALANCE: usize = 1_000_000;
