//! Waits for a place in the queue of a lock.

use std::pin::pin;

use futures::future::select;
use serde::{Deserialize, Serialize};

use crate::ReadError;
use crate::coordination::link::{Link, Member};
use crate::coordination::queries::{AwaitTurn, patiently};
use crate::coordination::store::{Ticket, lock_key};
use crate::coordination::waiters::{Waiter, Waiters};
use crate::coordination::{Failed, Store};

/// Why a wait in a queue has ended.
#[derive(Deserialize, Serialize)]
pub(crate) enum Turn {
    /// The ticket holds the lock.
    First,
    /// The key of the ticket was deleted.
    Removed,
}

/// Waits until `ticket` is no longer in its queue. With `until_first`, the wait also ends once the
/// ticket is the first one. An outage does not end it: the lease of the ticket is the time limit.
pub(crate) async fn wait_in_queue(
    link: &Link,
    ticket: &Ticket,
    until_first: bool,
) -> Result<Turn, Failed> {
    match link {
        Link::Member(member) => Ok(wait_at_member(member, ticket, until_first).await?),
        Link::Remote(client) => {
            patiently(|| client.wait_for(AwaitTurn { ticket: ticket.clone(), until_first })).await
        }
    }
}

async fn wait_at_member(
    member: &Member,
    ticket: &Ticket,
    until_first: bool,
) -> Result<Turn, ReadError> {
    loop {
        let waiters = member.waiters.clone();
        let ticket = ticket.clone();
        let read = move |store: &Store| Some(find_place(store, &waiters, &ticket, until_first));
        match member.node.wait_for(read).await? {
            Place::Removed => return Ok(Turn::Removed),
            Place::Queued { ahead: None, .. } if until_first => return Ok(Turn::First),
            // The holder waits for a change of its own key.
            Place::Queued { own, ahead: None } => {
                _ = own.changed().await?;
            }
            // After the key ahead is gone, an earlier one may still exist. So look again.
            Place::Queued { own, ahead: Some(ahead) } => {
                _ = select(pin!(own.changed()), pin!(ahead.changed())).await;
            }
        }
    }
}

/// The place of a ticket in its queue.
enum Place {
    /// The key of the ticket was deleted.
    Removed,
    /// The waiters for a change of the ticket's own key, and of the key directly before it.
    Queued { own: Waiter, ahead: Option<Waiter> },
}

/// Looks up `ticket`, and adds the waiters for its next change. Only with `until_first` is there a
/// waiter for the key ahead.
fn find_place(store: &Store, waiters: &Waiters, ticket: &Ticket, until_first: bool) -> Place {
    if !store.is_queued(ticket) {
        return Place::Removed;
    }
    // Each caller waits only for the key directly before its own, so a release wakes one caller.
    let watch = |ticket: &Ticket| waiters.add(lock_key(&ticket.name, ticket.lease).into());
    let ahead = if until_first { store.ahead_of(ticket).map(watch) } else { None };
    Place::Queued { own: watch(ticket), ahead }
}
