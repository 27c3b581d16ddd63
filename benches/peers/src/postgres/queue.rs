//! The work of `outbox.rs` with a queue of pgmq.

use std::time::{Duration, Instant};

use pgmq::{Message, PGMQueueExt};
use sqlx::PgPool;
use tokio::time::sleep;

use super::load::{nanoseconds_each, repeat};
use super::outbox::{Received, WRITERS, payload};
use super::{Result, tables};

pub struct Queue(PGMQueueExt);

#[derive(Clone, Copy)]
pub enum Acknowledgment {
    Archive,
    Delete,
}

impl Queue {
    pub async fn create(pool: &PgPool) -> Result<Self> {
        let client = PGMQueueExt::new_with_pool(pool.clone()).await;
        client.install_sql_from_embedded().await?;
        client.create(NAME).await?;
        Ok(Self(client))
    }

    /// Returns the nanoseconds to send, read and delete a message.
    pub async fn stream(&self, time: Duration) -> Result<f64> {
        self.reset().await?;
        let client = self.0.clone();
        let writers = repeat(WRITERS, time, move |id| {
            let client = client.clone();
            async move {
                let mut tx = client.connection.begin().await?;
                client.send_with_cxn(NAME, &payload(id), &mut *tx).await?;
                Ok(tx.commit().await?)
            }
        });
        self.measure(writers, Acknowledgment::Delete).await
    }

    /// Returns the nanoseconds to read and acknowledge a message of a backlog.
    pub async fn drain(&self, count: i64, acknowledgment: Acknowledgment) -> Result<f64> {
        self.reset().await?;
        sqlx::query(BACKLOG).bind(count).execute(&self.0.connection).await?;
        sqlx::raw_sql("analyze pgmq.q_orders").execute(&self.0.connection).await?;
        self.measure(async { Ok(count) }, acknowledgment).await
    }

    async fn reset(&self) -> Result<()> {
        sqlx::raw_sql("truncate pgmq.q_orders, pgmq.a_orders").execute(&self.0.connection).await?;
        Ok(())
    }

    /// `writers` returns the number of messages.
    async fn measure(
        &self,
        writers: impl Future<Output = Result<i64>>,
        acknowledgment: Acknowledgment,
    ) -> Result<f64> {
        let received = Received::default();
        let start = Instant::now();
        let round = async {
            let count = writers.await?;
            received.wait_for(count).await?;
            Result::Ok(nanoseconds_each(start, count))
        };
        let each = tokio::select! {
            each = round => each?,
            Err(error) = self.consume(&received, acknowledgment) => return Err(error),
        };
        assert_eq!(tables::count(&self.0.connection, "pgmq.q_orders").await?, 0);
        Ok(each)
    }

    /// Runs until an error occurs.
    async fn consume(&self, received: &Received, acknowledgment: Acknowledgment) -> Result<()> {
        loop {
            let messages: Vec<Message<String>> =
                self.0.read_batch(NAME, VISIBILITY_SECONDS, BATCH).await?;
            if !messages.is_empty() {
                let ids = Vec::from_iter(messages.iter().map(|it| it.msg_id));
                match acknowledgment {
                    Acknowledgment::Archive => self.0.archive_batch(NAME, &ids).await?,
                    Acknowledgment::Delete => self.0.delete_batch(NAME, &ids).await?,
                };
                // Counted last, so that the round includes the final acknowledgment.
                received.add(messages.iter().map(|it| it.message.as_bytes()));
            }
            if messages.len() < BATCH as usize {
                sleep(Duration::from_millis(PAUSE_MS)).await;
            }
        }
    }
}

const NAME: &str = "orders";
const VISIBILITY_SECONDS: i32 = 30;
const BATCH: i32 = 10_000;

/// A pause after a partial batch makes batches larger, and leaves more time to the writers.
const PAUSE_MS: u64 = 20;

const BACKLOG: &str = "
    select count(*) from pgmq.send_batch('orders', array(
        select to_jsonb(lpad(n::text, 128, '0')) from generate_series(1, $1) n))";
