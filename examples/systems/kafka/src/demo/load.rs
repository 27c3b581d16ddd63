//! The clients of the demo, and the history of their calls.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::InitProducerIdRequest;
use kafka_protocol::protocol::Request;
use quorate_check::history::Value;
use quorate_check::log::{LogHistory, LogOp, LogReturn};
use quorate_systems::{Failure, say};
use quorate_transport::{Timer as _, Tokio};
use tokio::time::{sleep, timeout};

use crate::client::{Connection, requests};
use crate::errors::Error;

pub(super) struct Load {
    pub(super) history: RefCell<LogHistory>,
    pub(super) has_ended: Cell<bool>,
    addresses: [SocketAddr; 3],
    /// The offset after the last acknowledged message of each partition.
    acknowledged: RefCell<BTreeMap<i32, i64>>,
}

/// A client that tries the brokers in turn.
struct Client {
    /// The first one is in use.
    addresses: [SocketAddr; 3],
    connection: Option<Connection>,
}

impl Load {
    pub(super) fn new(addresses: [SocketAddr; 3]) -> Self {
        Self {
            history: RefCell::new(LogHistory::new()),
            has_ended: Cell::new(false),
            addresses,
            acknowledged: RefCell::new(PARTITIONS.map(|partition| (partition, 0)).into()),
        }
    }

    /// Sends messages until the demo ends, and repeats each one until it is acknowledged.
    pub(super) async fn produce(&self, partition: i32) -> Result<(), Failure> {
        let mut client = self.client();
        client.insist(&requests::metadata(TOPIC), |it| it.topics[0].error_code).await?;
        let init = InitProducerIdRequest::default().with_transactional_id(None);
        let producer = client.insist(&init, |it| it.error_code).await?.producer_id.0;
        let mut process = self.history.borrow_mut().start();
        for sequence in (0..).take_while(|_| !self.has_ended.get()) {
            let value = format!("order {sequence}");
            let batch = requests::encode(&requests::records(producer, sequence, &[&value]))?;
            let request = requests::produce(TOPIC, partition, batch);
            let send = LogOp::Send { log: log(partition), message: Value::Text(value.into()) };
            let call = self.history.borrow_mut().invoke(process, Tokio.now(), send);
            if sequence % 10 == 0 {
                // As if this response were lost.
                _ = client.try_call(&request).await;
            }
            let sending =
                client.insist(&request, |it| it.responses[0].partition_responses[0].error_code);
            let offset = sending.await?.responses[0].partition_responses[0].base_offset;
            let returned = LogReturn::Offset(offset.try_into()?);
            process = self.history.borrow_mut().ok(call, Tokio.now(), returned);
            self.acknowledged.borrow_mut().insert(partition, offset + 1);
            sleep(SEND_PAUSE).await;
        }
        Ok(())
    }

    /// Reads from the start, until the demo has ended and all acknowledged offsets are read.
    pub(super) async fn consume(&self, partition: i32) -> Result<(), Failure> {
        let mut client = self.client();
        let mut process = self.history.borrow_mut().start();
        let mut next = 0;
        while !self.has_ended.get() || next < self.acknowledged.borrow()[&partition] {
            let call = self.history.borrow_mut().invoke(process, Tokio.now(), LogOp::Poll);
            let request = requests::fetch(TOPIC, partition, next).with_max_wait_ms(200);
            let polling = client.insist(&request, |it| it.responses[0].partitions[0].error_code);
            let batches = polling.await?.responses[0].partitions[0].records.take();
            let mut messages = Vec::new();
            for (offset, value) in requests::decode(batches)? {
                messages.push((offset.try_into()?, Value::Text(value.into())));
                next = offset + 1;
            }
            let returned = LogReturn::Messages(vec![(log(partition), messages)]);
            process = self.history.borrow_mut().ok(call, Tokio.now(), returned);
        }
        Ok(())
    }

    /// Prints `event`, and waits until each partition has taken further messages.
    pub(super) async fn show_progress(&self, event: &str) {
        say(event);
        let before = self.acknowledged.borrow().clone();
        for (partition, count) in before {
            while self.acknowledged.borrow()[&partition] < count + MESSAGES_PER_STEP {
                sleep(RETRY_PAUSE).await;
            }
        }
        let total: i64 = self.acknowledged.borrow().values().sum();
        say(format_args!("    {total} messages are acknowledged"));
    }

    /// Waits until all replicas are in sync, and returns the leader of partition 0.
    pub(super) async fn leader_once_in_sync(&self) -> u64 {
        let mut client = self.client();
        loop {
            if let Ok(metadata) = client.try_call(&requests::metadata(TOPIC)).await
                && let partitions @ [first, ..] = &metadata.topics[0].partitions[..]
                && partitions.iter().all(|partition| partition.isr_nodes.len() == 3)
                && let Ok(leader) = first.leader_id.0.try_into()
            {
                return leader;
            }
            client.move_on().await;
        }
    }

    const fn client(&self) -> Client {
        Client { addresses: self.addresses, connection: None }
    }
}

impl Client {
    /// Repeats `request` until it succeeds, or gets an error at which Kafka's clients give up.
    async fn insist<R: Request>(
        &mut self,
        request: &R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Failure> {
        loop {
            if let Ok(response) = self.try_call(request).await {
                match Error::try_from_code(error_code(&response)) {
                    None => return Ok(response),
                    Some(error) if error.is_retriable() => {}
                    Some(error) => return Err(format!("a client has got {error}").into()),
                }
            }
            self.move_on().await;
        }
    }

    async fn try_call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let calling = async {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => Connection::open(self.addresses[0]).await?,
            };
            let response = connection.call(request).await?;
            self.connection = Some(connection);
            Ok(response)
        };
        timeout(CALL_MAX, calling).await?
    }

    async fn move_on(&mut self) {
        self.connection = None;
        self.addresses.rotate_left(1);
        sleep(RETRY_PAUSE).await;
    }
}

fn log(partition: i32) -> Value {
    Value::Integer(partition.into())
}

pub(super) const PARTITIONS: [i32; 3] = [0, 1, 2];

const TOPIC: &str = "orders";
const MESSAGES_PER_STEP: i64 = 50;
const SEND_PAUSE: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const CALL_MAX: Duration = Duration::from_secs(3);
