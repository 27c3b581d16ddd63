//! Cores of atomic commit start from any records, and get any messages and commands.
//!
//! They must not panic or produce outputs without end, and must accept the records that they add.

#![no_main]

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, NodeId, Output, Protocol, Wire};
use quorate_transactions::two_phase::{Config, Record};
use quorate_transactions::{Decision, ThreePhaseCommit, TransactionId, TwoPhaseCommit, Vote};

fuzz_target!(|input: &[u8]| {
    let mut input = Bytes::copy_from_slice(input);
    let Ok(count) = input.try_get_u8() else { return };
    let mut config = Config::new(NodeId(0));
    (config.checkpoint_after, config.max_transactions, config.max_bytes) = (3, 4, 40);
    let mut now = Instant::default();
    let mut log: Vec<Record> =
        (0..count % 16).map_while(|_| Wire::decode(&mut input).ok()).collect();
    let is_own_log = log.is_empty();
    let Ok(mut two) = TwoPhaseCommit::new(config, log.clone(), now) else { return };
    let mut three = ThreePhaseCommit::new(config);

    while let Ok([step, detail]) = input.try_get_u16().map(u16::to_be_bytes) {
        let node = NodeId(u64::from(detail & 1));
        let (generation, number) = (u64::from(detail >> 1 & 1) + 1, u64::from(detail >> 2 & 3));
        let id = TransactionId { coordinator: node, generation, number };
        let decision = if detail < 128 { Decision::Commit } else { Decision::Abort };
        let vote =
            [Vote::Yes("redo".into()), Vote::No, Vote::ReadOnly][usize::from(detail) % 3].clone();
        let work = || (0..=node.0).map(|node| (NodeId(node), "work".into()));
        match step & 15 {
            0 => drop((two.commit(now, work()), three.commit(now, work()))),
            1 | 2 => drop((two.vote(now, id, vote.clone()), three.vote(now, id, vote))),
            3 => drop(two.abort(now, id)),
            4 => drop(two.resolve(now, id, decision)),
            5 => drop(two.forget(now, id)),
            6 => drop(two.checkpoint(id)),
            7 => now = now + Duration::from_millis(100) * detail.into(),
            8 => match TwoPhaseCommit::new(config, log.clone(), now) {
                Ok(restarted) => two = restarted,
                Err(error) => assert!(!is_own_log, "{error}"),
            },
            9..13 => Wire::decode(&mut input)
                .into_iter()
                .for_each(|it| two.handle_message(now, node, it)),
            _ => Wire::decode(&mut input)
                .into_iter()
                .for_each(|it| three.handle_message(now, node, it)),
        }
        two.handle_timeout(now);
        three.handle_timeout(now);
        // Some steps leave their outputs and writes to a later one.
        if step < 192 {
            drain(&mut two, now, &mut log);
            drain(&mut three, now, &mut Vec::new());
        }
    }
});

/// Handles all outputs of a core. Its writes are durable at once.
fn drain<P: Protocol>(core: &mut P, now: Instant, log: &mut Vec<P::Record>) {
    let mut outputs = 0..100_000;
    while let Some(output) = core.poll_output() {
        outputs.next().expect("the core stops producing outputs");
        if let Output::Persist { write, record } = output {
            log.push(record);
            core.handle_persisted(now, write);
        }
    }
}
