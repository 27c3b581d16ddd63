//! The data of the shop. Each replica applies the same commands, and so has the same ledger.
//!
//! # Invariants
//!
//! - A repeated command changes nothing, except a repeated price.
//! - No command makes the ledger panic.
//! - Once no order is open, customers and till together have the money of the start.

mod audit;
mod command;
mod order;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorate_clocks::{Generation, GenerationClock, Seen};
use quorate_replication::primary::Index;
use quorate_transactions::{Gate, Operation};
use serde::{Deserialize, Serialize};

pub(crate) use self::audit::Audit;
pub(crate) use self::command::{Command, Entry, NewOrder, Outcome, Refusal, Step};
pub(crate) use self::order::{Order, OrderState};
use crate::clock::WallTime;

#[derive(Debug)]
pub(crate) struct Ledger {
    products: Vec<Product>,
    stock: Vec<u64>,
    /// The index of the last change of any price.
    last_price_change: Index,
    /// In cents, as all money is.
    balances: Vec<u64>,
    till: u64,
    /// The order with the number `n` is at `n - 1`.
    orders: Vec<Order>,
    /// The number of the order for each customer and idempotency key.
    numbers: BTreeMap<(u32, String), u64>,
    open: BTreeSet<u64>,
    /// The last orders with a note, newest first.
    noted: VecDeque<u64>,
    restocked: u64,
    fence: GenerationClock,
    /// The accepted rounds, with one element for each run of one token.
    rounds: Vec<Rounds>,
    fenced_writes: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Product {
    pub(crate) id: u32,
    pub(crate) price: u64,
    /// The index of the last change of the price.
    pub(crate) version: Index,
}

#[derive(Clone, Copy, Debug)]
struct Rounds {
    token: u64,
    last_number: u64,
}

impl Ledger {
    pub(crate) fn new() -> Self {
        let product = |id| Product { id, price: 500 + u64::from(id % 30) * 100, version: Index(0) };
        Self {
            products: (0..PRODUCTS).map(product).collect(),
            stock: vec![FULL_STOCK; PRODUCTS as usize],
            last_price_change: Index(0),
            balances: vec![FULL_BALANCE; CUSTOMERS as usize],
            till: 0,
            orders: Vec::new(),
            numbers: BTreeMap::new(),
            open: BTreeSet::new(),
            noted: VecDeque::new(),
            restocked: 0,
            fence: GenerationClock::default(),
            rounds: Vec::new(),
            fenced_writes: 0,
        }
    }

    pub(crate) fn apply(&mut self, index: Index, entry: Entry) -> Result<Outcome, Refusal> {
        entry.command.check()?;
        match entry.command {
            Command::Heartbeat => Ok(Outcome::Done),
            Command::SetPrice { product, price } => {
                self.products[product as usize] = Product { id: product, price, version: index };
                self.last_price_change = index;
                Ok(Outcome::Done)
            }
            Command::Place(order) => self.place(order, entry.written_at),
            Command::Run { order, step } => self.step(order, step, Operation::Try),
            Command::Undo { order, step } => self.step(order, step, Operation::Cancel),
            Command::Round { token, number } => self.round(token, number),
        }
    }

    pub(crate) fn product(&self, id: u32) -> Option<Product> {
        self.products.get(id as usize).copied()
    }

    pub(crate) const fn last_price_change(&self) -> Index {
        self.last_price_change
    }

    /// Returns the products whose prices have changed after `index`.
    pub(crate) fn changed_after(&self, index: Index) -> Vec<Product> {
        if self.last_price_change <= index {
            return Vec::new();
        }
        self.products.iter().copied().filter(|product| product.version > index).collect()
    }

    pub(crate) fn order(&self, number: u64) -> Option<&Order> {
        self.orders.get(position_of(number)?)
    }

    /// Returns the oldest orders that have been open for longer than `age`.
    pub(crate) fn overdue(&self, now: WallTime, age: Duration) -> Vec<Order> {
        let open = self.open.iter().filter_map(|number| self.order(*number));
        open.take(OVERDUE_MAX).filter(|order| order.placed_at.age(now) > age).cloned().collect()
    }

    /// Returns the last orders with a note, and then the last other ones.
    pub(crate) fn recent(&self) -> Vec<Order> {
        let noted = self.noted.iter().filter_map(|number| self.order(*number));
        let others = self.orders.iter().rev().filter(|order| !self.noted.contains(&order.number));
        noted.chain(others).take(RECENT_MAX).cloned().collect()
    }

    pub(crate) const fn placed_orders(&self) -> u64 {
        self.orders.len() as u64
    }

    pub(crate) fn open_orders(&self) -> u64 {
        self.open.len() as u64
    }

    pub(crate) const fn fenced_writes(&self) -> u64 {
        self.fenced_writes
    }

    fn place(&mut self, request: NewOrder, placed_at: WallTime) -> Result<Outcome, Refusal> {
        let key = (request.customer, request.key.clone());
        if let Some(order) = self.numbers.get(&key).and_then(|number| self.order(*number)) {
            if !order.request.is_repeated_by(&request) {
                return Err(Refusal::KeyReused);
            }
            return Ok(Outcome::Placed { number: order.number });
        }
        if self.orders.len() >= ORDERS_MAX {
            return Err(Refusal::Full);
        }
        let number = self.placed_orders() + 1;
        if !request.note.is_empty() {
            self.noted.push_front(number);
            self.noted.truncate(RECENT_MAX / 2);
        }
        let total = self.products[request.product as usize].price * u64::from(request.quantity);
        self.orders.push(Order::new(number, request, total, placed_at));
        self.numbers.insert(key, number);
        self.open.insert(number);
        Ok(Outcome::Placed { number })
    }

    /// Runs or undoes a step under its barrier, so that repeated and late requests do no harm.
    fn step(&mut self, number: u64, step: Step, operation: Operation) -> Result<Outcome, Refusal> {
        let order = self.order(number).ok_or(Refusal::NoOrder)?;
        if !order.allows(step, operation) {
            return Err(Refusal::OutOfOrder);
        }
        let mut order = order.clone();
        let mut barrier = order.barrier(step);
        let result = match (barrier.enter(operation), operation) {
            (Gate::Run, Operation::Try) => self.run(&mut order, step),
            (Gate::Run, _) => {
                self.undo(&order, step);
                Ok(())
            }
            (Gate::AlreadyDone | Gate::NullCancel, _) => Ok(()),
            _ => return Err(order.refusal.unwrap_or(Refusal::OutOfOrder)),
        };
        match result {
            Ok(()) => order.set_barrier(step, barrier),
            Err(refusal) => order.refuse(step, refusal),
        }
        if order.state() != OrderState::Open {
            self.open.remove(&number);
        }
        self.orders[position_of(number).ok_or(Refusal::NoOrder)?] = order;
        result.map(|()| Outcome::Done)
    }

    fn run(&mut self, order: &mut Order, step: Step) -> Result<(), Refusal> {
        let NewOrder { customer, product, quantity, .. } = order.request;
        match step {
            Step::Reserve => {
                let stock = &mut self.stock[product as usize];
                *stock = stock.checked_sub(quantity.into()).ok_or(Refusal::NoStock)?;
            }
            Step::Charge => {
                let balance = &mut self.balances[customer as usize];
                *balance = balance.checked_sub(order.total).ok_or(Refusal::NoMoney)?;
            }
            Step::Ship if !has_address(customer) => return Err(Refusal::NoAddress),
            Step::Ship => order.shipments += 1,
            Step::Settle => self.till += order.total,
        }
        Ok(())
    }

    fn undo(&mut self, order: &Order, step: Step) {
        let NewOrder { customer, product, quantity, .. } = order.request;
        match step {
            Step::Reserve => self.stock[product as usize] += u64::from(quantity),
            Step::Charge => self.balances[customer as usize] += order.total,
            // `Order::allows` refuses these.
            Step::Ship | Step::Settle => {}
        }
    }

    /// Refills the stock, and pays the till out to the customers, so that the shop never runs dry.
    fn round(&mut self, token: u64, number: u64) -> Result<Outcome, Refusal> {
        match self.fence.observe(Generation(token)) {
            // The entry is committed, so the token is durable.
            Seen::Newer => self.fence.persisted(Generation(token)),
            Seen::Current => {}
            _ => {
                self.fenced_writes += 1;
                return Err(Refusal::Fenced);
            }
        }
        match self.rounds.last_mut().filter(|last| last.token == token) {
            Some(last) if number <= last.last_number => return Ok(Outcome::Done),
            Some(last) => last.last_number = number,
            None => self.rounds.push(Rounds { token, last_number: number }),
        }
        for stock in &mut self.stock {
            let missing = FULL_STOCK.saturating_sub(*stock);
            *stock += missing;
            self.restocked += missing;
        }
        for balance in &mut self.balances {
            let wage = FULL_BALANCE.saturating_sub(*balance).min(self.till);
            *balance += wage;
            self.till -= wage;
        }
        Ok(Outcome::Done)
    }
}

fn position_of(number: u64) -> Option<usize> {
    usize::try_from(number.checked_sub(1)?).ok()
}

/// Some parcels cannot be delivered, so that some sagas turn back after the charge.
const fn has_address(customer: u32) -> bool {
    customer % 50 != 49
}

pub(crate) const PRODUCTS: u32 = 1000;
pub(crate) const CUSTOMERS: u32 = 1000;
const FULL_STOCK: u64 = 100;
const FULL_BALANCE: u64 = 20_000;
/// All orders stay in memory.
const ORDERS_MAX: usize = 1_000_000;
const OVERDUE_MAX: usize = 256;
const RECENT_MAX: usize = 8;
