//! The entries of the database's log, and their outcomes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{CUSTOMERS, PRODUCTS};
use crate::clock::WallTime;

/// Stored as the version 1 in one byte, and then as MessagePack with the names of all fields.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    /// By the clock of the primary.
    pub(crate) written_at: WallTime,
    pub(crate) command: Command,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum Command {
    /// Keeps the log moving, so that an idle replica can tell that it is up to date.
    Heartbeat,
    SetPrice {
        product: u32,
        price: u64,
    },
    Place(NewOrder),
    Run {
        order: u64,
        step: Step,
    },
    Undo {
        order: u64,
        step: Step,
    },
    /// The periodic job of the scheduler that holds the fencing `token`.
    Round {
        token: u64,
        number: u64,
    },
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewOrder {
    /// The idempotency key, among those of this customer.
    pub(crate) key: String,
    pub(crate) customer: u32,
    pub(crate) product: u32,
    pub(crate) quantity: u32,
    pub(crate) note: String,
    /// Lets the scheduler continue the trace, if it has to send the order to the queue.
    pub(crate) traceparent: Option<String>,
}

/// The steps of an order's saga, in their order. Between `Charge` and `Settle`, the money is in no
/// account, so a step that is lost or runs twice changes the total.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Step {
    Reserve,
    Charge,
    Ship,
    Settle,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Outcome {
    Done,
    Placed { number: u64 },
}

/// Why a command has had no effect.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Error, PartialEq, Serialize)]
pub(crate) enum Refusal {
    #[error("the products have the numbers 0 to {}", PRODUCTS - 1)]
    NoProduct,
    #[error("the customers have the numbers 0 to {}", CUSTOMERS - 1)]
    NoCustomer,
    #[error("no order has this number")]
    NoOrder,
    #[error("a price is from 1 to {PRICE_MAX} cents")]
    Price,
    #[error("a quantity is from 1 to {QUANTITY_MAX}")]
    Quantity,
    #[error("an idempotency key has 1 to {KEY_BYTES_MAX} bytes")]
    Key,
    #[error("a note has at most {NOTE_BYTES_MAX} bytes")]
    Note,
    #[error("the idempotency key belongs to an order with other contents: use a new key")]
    KeyReused,
    #[error("the shop holds no more orders: start it with an empty directory")]
    Full,
    #[error("the product is out of stock")]
    NoStock,
    #[error("the customer has too little money")]
    NoMoney,
    #[error("the customer has no address")]
    NoAddress,
    #[error("the step does not fit the state of the order")]
    OutOfOrder,
    #[error("a scheduler with a newer fencing token has written")]
    Fenced,
}

#[derive(Debug, Error)]
#[error("the entry has an unknown format: start the version of the shop that has written it")]
pub(crate) struct UnknownFormat;

impl Entry {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write_named(&mut bytes, self).expect("a vector takes every entry");
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, UnknownFormat> {
        let body = bytes.strip_prefix(&[VERSION]).ok_or(UnknownFormat)?;
        rmp_serde::from_slice(body).map_err(|_| UnknownFormat)
    }
}

impl Command {
    /// Checks the rules that hold in every state.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::SetPrice { product, .. } if *product >= PRODUCTS => Err(Refusal::NoProduct),
            Self::SetPrice { price, .. } if !(1..=PRICE_MAX).contains(price) => Err(Refusal::Price),
            Self::Place(order) => order.check(),
            _ => Ok(()),
        }
    }

    /// Returns the name of the command's spans.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Heartbeat => "write heartbeat",
            Self::SetPrice { .. } => "write price",
            Self::Place(_) => "write order",
            Self::Run { .. } => "write step",
            Self::Undo { .. } => "write undo",
            Self::Round { .. } => "write round",
        }
    }
}

impl NewOrder {
    /// A repeat has a trace of its own.
    pub(super) fn is_repeated_by(&self, other: &Self) -> bool {
        self.product == other.product && self.quantity == other.quantity && self.note == other.note
    }

    fn check(&self) -> Result<(), Refusal> {
        if self.product >= PRODUCTS {
            Err(Refusal::NoProduct)
        } else if self.customer >= CUSTOMERS {
            Err(Refusal::NoCustomer)
        } else if !(1..=QUANTITY_MAX).contains(&self.quantity) {
            Err(Refusal::Quantity)
        } else if !(1..=KEY_BYTES_MAX).contains(&self.key.len()) {
            Err(Refusal::Key)
        } else if self.note.len() > NOTE_BYTES_MAX {
            Err(Refusal::Note)
        } else {
            Ok(())
        }
    }
}

impl Step {
    pub(crate) const ALL: [Self; 4] = [Self::Reserve, Self::Charge, Self::Ship, Self::Settle];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Reserve => "reserve",
            Self::Charge => "charge",
            Self::Ship => "ship",
            Self::Settle => "settle",
        }
    }
}

const VERSION: u8 = 1;
const PRICE_MAX: u64 = 1_000_000;
const QUANTITY_MAX: u32 = 1000;
const KEY_BYTES_MAX: usize = 64;
const NOTE_BYTES_MAX: usize = 200;
