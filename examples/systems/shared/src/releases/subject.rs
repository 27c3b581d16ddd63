//! The requests that the scenarios need of a system, and their repetition.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_harness::wait;
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::{Cluster, Failure};

/// A system, as its clients see it. Each request is repeated after an error.
#[expect(async_fn_in_trait, reason = "the futures stay on their thread")]
pub trait Subject {
    /// The path of today's program.
    const PROGRAM: &str;
    /// The directory of the package.
    const PACKAGE: &str;
    /// The first of ten ports for the stored clusters of three. The nodes store their addresses.
    const FIRST_PORT: u16 = 0;
    /// Further arguments of each node.
    const ARGUMENTS: &[&str] = &[];
    /// Whether the directory is that of a `Node`, and [`fill`](Self::fill) lengthens its log.
    const HAS_SNAPSHOTS: bool = false;
    /// Whether all versions return the lines of [`contents`](Self::contents) in the same order.
    const KEEPS_ORDER: bool = true;

    /// Creates the table or the topic of the items.
    async fn create(target: Target<'_>) -> Result<(), Failure>;

    /// Stores the [`value`](Self::value) of an item.
    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure>;

    /// Writes about half a MiB that compresses well, and removes it.
    async fn fill(_: Target<'_>) -> Result<(), Failure> {
        Err("this system has no snapshots".into())
    }

    /// Stores the other kinds of data that the system has, such as deletions. Keeps all items.
    async fn vary(target: Target<'_>) -> Result<(), Failure>;

    /// Describes everything that was stored, in lines that only a write changes.
    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure>;

    /// Returns the value of an item. No value is a part of another one.
    #[must_use]
    fn value(item: u32) -> String {
        format!("value-{item:05}")
    }
}

/// The node that a request is for.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// Its address for clients.
    pub address: SocketAddr,
    /// The addresses of all nodes, in the order of their ids, which begin at 1.
    pub all: &'a [SocketAddr],
}

/// The addresses of a cluster for clients. They stay the same while its nodes are restarted.
pub(crate) struct Nodes(Vec<SocketAddr>);

impl Nodes {
    pub(crate) fn of(cluster: &Cluster, count: u64) -> Self {
        Self((1..=count).map(|id| cluster.address(id)).collect())
    }

    /// Sends the requests for the node `from`, which is gone, to the node `to`.
    pub(crate) fn redirect(&mut self, from: u64, to: u64) {
        self.0[index_of(from)] = self.0[index_of(to)];
    }

    pub(crate) fn ids(&self) -> RangeInclusive<u64> {
        1..=self.0.len() as u64
    }

    pub(crate) fn target(&self, id: u64) -> Target<'_> {
        Target { address: self.0[index_of(id)], all: &self.0 }
    }

    /// Waits until a node returns all `items`, and returns its contents.
    pub(crate) fn expect_items<S: Subject>(
        &self,
        id: u64,
        items: &[u32],
    ) -> Result<String, String> {
        insist(async || {
            let contents = self.contents::<S>(id).await?;
            match items.iter().find(|item| !contents.contains(&S::value(**item))) {
                Some(item) => Err(format!("n{id} lacks the acknowledged item {item}").into()),
                None => Ok(contents),
            }
        })
    }

    /// Waits until each node returns exactly `expected`.
    pub(crate) fn expect_contents<S: Subject>(&self, expected: &str) -> Result<(), String> {
        for id in self.ids() {
            insist(async || match self.contents::<S>(id).await? {
                found if found == expected => Ok(()),
                found if !S::KEEPS_ORDER && sorted(&found) == sorted(expected) => Ok(()),
                found => Err(format!("n{id} has\n{found}and not\n{expected}").into()),
            })?;
        }
        Ok(())
    }

    async fn contents<S: Subject>(&self, id: u64) -> Result<String, Failure> {
        Ok(S::contents(self.target(id)).await?.join("\n") + "\n")
    }
}

fn index_of(id: u64) -> usize {
    usize::try_from(id - 1).expect("a cluster has few nodes")
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines = Vec::from_iter(text.lines());
    lines.sort_unstable();
    lines
}

/// Repeats a request until it succeeds, for a limited time.
pub(crate) fn insist<T>(request: impl AsyncFn() -> Result<T, Failure>) -> Result<T, String> {
    wait::until(TIMEOUT_SECONDS, || attempt(&request))
}

/// Sends a request once, and waits for its end.
pub(crate) fn attempt<T>(request: impl AsyncFn() -> Result<T, Failure>) -> Result<T, String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    match runtime.block_on(async { timeout(REQUEST_TIMEOUT, request()).await }) {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(_) => Err("the request has got no answer".to_owned()),
    }
}

/// The limit of each wait. It leaves room for a busy machine.
pub(crate) const TIMEOUT_SECONDS: u64 = 90;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
