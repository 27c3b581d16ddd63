//! The functions that `check.cjs` calls under Node.js.

#[expect(dead_code, reason = "only the tests use all of it")]
#[path = "../../../consensus/tests/simulation/raft.rs"]
mod raft;

use std::time::Duration;

use quorate_clocks::{HybridClock, Timestamp};
use quorate_consensus::raft::Raft;
use quorate_crdt::{GCounter, LwwRegister, Merge as _, OrSet, merge_fields};
use quorate_membership::PhiDetector;
use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::{HashRing, NodeId, Xxh3};
use quorate_resilience::{Backoff, Breaker, KeyedRateLimiter, RateLimiter};
use quorate_sim::Records;
use serde::{Deserialize, Serialize};
use wasm_bindgen::prelude::*;

/// Returns results that must be the same on every platform, one in a line.
#[wasm_bindgen]
pub fn digests() -> String {
    let mut lines = Vec::new();

    // The digest of a trace covers the order and the times of events, and its text their content.
    for suite in [raft::suite::<Records<Raft>>("faults"), raft::churn("changes of members")] {
        for seed in 0..SEEDS {
            let world = suite.play(suite.plan(seed)).expect("Raft keeps its laws");
            let digest = world.trace().digest();
            let text = Xxh3.hash(world.trace().to_string().as_bytes());
            lines.push(format!("Raft, seed {seed}: digest {digest:016x}, text {text:016x}"));
        }
    }

    let ring = HashRing::from_iter('a'..='j');
    let owners: String = (0..10_000_usize).filter_map(|key| ring.get(key)).collect();
    lines.push(format!("ring: {:016x}", Xxh3.hash(owners.as_bytes())));
    lines.push(format!("name: {}", NodeId::from_name("cache-a:6379")));
    lines.join("\n")
}

/// Returns the JSON of 100 consecutive stamps of a hybrid clock.
#[wasm_bindgen]
pub fn stamps() -> Result<String, JsError> {
    #[derive(Serialize)]
    struct Stamps(#[serde(with = "quorate_clocks::as_text")] Vec<Timestamp>);

    let clock = HybridClock::default();
    let stamps = (0..100).map(|_| clock.now()).collect::<Result<_, _>>()?;
    Ok(serde_json::to_string(&Stamps(stamps))?)
}

#[derive(Default, Deserialize, Serialize)]
struct Post {
    likes: GCounter,
    readers: OrSet<String>,
    last_reader: LwwRegister<String>,
}
merge_fields!(Post { likes, readers, last_reader });

/// Returns the JSON of a new post that `reader` has liked.
#[wasm_bindgen]
pub fn like(reader: String) -> Result<String, JsError> {
    let mut post = Post::default();
    post.likes.add(1);
    post.readers.add(reader.clone());
    post.last_reader.set_now(reader);
    Ok(serde_json::to_string(&post)?)
}

/// Merges posts, and describes the result.
#[wasm_bindgen]
pub fn merge(posts: Vec<String>) -> Result<String, JsError> {
    let mut merged = Post::default();
    for json in posts {
        merged.merge(&serde_json::from_str(&json)?);
    }

    let Post { likes, readers, last_reader } = merged;
    let last = last_reader.value().map_or("nobody", String::as_str);
    Ok(format!("{} likes, {} readers, last {last}", likes.value(), readers.len()))
}

/// Retries a call that fails twice, through a breaker that opens. Returns the number of calls.
#[wasm_bindgen]
pub async fn retry_through_breaker(open_millis: u32) -> Result<u32, JsError> {
    let breaker = Breaker::new(2, Duration::from_millis(open_millis.into()));
    let calls = std::cell::Cell::new(0);
    let flaky = || async {
        calls.set(calls.get() + 1);
        if calls.get() <= 2 { Err(std::io::Error::other("busy")) } else { Ok(calls.get()) }
    };

    let backoff = Backoff::exponential(Duration::from_millis(5), Duration::from_millis(20));
    Ok(backoff.max_attempts(1_000).retry(|| breaker.call(flaky())).await?)
}

/// Waits until a limiter has admitted `calls`.
#[wasm_bindgen]
pub async fn pace(per_second: u32, calls: u32) {
    let limiter = RateLimiter::per_second(per_second);
    for _ in 0..calls {
        limiter.until_ready().await;
    }
}

/// Returns those of `users` that a limit of one call for each user admits.
#[wasm_bindgen]
pub fn admit(mut users: Vec<String>) -> Vec<String> {
    let limiter = KeyedRateLimiter::per_minute(1);
    users.retain(|user| limiter.check(user.as_str()).is_ok());
    users
}

/// Returns the suspicion of a peer after its first heartbeat.
#[wasm_bindgen]
pub fn phi() -> f64 {
    let mut detector = PhiDetector::default();
    detector.heartbeat();
    detector.phi()
}

/// The number of runs of each simulation.
const SEEDS: u64 = 4;
