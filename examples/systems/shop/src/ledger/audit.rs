//! Counts the violations of the shop's promises, from the effects and not from their guards.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{CUSTOMERS, FULL_BALANCE, FULL_STOCK, Ledger, OrderState, PRODUCTS, Step};

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Audit {
    pub(crate) open: u64,
    pub(crate) shipped: u64,
    pub(crate) cancelled: u64,
    pub(crate) money_at_start: u64,
    /// The balances, the till, and the charges of open orders.
    pub(crate) money: u64,
    /// The stock of the start, and all that was added.
    pub(crate) goods_delivered: u64,
    /// The stock, the reservations of open orders, and the goods that have left.
    pub(crate) goods: u64,
    /// Shipped orders without exactly one parcel, and cancelled ones with a parcel.
    pub(crate) wrong_shipments: u64,
    /// Orders whose customer and idempotency key an earlier order has.
    pub(crate) duplicates: u64,
    /// The fencing tokens under which rounds were accepted.
    pub(crate) tokens: u64,
    /// How often rounds were accepted after those of a greater token.
    pub(crate) old_token_writes: u64,
    /// The rounds that were refused for their token.
    pub(crate) fenced_writes: u64,
}

impl Ledger {
    /// Takes time in proportion to all orders.
    pub(crate) fn audit(&self) -> Audit {
        let inversions = self.rounds.windows(2).filter(|pair| pair[1].token < pair[0].token);
        let mut audit = Audit {
            money_at_start: u64::from(CUSTOMERS) * FULL_BALANCE,
            money: self.balances.iter().sum::<u64>() + self.till,
            goods_delivered: u64::from(PRODUCTS) * FULL_STOCK + self.restocked,
            goods: self.stock.iter().sum(),
            tokens: self.rounds.len() as u64,
            old_token_writes: inversions.count() as u64,
            fenced_writes: self.fenced_writes,
            ..Audit::default()
        };
        let mut keys = BTreeSet::new();
        for order in &self.orders {
            if !keys.insert((order.request.customer, &order.request.key)) {
                audit.duplicates += 1;
            }
            let quantity = u64::from(order.request.quantity);
            audit.goods += quantity * u64::from(order.shipments);
            let expected_shipments = match order.state() {
                OrderState::Shipped => {
                    audit.shipped += 1;
                    1
                }
                OrderState::Cancelled => {
                    audit.cancelled += 1;
                    0
                }
                OrderState::Open => {
                    audit.open += 1;
                    if order.is_in_effect(Step::Charge) {
                        audit.money += order.total;
                    }
                    if order.is_in_effect(Step::Reserve) && order.shipments == 0 {
                        audit.goods += quantity;
                    }
                    order.is_in_effect(Step::Ship).into()
                }
            };
            if order.shipments != expected_shipments {
                audit.wrong_shipments += 1;
            }
        }
        audit
    }
}

impl Audit {
    pub(crate) const fn is_clean(&self) -> bool {
        self.money == self.money_at_start
            && self.goods == self.goods_delivered
            && self.wrong_shipments == 0
            && self.duplicates == 0
            && self.old_token_writes == 0
    }
}
