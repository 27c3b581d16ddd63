//! Cases for a queue: each value is returned once, in the order in which the values were added.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::future::Future;

use quorate_core::{Certainty, SplitMix64};

use super::clients::{
    Client, Recorder, ServiceCase, Task, call, chance, give_up, give_way, patience, race, run_all,
    run_cases, script,
};
use super::{Checked, Report, Stop, done, ensure, expect};
use crate::check::models::{self, QueueOp, SequenceReturn};
use crate::history::Value;

/// A client of a queue.
///
/// Each operation is polled by a single thread. A dropped operation may have been carried out, or
/// may be carried out later. A dropped [`dequeue`](Self::dequeue) may lose at most one value.
pub trait Queue {
    /// Why an operation failed. Unless the error is definite, the operation may have been carried
    /// out.
    type Error: Certainty + Debug;

    /// Adds `value` at the end. Each value is added only once.
    fn enqueue(&self, value: u64) -> impl Future<Output = Result<(), Self::Error>>;

    /// Removes and returns the first value, or returns `None` if the queue is empty. It does not
    /// wait for a value.
    fn dequeue(&self) -> impl Future<Output = Result<Option<u64>, Self::Error>>;
}

/// Checks a queue. For each case and seed, `make` returns the given number of clients of a new
/// queue, which must have room for 1,000 values.
///
/// The service must not fail: in cases without concurrency, every error is a failure. In the
/// others, a failed operation counts as not carried out if its error is definite, and as unknown
/// otherwise.
pub fn check<Q: Queue>(make: impl FnMut(usize) -> Vec<Q>) -> Report {
    run_cases("queue", cases(), make)
}

fn cases<Q: Queue>() -> Vec<ServiceCase<Q>> {
    vec![
        script("a_new_queue_is_empty", 2, a_new_queue_is_empty),
        script("what_is_first_in_is_first_out", 2, first_in_first_out),
        script("a_value_is_taken_once", 3, a_value_is_taken_once),
        script("an_emptied_queue_goes_on", 2, an_emptied_queue_goes_on),
        script("many_values_have_room", 1, many_values_have_room),
        race("nothing_is_lost_or_taken_twice", nothing_is_lost),
        race("values_of_one_client_keep_their_order", values_of_one_client),
        race("a_dropped_operation_holds_up_nobody", a_dropped_operation_holds_up_nobody),
        race("a_dropped_dequeue_takes_one_value_at_most", a_dropped_dequeue),
        race("histories_are_linearizable", |clients, seed| history(clients, seed, false)),
        race("histories_with_dropped_operations_are_linearizable", |clients, seed| {
            history(clients, seed, true)
        }),
    ]
}

fn a_new_queue_is_empty<Q: Queue>(clients: &[Q], _seed: u64) -> Checked {
    clients.iter().try_for_each(|client| gives(client, None))
}

fn first_in_first_out<Q: Queue>(clients: &[Q], _seed: u64) -> Checked {
    put(clients, &[3, 1, 2])?;
    gives(&clients[0], Some(3))?;
    put(clients, &[4])?;
    for (value, client) in [1, 2, 4].into_iter().zip(clients.iter().cycle()) {
        gives(client, Some(value))?;
    }
    gives(&clients[0], None)
}

fn a_value_is_taken_once<Q: Queue>(clients: &[Q], _seed: u64) -> Checked {
    put(clients, &[7])?;
    gives(&clients[2], Some(7))?;
    clients.iter().try_for_each(|client| gives(client, None))
}

fn an_emptied_queue_goes_on<Q: Queue>(clients: &[Q], _seed: u64) -> Checked {
    for round in 1..10 {
        put(clients, &[2 * round, 2 * round + 1])?;
        gives(&clients[0], Some(2 * round))?;
        gives(&clients[1], Some(2 * round + 1))?;
        gives(&clients[0], None)?;
    }
    Ok(())
}

fn many_values_have_room<Q: Queue>(clients: &[Q], _seed: u64) -> Checked {
    let client = &clients[0];
    (0..ROOM).try_for_each(|value| call("enqueue", client.enqueue(value)))?;
    (0..ROOM).try_for_each(|value| gives(client, Some(value)))?;
    gives(client, None)
}

fn nothing_is_lost<Q: Queue>(clients: &[Q], seed: u64) -> Checked {
    let taken = take_in_turns(clients, seed)?;
    let mut seen = BTreeSet::new();
    for value in taken {
        ensure(seen.insert(value), || format!("with seed {seed}, {value} is returned twice"))?;
    }
    let all: BTreeSet<u64> = (1..=clients.len() as u64).flat_map(values_of).collect();
    ensure(seen == all, || {
        let lost: Vec<u64> = all.difference(&seen).copied().collect();
        let more: Vec<u64> = seen.difference(&all).copied().collect();
        format!("with seed {seed}, {lost:?} are lost, and {more:?} were never added")
    })
}

fn values_of_one_client<Q: Queue>(clients: &[Q], seed: u64) -> Checked {
    let (first, rest) = clients.split_first().expect("there are clients");
    run_all(seed, (1..).zip(rest).map(|(number, client)| enqueue_all(client, number)))?;
    let taken = empty(first)?;
    for number in 1..=rest.len() as u64 {
        let expected: Vec<u64> = values_of(number).collect();
        let found: Vec<u64> =
            taken.iter().copied().filter(|value| expected.contains(value)).collect();
        ensure(found == expected, || {
            format!("with seed {seed}, one client added {expected:?}, but {found:?} are returned")
        })?;
    }
    Ok(())
}

fn a_dropped_operation_holds_up_nobody<Q: Queue>(clients: &[Q], seed: u64) -> Checked {
    let (first, rest) = clients.split_first().expect("there are clients");
    let mut random = chance(seed, 0);
    for round in 1..4 {
        let polls = 1 + random.below(3);
        let dropped: Task<'_> = Box::pin(async move {
            _ = give_up(polls, first.enqueue(1_000 * round)).await;
            _ = give_up(polls, first.dequeue()).await;
            Ok(())
        });
        let others = (1..).zip(rest).map(|(number, client)| -> Task<'_> {
            Box::pin(async move {
                done("enqueue", client.enqueue(1_000 * round + number).await)?;
                done("dequeue", client.dequeue().await).map(drop)
            })
        });
        run_all(seed, std::iter::once(dropped).chain(others))?;
    }
    call("dequeue", first.dequeue()).map(drop)
}

fn a_dropped_dequeue<Q: Queue>(clients: &[Q], seed: u64) -> Checked {
    let expected: Vec<u64> = values_of(1).collect();
    put(clients, &expected)?;
    let mut random = chance(seed, 0);
    let polls = random.below(4);
    let drops = 3;
    let first = &clients[0];
    let dropped: Task<'_> = Box::pin(async move {
        for _ in 0..drops {
            if let Some(Err(error)) = give_up(polls, first.dequeue()).await {
                return Err(Stop::Broken(format!("dequeue failed: {error:?}")));
            }
        }
        Ok(())
    });
    run_all(seed, [dropped])?;
    let left = empty(&clients[1])?;
    ensure(expected.len() <= left.len() + drops, || {
        let count = expected.len() - left.len();
        format!(
            "with seed {seed}, {drops} dropped dequeues removed {count} values; {left:?} are left"
        )
    })?;
    let is_good = left.is_sorted_by(|one, next| one < next);
    ensure(is_good, || format!("with seed {seed}, the remaining values are {left:?}"))
}

fn history<Q: Queue>(clients: &[Q], seed: u64, may_drop: bool) -> Checked {
    let recorder = Recorder::<models::Queue>::new();
    run_all(
        seed,
        (1..).zip(clients).map(|(number, queue)| -> Task<'_> {
            let mut client = recorder.client();
            let mut random = chance(seed, number);
            Box::pin(async move {
                for value in values_of(number) {
                    let polls = patience(&mut random, may_drop);
                    do_something(&mut client, queue, &mut random, (value, polls)).await;
                    give_way(random.below(3)).await;
                }
                Ok(())
            })
        }),
    )?;
    recorder.judge(models::Queue, seed)
}

async fn do_something<Q: Queue>(
    client: &mut Client<'_, models::Queue>,
    queue: &Q,
    random: &mut SplitMix64,
    (value, polls): (u64, u64),
) {
    let of = |number: u64| Value::Integer(i64::try_from(number).expect("the number is small"));
    if random.below(2) == 0 {
        let enqueue = QueueOp::Enqueue(of(value));
        let put = |()| Some(SequenceReturn::Done);
        _ = client.call(enqueue, polls, queue.enqueue(value), put).await;
    } else {
        let taken = |taken: Option<u64>| {
            Some(taken.map_or(SequenceReturn::Empty, |value| SequenceReturn::Taken(of(value))))
        };
        _ = client.call(QueueOp::Dequeue, polls, queue.dequeue(), taken).await;
    }
}

/// Lets each client add its values and remove some. Returns the removed values, followed by the
/// rest.
fn take_in_turns<Q: Queue>(clients: &[Q], seed: u64) -> Checked<Vec<u64>> {
    let taken = RefCell::new(Vec::new());
    let all = &taken;
    run_all(
        seed,
        (1..).zip(clients).map(|(number, client)| -> Task<'_> {
            let mut random = chance(seed, number);
            Box::pin(async move {
                for value in values_of(number) {
                    done("enqueue", client.enqueue(value).await)?;
                    give_way(random.below(3)).await;
                    let value = done("dequeue", client.dequeue().await)?;
                    all.borrow_mut().extend(value);
                }
                Ok(())
            })
        }),
    )?;
    let mut taken = taken.into_inner();
    taken.extend(empty(&clients[0])?);
    Ok(taken)
}

fn enqueue_all<Q: Queue>(client: &Q, number: u64) -> Task<'_> {
    Box::pin(async move {
        for value in values_of(number) {
            done("enqueue", client.enqueue(value).await)?;
        }
        Ok(())
    })
}

/// Removes all values.
fn empty<Q: Queue>(client: &Q) -> Checked<Vec<u64>> {
    let mut taken = Vec::new();
    while let Some(value) = call("dequeue", client.dequeue())? {
        taken.push(value);
        ensure(taken.len() <= 10_000, || "the queue never becomes empty".to_owned())?;
    }
    Ok(taken)
}

fn put<Q: Queue>(clients: &[Q], values: &[u64]) -> Checked {
    let mut clients = clients.iter().cycle();
    values
        .iter()
        .zip(&mut clients)
        .try_for_each(|(value, client)| call("enqueue", client.enqueue(*value)))
}

/// Fails unless `client` removes the value `expected`.
fn gives<Q: Queue>(client: &Q, expected: Option<u64>) -> Checked {
    expect("the removed value", call("dequeue", client.dequeue())?, expected)
}

/// Returns the values that one client adds, in order.
fn values_of(client: u64) -> impl Iterator<Item = u64> {
    (1..=VALUES).map(move |value| 100 * client + value)
}

/// The number of values that each client adds.
const VALUES: u64 = 8;

const ROOM: u64 = 1_000;
