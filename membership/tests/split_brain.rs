//! Split brains: scripts of a `Resolver`, and laws for any partition.
//!
//! ```text
//! resolver majority    a new resolver that waits for 10 s; strategies as in the vectors
//! up 1 2 3             members are up; the first one is local, and lower ids are older
//! fail 3               also `leave`, `restart`, and `renew` for a new local generation
//! wait 10              seconds pass; prints the decision
//! ```

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};
use quorate_membership::split_brain::{Decision, Observed, Resolver, Standing, Strategy, decide};
use quorate_membership::{Cause, Change, Config, Instant, Member, NodeId, Swim};

use crate::conformance::{Outcome, parse_strategy};
use crate::story::check_folder;

#[test]
fn scripts_have_the_expected_output() {
    check_folder("split_brain", Script::step);
}

#[derive(Default)]
struct Script {
    resolver: Option<Resolver>,
    now: Instant,
}

impl Script {
    fn step(&mut self, verb: &str, words: &[&str]) -> Outcome<String> {
        if let ("resolver", [strategy]) = (verb, words) {
            self.resolver = Some(Resolver::new(parse_strategy(strategy)?, Duration::from_secs(10)));
            self.now = Instant::default();
            return Ok(String::new());
        }
        let resolver = self.resolver.as_mut().ok_or("there is no resolver")?;
        if let ("wait", [seconds]) = (verb, words) {
            self.now = self.now + Duration::from_secs(seconds.parse()?);
            return Ok(format!("{}: {}", self.now, describe_decision(resolver, self.now)));
        }
        for id in words {
            for change in changes(verb, id.parse()?)? {
                resolver.observe(self.now, &change);
            }
        }
        Ok(String::new())
    }
}

fn describe_decision(resolver: &mut Resolver, now: Instant) -> String {
    match (resolver.decide(now), resolver.poll_timeout()) {
        (Some(decision), _) => {
            let nodes = decision.nodes_to_down(resolver.cluster());
            let names: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
            format!("{decision:?} {}", names.join(" "))
        }
        (None, Some(at)) => format!("waits until {at}"),
        (None, None) => "nothing to decide".to_owned(),
    }
}

fn changes(verb: &str, id: u64) -> Outcome<Vec<Change>> {
    let renewed = member(id, 100 + id)?;
    let member = member(id, id)?;
    Ok(match verb {
        "up" => vec![Change::Up(member)],
        "renew" => vec![Change::Updated(renewed)],
        "fail" => vec![Change::Down { member, cause: Cause::Failed }],
        "leave" => vec![Change::Down { member, cause: Cause::Left }],
        "restart" => vec![Change::Down { member, cause: Cause::Restarted }, Change::Up(renewed)],
        _ => return Err("unknown command".into()),
    })
}

fn member(id: u64, generation: u64) -> Outcome<Member> {
    let mut config = Config::new(NodeId(id), "127.0.0.1:7000".parse()?);
    config.generation = generation;
    let swim = Swim::new(config, 0, Instant::default())?;
    Ok(swim.members().next().ok_or("the list is empty")?.clone())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn at_most_one_side_continues(
        members in vec((0..3_u8, 0..4_u64, 0..STANDINGS.len(), 0..5_u8), 2..9),
    ) {
        let view = |side: u8| -> Vec<Observed> {
            let members = (0..).zip(&members);
            let observe = |(id, &(own_side, joined, standing, role))| Observed {
                standing: STANDINGS[standing],
                is_counted: role != 0,
                ..observed(id, joined, own_side == side)
            };
            members.map(observe).collect()
        };
        for strategy in strategies() {
            let winners = (0..3).filter(|side| wins(strategy, &view(*side)));
            prop_assert!(winners.count() <= 1, "{strategy:?}");
        }
    }

    #[test]
    fn two_sides_down_the_same_members(members in vec((any::<bool>(), 0..4_u64), 0..7)) {
        let members = [&members[..], &[(false, 2), (true, 2)]].concat();
        for strategy in strategies().take(3) {
            let [left, right] = [false, true].map(|side| {
                let observe = |(id, &(own_side, joined))| observed(id, joined, own_side == side);
                let view: Vec<_> = (0..).zip(&members).map(observe).collect();
                decide(strategy, &view).nodes_to_down(&view)
            });
            prop_assert!(left.len() < members.len());
            prop_assert_eq!(left, right);
        }
    }
}

fn observed(id: u64, joined: u64, is_reachable: bool) -> Observed {
    let standing = Standing::Up;
    Observed {
        node: NodeId(id),
        joined,
        standing,
        is_reachable,
        is_indirect: false,
        is_counted: true,
    }
}

/// Returns all strategies. With the first three, one of two sides always continues.
fn strategies() -> impl Iterator<Item = Strategy> {
    let names = "majority oldest oldest:keep lease all quorum:0 quorum:1 quorum:2 quorum:3";
    names.split(' ').map(|name| parse_strategy(name).expect("the name is valid"))
}

fn wins(strategy: Strategy, view: &[Observed]) -> bool {
    matches!(decide(strategy, view), Decision::DownUnreachable | Decision::AcquireNow)
}

const STANDINGS: [Standing; 6] = [
    Standing::Up,
    Standing::Up,
    Standing::Joining,
    Standing::Leaving,
    Standing::Exiting,
    Standing::Down,
];
