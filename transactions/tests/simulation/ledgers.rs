//! The cores of the module `ledger`, with snapshots of several parts after every few records.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_core::{Protocol as _, Storage};
use quorate_harness::campaign;
use quorate_sim::{
    Boot, Done, Invoked, Law, Node, NodeId, Nodes, OpId, RecordOf, Refused, Remedy, Reply, Suite,
    System, World,
};
use quorate_transactions::TransactionId;
use quorate_transactions::ledger::{Ended, Ledger, Resource};
use quorate_transactions::two_phase::{Config, TwoPhaseCommit};
use serde::{Deserialize, Serialize};

use super::guarded;

#[test]
fn each_transfer_is_booked_twice_or_not_at_all() {
    let bank = Bank { open: |boot| Ok(boot.records_without_fetch()) };
    suite("each_transfer_is_booked_twice_or_not_at_all", bank).run();
}

/// The world checks that each witness refuses an old copy. After the operator has accepted the
/// loss, transfers must work again, and the other nodes must keep their books.
#[test]
fn old_copies_book_nothing_before_their_loss_is_accepted() {
    let bank = Bank { open: |boot| guarded::open(boot, Remedy::AcceptLoss) };
    suite("old_copies_book_nothing_before_their_loss_is_accepted", bank)
        .adjust(|plan| {
            plan.max_down = plan.nodes;
            plan.add_accidents();
        })
        .converges(Duration::from_secs(60), |_| Ok(()))
        .must_see(["old copy refused", "old copy repaired", "deleted log"])
        .run();
}

/// The world fails a run in which a node with an intact disk is refused.
#[test]
fn crashes_need_no_operator() {
    let bank = Bank { open: |boot| guarded::open(boot, Remedy::AcceptLoss) };
    suite("crashes_need_no_operator", bank).run();
}

fn suite<S: Log>(name: &'static str, bank: Bank<S>) -> Suite<Bank<S>> {
    super::suite(name, bank)
        .nodes(3..=3)
        .workload(|draw| {
            let from = draw.below(3);
            let to = (from + 1 + draw.below(2)) % 3;
            let amount = draw.below(70).cast_signed();
            Transfer { from: NodeId(1 + from), to: NodeId(1 + to), amount }
        })
        .law(Books::default())
        .converges(Duration::from_secs(60), are_balanced)
        .must_see(["crash", "power cut", "in doubt", "compacted"])
        .seeds(campaign::seeds(60))
}

struct Bank<S> {
    open: fn(&Boot<'_, Ledger<Account>>) -> Result<S, Refused>,
}

/// The storage of a ledger.
trait Log: Storage<Record, Query = Infallible, Answer = Infallible> + 'static {}

impl<S: Storage<Record, Query = Infallible, Answer = Infallible> + 'static> Log for S {}

type Record = RecordOf<Ledger<Account>>;

#[derive(Clone)]
struct Transfer {
    from: NodeId,
    to: NodeId,
    amount: i64,
}

/// The id and the amount of each booking, in their order.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
struct Account(Vec<(u64, i64)>);

impl Account {
    fn balance(&self) -> i64 {
        100 + self.0.iter().map(|(_, amount)| amount).sum::<i64>()
    }
}

impl Resource for Account {
    type Work = (u64, i64);

    fn prepare(&self, work: &(u64, i64), promised: &[(u64, i64)]) -> bool {
        let withdrawals = promised.iter().chain([work]).map(|(_, amount)| amount.min(&0));
        self.balance() + withdrawals.sum::<i64>() >= 0
    }

    fn commit(&mut self, work: (u64, i64)) {
        self.0.push(work);
    }
}

impl<S: Log> System for Bank<S> {
    type Core = Ledger<Account>;
    type Storage = S;
    type Application = BTreeMap<TransactionId, OpId>;
    type Operation = Transfer;
    type Return = bool;

    fn boot(&self, boot: &Boot<'_, Self::Core>) -> Result<(Self::Core, Self::Storage), Refused> {
        let storage = (self.open)(boot)?;
        let records = storage.replay().collect::<Result<_, _>>().map_err(Refused::new)?;
        let mut config = Config::new(boot.id());
        config.checkpoint_after = usize::try_from(boot.seed() % 12).unwrap();
        config.max_work_bytes = 64;
        config.seed = boot.seed();

        let mut ledger = Ledger::new(config, records, boot.now()).map_err(Refused::new)?;
        if boot.accepts_loss() {
            ledger.command(boot.now(), TwoPhaseCommit::change_range);
        }
        Ok((ledger, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        transfer: &Transfer,
        _: &mut Done<bool>,
    ) -> Invoked {
        let Transfer { from, to, amount } = *transfer;
        let work = |amount: i64| quorate_codec::encode(&(id.unique(), amount)).unwrap();
        let now = node.now();
        let begun = node.core.begin(now, vec![(from, work(-amount)), (to, work(amount))]);
        node.application.insert(begun.unwrap(), id);
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, ended: Ended, done: &mut Done<bool>) {
        let caller = node.application.remove(&ended.id).expect("each transaction ends once");
        done.ok(caller, ended.outcome.is_ok());
    }
}

/// No account is overdrawn, and a restart neither loses nor repeats a booking.
#[derive(Clone, Debug, Default)]
struct Books {
    accounts: BTreeMap<NodeId, Account>,
    /// Whether each answered transfer was committed.
    answers: BTreeMap<u64, bool>,
    seen: BTreeSet<&'static str>,
}

impl<S: Log> Law<Bank<S>> for Books {
    fn name(&self) -> &'static str {
        "books"
    }

    fn booted(&mut self, node: &Node<Bank<S>>) {
        self.seen.extend(node.core.promised().map(|_| "in doubt"));
    }

    fn restored(&mut self, node: NodeId) {
        self.accounts.remove(&node);
    }

    fn completed(&mut self, id: OpId, _: &Transfer, reply: &Reply<bool>) -> Result<(), String> {
        if let Reply::Ok(is_committed) = reply {
            self.answers.insert(id.unique(), *is_committed);
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Bank<S>>, node: &Node<Bank<S>>) -> Result<(), String> {
        if node.core.first_needed().0 > 20 {
            self.seen.insert("compacted");
        }
        let account = node.core.resource();
        let before = self.accounts.insert(node.id, account.clone()).unwrap_or_default();
        if !account.0.starts_with(&before.0) {
            return Err(format!("{} has lost a booking", node.id));
        }
        if account.balance() < 0 {
            return Err(format!("{} is overdrawn", node.id));
        }
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

fn are_balanced<S: Log>(world: &World<Bank<S>>) -> Result<(), String> {
    let mut bookings = BTreeMap::<u64, Vec<i64>>::new();
    for node in world.nodes().iter() {
        if node.core.promised().next().is_some() || !node.application.is_empty() {
            return Err(format!("{} has an open transaction", node.id));
        }
        for (id, amount) in &node.core.resource().0 {
            bookings.entry(*id).or_default().push(*amount);
        }
    }
    for (id, amounts) in &bookings {
        if !matches!(amounts[..], [one, other] if one == -other) {
            return Err(format!("transfer {id} has the bookings {amounts:?}"));
        }
    }
    for (id, is_committed) in &world.law::<Books>().ok_or("there is no law")?.answers {
        if bookings.contains_key(id) != *is_committed {
            return Err(format!("transfer {id} contradicts its answer"));
        }
    }
    Ok(())
}

impl fmt::Display for Transfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "move {} from {} to {}", self.amount, self.from, self.to)
    }
}
