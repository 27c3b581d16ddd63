//! Orders by card, while the replicas are killed, and get a new version of their function.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_harness::postgres::Server;

use crate::{Replica, query, shell};

struct Service {
    replicas: [Replica; 2],
    server: Server,
    order_count: usize,
    /// The orders whose payment the provider has collected.
    paid: BTreeSet<usize>,
}

#[test]
fn each_order_is_paid_once_or_compensated() {
    run(4);
}

#[test]
#[ignore = "campaign"]
fn each_order_is_paid_once_or_compensated_under_many_kills() {
    run(60);
}

fn run(kills: usize) {
    let Some(server) = Server::start() else { return };
    // Only the orders of the second replica time out.
    let replicas = [start(&server, 0, "1"), start(&server, 1, "1")];
    let mut service = Service { replicas, server, order_count: 0, paid: BTreeSet::new() };
    service.query(SLOW_STEPS);

    let oldest = service.place(0);
    service.until("select step from quorate_shop.open_sagas", "signal paid");
    for round in 0..kills {
        let patient = service.place(0);
        let racing = service.place(1);
        service.place(1);
        if round % 3 == 2 {
            service.pay(patient);
        }

        // Both versions run together for a third of the time.
        let victim = round % 2;
        let version = if 3 * round >= kills * (victim + 1) { "2" } else { "1" };
        service.replicas[victim].process.kill().unwrap();
        service.replicas[victim] = start(&service.server, victim, version);
        service.pay(patient);
        service.pay(racing);
    }

    let newest = service.place(0);
    for (order, is_packed) in [(oldest, false), (newest, true)] {
        service.pay(order);
        assert_eq!(service.request(0, order, "/payment -d other"), "paid already\n");
        service.until(
            &format!("select outcome from quorate_shop.sagas where key = '{order}'"),
            "done",
        );
        assert_eq!(service.request(1, order, ""), format!("shipped, paid by pay-{order}\n"));
        assert_eq!(service.request(0, order, "/history").contains("step pack done"), is_packed);
    }
    service.until("select key, state, last_error from quorate_shop.open_sagas", "");
    service.check_books();
}

fn start(server: &Server, index: usize, version: &str) -> Replica {
    let patience = ["3600", "1"][index];
    let settings =
        [("CHECKOUT_VERSION", version), ("PAYMENT_SECONDS", patience), ("LEASE_SECONDS", "2")];
    Replica::start(server, &settings)
}

impl Service {
    fn place(&mut self, replica: usize) -> usize {
        self.order_count += 1;
        let order = self.order_count;
        let port = &self.replicas[replica].port;
        assert_eq!(shell(&format!("order {port} {order} 1 true")), format!("order {order}\n202\n"));
        order
    }

    /// Sends the webhook until it has an answer, and then once more to the other replica.
    fn pay(&mut self, order: usize) {
        let send = |replica| self.request(replica, order, &format!("/payment -d pay-{order}"));
        let answer = poll(|| send(0), |answer| !answer.contains("retry the request"));
        assert_eq!(send(1), answer);

        if answer == "accepted\n" {
            self.paid.insert(order);
        } else {
            assert_eq!(answer, "too late\n");
        }
    }

    fn check_books(&self) {
        let books = self.query(BOOKS);
        assert_eq!(books.lines().count(), self.order_count);

        let mut shipped = 0;
        for (order, row) in (1..).zip(books.lines()) {
            let payment = if self.paid.contains(&order) { &format!("pay-{order}") } else { "" };
            if row.starts_with("done") {
                assert!(self.paid.contains(&order), "order {order} is not paid");
                assert_eq!(row, format!("done|shipped|1|f|{payment}|"));
                shipped += 1;
            } else {
                assert_eq!(row, format!("undone|released|0|t|{payment}|{payment}"));
                assert_eq!(self.request(0, order, ""), "the signal paid has not arrived in time\n");
            }
        }
        assert_eq!(self.query("select 1000 - count from stock"), shipped.to_string());
        assert_eq!(self.query("select id from parcels except select id from shipments"), "");
        assert!(shipped < self.order_count);
    }

    fn request(&self, replica: usize, order: usize, rest: &str) -> String {
        shell(&format!("curl 127.0.0.1:{}/orders/{order}{rest}", self.replicas[replica].port))
    }

    fn query(&self, sql: &str) -> String {
        query(&self.server, sql)
    }

    fn until(&self, sql: &str, expected: &str) {
        poll(|| self.query(sql), |result| result == expected);
    }
}

#[expect(clippy::disallowed_methods, reason = "the replicas run in real time")]
fn poll(ask: impl Fn() -> String, is_final: impl Fn(&str) -> bool) -> String {
    for _ in 0..1200 {
        let answer = ask();
        if is_final(&answer) {
            return answer;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("the answer stays {:?}", ask());
}

/// Delays the commit of each step. A kill then often loses the result of a step that takes effect.
const SLOW_STEPS: &str = "
    update stock set count = 1000;
    create function delay() returns trigger language plpgsql
        as 'begin perform pg_sleep(random() / 10); return null; end';
    create constraint trigger delay after update on orders initially deferred
        for each row execute function delay()";

const BOOKS: &str = "
    select outcome, state, (select count(*) from shipments where id = o.id),
        is_void, payment, refund
    from orders o join invoices using (id) join quorate_shop.sagas on key = o.id::text
    order by o.id";
