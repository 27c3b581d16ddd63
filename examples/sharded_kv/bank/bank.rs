//! A bank whose accounts are spread over ranges and machines.

use quorate::{Config, StartError};
use quorate_redb::Redb;
use quorate_shards::transactions::{Error, Transaction, Transactions, TransactionsConfig};
use quorate_shards::{Layout, Shards};

pub(crate) const OPENING_BALANCE: i64 = 100;

/// Starts one node of the bank.
pub(crate) async fn start(config: Config) -> Result<Transactions, StartError> {
    let shards = Shards::start(config, Layout::hashed(8), Redb::new()).await?;
    Ok(Transactions::new(shards, TransactionsConfig::default()))
}

/// Moves `amount` unless the money is missing, and returns whether it has.
pub(crate) async fn transfer(
    bank: &Transactions,
    from: u8,
    to: u8,
    amount: i64,
) -> Result<bool, Error> {
    // book: percolator
    bank.transact(async |t| {
        let rest = balance(t, from).await? - amount;
        if rest < 0 {
            return Ok(false);
        }
        t.put([from], rest.to_be_bytes())?;
        let sum = balance(t, to).await? + amount;
        t.put([to], sum.to_be_bytes())?;
        Ok(true)
    })
    .await
    // book: end
}

/// Returns the money of all accounts, in one snapshot.
pub(crate) async fn total(bank: &Transactions, accounts: u8) -> Result<i64, Error> {
    let values = bank.transact(async |t| t.get_many((0..accounts).map(|it| [it])).await).await?;
    Ok(values.iter().map(|value| decode(value.as_deref())).sum())
}

async fn balance(transaction: &mut Transaction, account: u8) -> Result<i64, Error> {
    Ok(decode(transaction.get([account]).await?.as_deref()))
}

fn decode(value: Option<&[u8]>) -> i64 {
    value.map_or(OPENING_BALANCE, |it| i64::from_be_bytes(it.try_into().expect("it has 8 bytes")))
}
