//! 10,000 events and 1,000 sagas pass through a failover and a restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_postgres::outbox::{self, Event, Relay};
use quorate_postgres::saga::{SagaId, Sagas, Task};
use quorate_postgres::{Answer, BoxError, Bytes, Call, Database, Error};

use crate::lab::{Lab, done, open, pause, refused, short_lease, soon};
use crate::proxy::Proxy;
use crate::script::trip;

/// A consumer that knows only positions.
#[derive(Default)]
struct Consumer {
    calls: u64,
    greatest: u64,
    payloads: BTreeSet<Bytes>,
}

struct Replica {
    sagas: Sagas,
    relay: Relay,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "campaign"]
async fn all_surviving_work_arrives_and_no_effect_reaches_another_saga() {
    let Some(first) = Lab::alone(&["fsync = off"]).await else { return };
    let Some(airline) = Lab::new().await else { return };
    first.use_real_positions().await;
    first.run("create table orders (id serial, customer integer)").await;
    airline.run("create table seats (customer integer, change integer)").await;
    let proxy = Proxy::start(&first).await;
    let consumer = Arc::new(Mutex::new(Consumer::default()));
    let start = async || Replica::start(&proxy, &airline, &consumer).await;

    // The replicas run through the failover, which loses the customers 200 to 399.
    let replicas = [start().await, start().await];
    let second = first.standby().await;
    replicas[0].order(&first, 0..200).await;
    second.until("select count(*) from orders", "200").await;
    second.server.shut_down();
    replicas[0].order(&first, 200..400).await;
    until_idle(&first).await;
    proxy.redirect(&second);
    second.take_over_from(&first).await;

    // The restore loses the customers 600 to 799.
    replicas[1].order(&second, 400..600).await;
    let dump = second.server.dump(&second.name, &["--clean"]);
    replicas[1].order(&second, 600..800).await;
    until_idle(&second).await;
    for replica in replicas {
        tokio::join!(soon(replica.sagas.stop()), soon(replica.relay.stop()));
    }
    second.server.restore(&second.name, &dump);

    let replica = start().await;
    second.run("update quorate.open_sagas set command = 'retry' where state = 'parked'").await;
    replica.order(&second, 800..1000).await;
    until_idle(&second).await;

    // The lost orders had ended before their loss, so all of them count.
    assert_eq!(second.show("select count(*) from orders").await, "600");
    assert_eq!(consumer.lock().payloads.len(), 10_000);
    let right = "select count(*) from (
        select from seats group by customer having array_agg(change order by change)
            = case when customer % 7 = 0 then array[-1, 1] else array[1] end) it";
    assert_eq!(airline.show(right).await, "1000");
}

impl Replica {
    async fn start(proxy: &Proxy, airline: &Lab, consumer: &Arc<Mutex<Consumer>>) -> Self {
        let database = open(&proxy.url, short_lease).await.unwrap();
        let airline = airline.database.clone();
        let consumer = Arc::clone(consumer);
        let act = move |task| act(airline.clone(), task);
        let send = move |events| send(Arc::clone(&consumer), events);
        Self {
            sagas: Sagas::start(&database, trip(), act).await.unwrap(),
            relay: Relay::start(&database, outbox::Config::new("broker"), send).await.unwrap(),
        }
    }

    async fn order(&self, lab: &Lab, customers: std::ops::Range<i32>) {
        for customer in customers {
            let mut tx = lab.begin().await;
            let insert = sqlx::query_scalar("insert into orders values (default, $1) returning id");
            let order: i32 = insert.bind(customer).fetch_one(&mut *tx).await.unwrap();
            let id = SagaId(order.try_into().unwrap());
            self.sagas.submit_salted(&mut tx, id, "trip", customer.to_be_bytes()).await.unwrap();
            for part in 0..10 {
                let payload = format!("{customer}.{part}");
                lab.database.publish(&mut tx, "orders", "", payload).await.unwrap();
            }
            tx.commit().await.unwrap();
        }
    }
}

async fn act(airline: Database, task: Task) -> Result<Answer, BoxError> {
    let customer = i32::from_be_bytes(task.input()[..].try_into()?);
    if task.step() == "card" {
        return Ok(if customer % 7 == 0 { refused("declined") } else { done("paid") });
    }

    let mut tx = airline.pool().begin().await?;
    let call = Call::of(&task);
    let guarded = airline.guard(&mut tx, &call, async |tx| {
        let insert = sqlx::query("insert into seats values ($1, $2)").bind(customer);
        insert.bind(if task.is_undo() { -1 } else { 1 }).execute(&mut **tx).await?;
        Ok::<_, Error>(done(""))
    });
    let answer = guarded.await?;
    tx.commit().await?;

    if customer % 5 == 0 && task.attempt() == 1 {
        return Err("the answer is lost".into());
    }
    Ok(answer)
}

async fn send(consumer: Arc<Mutex<Consumer>>, events: Vec<Event>) -> Result<(), BoxError> {
    for event in events {
        pause(1).await;
        let mut consumer = consumer.lock();
        if event.position > consumer.greatest {
            consumer.greatest = event.position;
            consumer.payloads.insert(event.payload.clone());
        }

        consumer.calls += 1;
        if consumer.calls.is_multiple_of(97) {
            return Err("the acknowledgement is lost".into());
        }
        event.confirm();
    }
    Ok(())
}

async fn until_idle(lab: &Lab) {
    lab.until("select unsent from quorate.relay_status", "0").await;
    lab.until("select count(*) from quorate.open_sagas", "0").await;
}
