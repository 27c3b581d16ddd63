//! The ledger under repeated, late and arbitrary commands.

use fastrand::Rng;

use super::*;

/// A ledger with the index of its log.
struct Books {
    ledger: Ledger,
    index: Index,
}

/// One delivery of an order, as the saga of a worker runs it.
struct Delivery {
    order: u64,
    /// The number of steps that this worker knows to be in effect.
    done: usize,
    is_undoing: bool,
}

impl Books {
    fn new() -> Self {
        Self { ledger: Ledger::new(), index: Index(0) }
    }

    fn apply(&mut self, command: Command) -> Result<Outcome, Refusal> {
        self.index = self.index.next();
        self.ledger.apply(self.index, Entry { written_at: WallTime(self.index.0), command })
    }

    fn place(&mut self, order: NewOrder) -> u64 {
        match self.apply(Command::Place(order)) {
            Ok(Outcome::Placed { number }) => number,
            other => panic!("the order was not placed: {other:?}"),
        }
    }

    fn finish(&mut self, order: u64) {
        let mut delivery = Delivery { order, done: 0, is_undoing: false };
        while let Some(command) = delivery.next() {
            delivery.complete(self.apply(command));
        }
    }
}

impl Delivery {
    fn next(&self) -> Option<Command> {
        let order = self.order;
        if self.is_undoing {
            return Some(Command::Undo { order, step: Step::ALL[self.done.checked_sub(1)?] });
        }
        Some(Command::Run { order, step: *Step::ALL.get(self.done)? })
    }

    fn complete(&mut self, result: Result<Outcome, Refusal>) {
        assert_ne!(result, Err(Refusal::OutOfOrder));
        if self.is_undoing {
            assert_eq!(result, Ok(Outcome::Done));
            self.done -= 1;
        } else if result.is_ok() {
            self.done += 1;
        } else {
            self.is_undoing = true;
        }
    }
}

fn order(key: &str, customer: u32, quantity: u32) -> NewOrder {
    let key = key.to_owned();
    NewOrder { key, customer, product: 0, quantity, note: String::new(), traceparent: None }
}

#[test]
fn an_order_ends_shipped_or_undone_with_its_reason() {
    // Product 0 costs 500, the stock has 100, and a customer has 20,000.
    let cases = [
        (order("k", 1, 40), OrderState::Shipped, None),
        (order("k", 1, 41), OrderState::Cancelled, Some(Refusal::NoMoney)),
        (order("k", 1, 101), OrderState::Cancelled, Some(Refusal::NoStock)),
        (order("k", 49, 1), OrderState::Cancelled, Some(Refusal::NoAddress)),
    ];
    for (request, state, refusal) in cases {
        let mut books = Books::new();
        let customer = request.customer as usize;
        let number = books.place(request);
        books.finish(number);
        let ledger = &books.ledger;
        let order = ledger.order(number).unwrap();
        assert_eq!((order.state(), order.refusal), (state, refusal));
        let expected = if refusal.is_none() { (60, 0, 20_000) } else { (100, 20_000, 0) };
        assert_eq!((ledger.stock[0], ledger.balances[customer], ledger.till), expected);
        assert_eq!(ledger.open_orders(), 0);
    }
}

#[test]
fn a_key_places_one_order_for_each_customer() {
    let mut books = Books::new();
    assert_eq!(books.place(order("k", 1, 2)), 1);
    let retried = NewOrder { traceparent: Some("another trace".to_owned()), ..order("k", 1, 2) };
    assert_eq!(books.place(retried), 1);
    assert_eq!(books.place(order("k", 2, 2)), 2);
    assert_eq!(books.apply(Command::Place(order("k", 1, 3))), Err(Refusal::KeyReused));
    assert_eq!(books.ledger.placed_orders(), 2);
}

#[test]
fn a_refused_step_stays_refused_after_its_cause_has_gone() {
    let mut books = Books::new();
    let first = books.place(order("first", 1, 40));
    books.finish(first);
    let order = books.place(order("second", 1, 1));
    books.apply(Command::Run { order, step: Step::Reserve }).unwrap();
    let charge = Command::Run { order, step: Step::Charge };
    assert_eq!(books.apply(charge.clone()), Err(Refusal::NoMoney));

    // The first worker is about to release the goods. A second one must not sell them.
    books.apply(Command::Round { token: 1, number: 1 }).unwrap();
    assert_eq!(books.ledger.balances[1], FULL_BALANCE);
    assert_eq!(books.apply(charge), Err(Refusal::NoMoney));
}

#[test]
fn a_round_is_accepted_once_and_never_under_an_old_token() {
    let mut books = Books::new();
    books.apply(Command::Round { token: 5, number: 1 }).unwrap();
    books.apply(Command::Round { token: 9, number: 1 }).unwrap();
    let order = books.place(order("k", 1, 3));
    books.finish(order);
    assert_eq!(books.apply(Command::Round { token: 5, number: 2 }), Err(Refusal::Fenced));
    assert_eq!(books.apply(Command::Round { token: 9, number: 1 }), Ok(Outcome::Done));
    assert_eq!(books.ledger.stock[0], 97);

    books.apply(Command::Round { token: 9, number: 2 }).unwrap();
    assert_eq!((books.ledger.stock[0], books.ledger.till), (100, 0));
    let audit = books.ledger.audit();
    assert_eq!((audit.tokens, audit.fenced_writes, audit.old_token_writes), (2, 1, 0));
}

#[test]
fn concurrent_workers_crashes_and_late_requests_keep_money_and_goods() {
    let mut endings = BTreeSet::new();
    for seed in 0..100 {
        let mut random = Rng::with_seed(seed);
        let mut books = Books::new();
        let mut deliveries = Vec::new();
        // The network may deliver each request again, at any later time.
        let mut sent = Vec::new();
        for round in 1..=400 {
            match random.u32(..20) {
                0 | 1 => {
                    let key = round.to_string();
                    let order = books.place(order(&key, random.u32(47..50), random.u32(1..40)));
                    deliveries.extend([0; 3].map(|done| Delivery {
                        order,
                        done,
                        is_undoing: false,
                    }));
                }
                2 => _ = books.apply(Command::Round { token: 1, number: round }),
                3..=6 if !sent.is_empty() => {
                    _ = books.apply(Command::clone(&sent[random.usize(..sent.len())]));
                }
                _ if deliveries.is_empty() => {}
                7 => _ = deliveries.swap_remove(random.usize(..deliveries.len())),
                _ => {
                    let chosen = random.usize(..deliveries.len());
                    let Some(command) = deliveries[chosen].next() else { continue };
                    sent.push(command.clone());
                    deliveries[chosen].complete(books.apply(command));
                }
            }
        }
        assert!(books.ledger.audit().is_clean(), "seed {seed}: {:?}", books.ledger.audit());
        for order in books.ledger.overdue(WallTime(u64::MAX), Duration::ZERO) {
            books.finish(order.number);
        }
        let audit = books.ledger.audit();
        assert!(audit.is_clean() && audit.open == 0, "seed {seed}: {audit:?}");
        endings.extend(books.ledger.orders.iter().map(|order| format!("{:?}", order.refusal)));
    }
    assert_eq!(endings.len(), 4, "each way to end has occurred: {endings:?}");
}

#[test]
fn arbitrary_commands_break_no_promise() {
    let mut random = Rng::with_seed(7);
    let mut books = Books::new();
    let number = |random: &mut Rng| random.choice([0, 1, 2, 49, 999, 1000, u32::MAX]).unwrap();
    for _ in 0..20_000 {
        let order = random.u64(..=books.ledger.placed_orders() + 1);
        let step = random.choice(Step::ALL).unwrap();
        let wide = random.choice([0, 1, 700, 1_000_000, u64::MAX]).unwrap();
        let command = match random.u32(..30) {
            0 => Command::SetPrice { product: number(&mut random), price: wide },
            1 => Command::Round { token: wide, number: random.u64(..) },
            2 => {
                let key = "k".repeat(random.usize(..70));
                let request = self::order(&key, number(&mut random), number(&mut random));
                Command::Place(NewOrder { product: number(&mut random), ..request })
            }
            3..15 => Command::Undo { order, step },
            _ => Command::Run { order, step },
        };
        _ = books.apply(command);
    }
    let audit = books.ledger.audit();
    assert!(audit.is_clean() && audit.shipped > 0 && audit.cancelled > 0, "{audit:?}");
}

#[test]
fn the_audit_finds_each_kind_of_damage() {
    let damages: [fn(&mut Ledger); 5] = [
        |ledger| ledger.till += 1,
        |ledger| ledger.stock[3] -= 1,
        |ledger| {
            ledger.orders[0].shipments = 2;
            ledger.stock[0] -= 1;
        },
        |ledger| ledger.orders[1].request.key = "first".to_owned(),
        |ledger| ledger.rounds.extend([9, 5].map(|token| Rounds { token, last_number: 1 })),
    ];
    for (position, damage) in damages.into_iter().enumerate() {
        let mut books = Books::new();
        for key in ["first", "second"] {
            let order = books.place(order(key, 1, 1));
            books.finish(order);
        }
        assert!(books.ledger.audit().is_clean());
        damage(&mut books.ledger);
        assert!(!books.ledger.audit().is_clean(), "damage {position}");
    }
}

#[test]
fn an_entry_with_an_unknown_field_is_refused() {
    let entries: [&[u8]; 2] = [
        b"\x01\x83\xaawritten_at\x07\xa7command\xa9Heartbeat\xa3new\x01",
        b"\x01\x82\xaawritten_at\x07\xa7command\x81\xa5Round\x83\xa5token\x01\xa6number\
          \x02\xa3new\x03",
    ];
    for stored in entries {
        assert!(Entry::decode(stored).is_err());
    }
}

#[test]
fn entries_of_version_1_keep_their_bytes() {
    let note = "n".to_owned();
    let placed = NewOrder { note, traceparent: Some("t".to_owned()), ..order("k", 1, 2) };
    let cases: [(Command, &[u8]); 6] = [
        (Command::Heartbeat, b"\xa9Heartbeat"),
        (
            Command::SetPrice { product: 1, price: 2 },
            b"\x81\xa8SetPrice\x82\xa7product\x01\xa5price\x02",
        ),
        (
            Command::Place(placed),
            b"\x81\xa5Place\x86\xa3key\xa1k\xa8customer\x01\xa7product\x00\xa8quantity\x02\
              \xa4note\xa1n\xabtraceparent\xa1t",
        ),
        (
            Command::Run { order: 1, step: Step::Ship },
            b"\x81\xa3Run\x82\xa5order\x01\xa4step\xa4Ship",
        ),
        (
            Command::Undo { order: 1, step: Step::Charge },
            b"\x81\xa4Undo\x82\xa5order\x01\xa4step\xa6Charge",
        ),
        (Command::Round { token: 1, number: 2 }, b"\x81\xa5Round\x82\xa5token\x01\xa6number\x02"),
    ];
    for (command, stored) in cases {
        let entry = Entry { written_at: WallTime(7), command };
        let mut bytes = [b"\x01\x82\xaawritten_at\x07\xa7command", stored].concat();
        assert_eq!(entry.encode(), bytes);
        assert_eq!(Entry::decode(&bytes).unwrap(), entry);
        for length in 0..bytes.len() {
            assert!(Entry::decode(&bytes[..length]).is_err());
        }
        bytes[0] = 2;
        assert!(Entry::decode(&bytes).is_err());
    }
}
