//! Routing, failover and retries, one fault at a time.

use std::num::NonZeroUsize;
use std::time::Duration;

use futures::future::join;
use quorate_pool::quorate_membership::Change;
use quorate_pool::quorate_partitioning::{Node, Placement as _, Rendezvous, Xxh3};
use quorate_pool::quorate_resilience::balance::RoundRobin;
use quorate_pool::quorate_transport::TraceContext;
use quorate_pool::quorate_transport::rpc::Context;
use quorate_pool::{Call, CallError, Certainty as _, Config, NodeId};

use crate::site::{CALLER, SECOND, Site};

fn keyed() -> Call {
    Call::new("get").key("k")
}

fn without_budget() -> Config {
    let mut config = Config::default();
    config.budget.per_thousand = 0;
    config.budget.minimum_per_second = 0;
    config
}

#[test]
fn a_key_follows_its_preference_list_and_returns_to_a_restarted_owner_at_once() {
    let site = Site::calm(without_budget());
    let list = Rendezvous::new(Xxh3, (1..=3).map(Node::new)).unwrap().preference_list(b"k", 3);
    let list: Vec<u8> = list.iter().map(|node| node.0.try_into().unwrap()).collect();
    for node in &list {
        for _ in 0..10 {
            assert_eq!(site.call(keyed()).unwrap(), *node);
        }
        site.kill(*node);
        site.time.run(site.sleep(20 * SECOND));
    }
    let error = site.call(keyed()).unwrap_err();
    assert!(error.is_definite() && error.to_string().contains("cannot connect"), "{error}");
    assert_eq!(site.pool.stats().open_breakers, 3);
    site.restart(list[0]);
    assert_eq!(site.pool.stats().open_breakers, 2);
    assert_eq!(site.call(keyed()).unwrap(), list[0]);
}

#[test]
fn a_key_stays_with_an_owner_that_is_only_busy() {
    let mut config = Config::default();
    config.rpc.max_calls = 1;
    let site = Site::calm(config);
    let (first, second) = site.time.run(join(site.pool.call(keyed()), site.pool.call(keyed())));
    assert_eq!(first.unwrap().body, second.unwrap().body);
    assert_eq!(site.pool.stats().failed_requests, 0);
}

#[test]
fn with_one_candidate_a_key_moves_only_with_the_list() {
    let mut config = without_budget();
    config.max_candidates = NonZeroUsize::MIN;
    let site = Site::calm(config);
    let owner = site.call(keyed()).unwrap();
    site.kill(owner);
    site.time.run(site.sleep(20 * SECOND));
    assert!(site.call(keyed()).is_err());
    let evict = async {
        site.sleep(SECOND / 100).await;
        site.evict(owner);
    };
    assert!(site.time.run(join(site.pool.call(keyed()), evict)).0.is_ok());
}

#[test]
fn calls_without_a_key_are_balanced_among_the_running_members() {
    let site = Site::calm(Config::default().with_balancer(RoundRobin::default()));
    site.kill(2);
    let answers: Vec<_> = (0..20).map(|_| site.call(Call::new("any")).unwrap()).collect();
    assert_eq!(answers, [1, 3].repeat(10));
    assert_eq!(site.pool.stats().failed_requests, 5, "the breaker stops further ones");
}

#[test]
fn only_idempotent_calls_are_repeated_after_a_timeout_and_only_within_the_budget() {
    let hang = || Call::new("hang");
    for (config, call, runs) in [
        (Config::default(), hang(), 1..=1),
        (Config::default(), hang().idempotent(), 4..=6),
        (without_budget(), hang().idempotent(), 1..=1),
    ] {
        let site = Site::calm(config);
        assert!(!site.call(call).unwrap_err().is_definite());
        assert!(runs.contains(&site.runs_of("hang")), "{}", site.runs_of("hang"));
    }
}

#[test]
fn a_silent_owner_costs_one_attempt_and_blames_no_other_member() {
    let site = Site::calm(Config::default());
    let owner = Site::calm(Config::default()).call(keyed()).unwrap();
    site.network.clog(CALLER, NodeId(owner.into()), 100 * SECOND);
    assert_ne!(site.call(keyed().idempotent()).unwrap(), owner);
    assert_eq!(site.pool.stats().failed_requests, 1);
}

#[test]
fn an_unknown_outcome_outlasts_later_definite_errors() {
    let site = Site::calm(Config::default());
    let stop = async {
        site.sleep(SECOND).await;
        site.changes.close_channel();
    };
    let (outcome, ()) = site.time.run(join(site.pool.call(Call::new("hang").idempotent()), stop));
    assert!(!outcome.unwrap_err().is_definite());
    assert!(matches!(site.call(keyed()), Err(CallError::Stopped)));
}

#[test]
fn mistakes_of_the_caller_open_no_breaker() {
    let mut config = Config::default();
    config.rpc.max_body_bytes = 10;
    config.timeout = Duration::MAX;
    config.max_candidates = NonZeroUsize::MAX;
    let site = Site::calm(config);
    assert!(site.call(Call::new(vec![0; 11])).unwrap_err().is_permanent());
    let late = keyed().context(Some(site.time.now() + SECOND / 2000).into());
    assert!(matches!(site.call(late), Err(CallError::Deadline)));
    assert_eq!(site.pool.stats().failed_requests, 0);
    assert!(site.call(keyed().idempotent()).is_ok());
}

#[test]
fn members_without_a_valid_address_get_no_calls() {
    let site = Site::calm(Config::default());
    for (node, metadata) in [(1, ""), (2, "role=cache"), (3, "a:1,b:1")] {
        site.tell(Change::Updated(site.member(node, metadata)));
    }
    assert!(matches!(site.call(keyed()), Err(CallError::NoServer { members: 3 })));
    assert_eq!(site.pool.stats().invalid_addresses, 2);
    site.tell(Change::Updated(site.member(2, "10.0.0.2:7100\n")));
    assert_eq!(site.call(keyed()).unwrap(), 2);
}

#[test]
fn a_placement_of_the_user_may_name_absent_nodes_or_fail() {
    let placed = |ids: &'static [u64]| {
        let place = |_: &[_]| Rendezvous::new(Xxh3, ids.iter().copied().map(Node::new));
        Site::calm(Config::default().with_placement(place)).call(keyed())
    };
    assert_eq!(placed(&[2, 8, 9]).unwrap(), 2);
    assert!(matches!(placed(&[9]), Err(CallError::NoServer { .. })));
    assert!(matches!(placed(&[]), Err(CallError::Placement(_))));
}

#[test]
fn the_trace_and_a_deadline_reach_the_server() {
    let site = Site::calm(Config::default());
    let trace = TraceContext::begin();
    site.call(keyed().context(Context::from(trace.clone()))).unwrap();
    let context = site.runs.lock()[0].context.clone();
    assert_eq!(context.trace, Some(trace));
    assert!(context.until.is_some());
}
