//! Properties that hold for any input.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_consensus::raft::{
    Appended, Body, HardState, Message, ReadRequest, Record, SnapshotMeta, VoteKind,
};
use quorate_consensus::{
    Entry, Index, LogId, Majority, Membership, NodeId, Outcome, Payload, Proposals, Quorum as _,
    Rule, Tally, Term,
};
use quorate_core::{DecodeError, Wire};

mod hostile;
mod members;
mod reads;
mod stale;

proptest! {
    /// The model tries every index, and takes the highest one that a quorum has reached.
    #[test]
    fn the_committed_index_is_the_highest_that_a_quorum_reached(
        reached in prop::collection::btree_map((0..50_u64).prop_map(NodeId), 0..20_u64, 1..20),
    ) {
        let voters = Majority::new(reached.keys().copied())?;
        let supporters = |value| reached.values().filter(|&&it| value <= it).count();
        let expect = (0..20).filter(|&value| voters.quorum() <= supporters(value)).max();
        prop_assert_eq!(Some(voters.committed(&|node| Index(reached[&node])).0), expect);
    }

    /// The model counts missing votes as yes to find out whether the vote can be won, and as no to
    /// find out whether it can be lost.
    #[test]
    fn a_vote_is_pending_while_missing_votes_can_decide_it(
        votes in prop::collection::btree_map(
            (0..9_u64).prop_map(NodeId), any::<Option<bool>>(), 1..9,
        ),
    ) {
        let voters = Majority::new(votes.keys().copied())?;
        let wins = |silent| {
            let yes = votes.values().filter(|vote| vote.unwrap_or(silent)).count();
            voters.quorum() <= yes
        };
        let expect = match (wins(false), wins(true)) {
            (true, _) => Tally::Won,
            (false, true) => Tally::Pending,
            (false, false) => Tally::Lost,
        };
        prop_assert_eq!(voters.tally(&|node| votes[&node]), expect);
    }

    /// In the model, the entry that is delivered at the index of a proposal decides its outcome.
    #[test]
    fn each_proposal_has_exactly_one_outcome(
        terms in prop::collection::vec(1..5_u64, 1..30),
        proposed in prop::collection::btree_set((1..5_u64, 1..30_u64), 0..30),
    ) {
        let mut terms = terms;
        terms.sort_unstable();
        // The leader of a later term has all entries that were committed before, so terms do not
        // decrease.
        let is_possible = |&(term, index): &(u64, u64)| {
            let delivered = usize::try_from(index - 1).ok().and_then(|at| terms.get(at));
            delivered.is_none_or(|it| term <= *it)
        };
        let proposed: std::collections::BTreeSet<_> =
            proposed.into_iter().filter(is_possible).collect();
        let mut proposals = Proposals::new(100);
        for &(term, index) in &proposed {
            proposals.insert(id(index, term), (term, index))?;
        }
        let mut settled = Vec::new();
        for (index, &term) in (1..).zip(&terms) {
            let entry = Entry { index: Index(index), term: Term(term), payload: Payload::Blank };
            settled.extend(proposals.settle(&entry));
        }
        for &((term, index), outcome) in &settled {
            let delivered = usize::try_from(index - 1).ok().and_then(|at| terms.get(at));
            match outcome {
                Outcome::Committed => prop_assert_eq!(delivered, Some(&term)),
                Outcome::Superseded => prop_assert_ne!(delivered, Some(&term)),
                Outcome::Unknown => prop_assert!(false, "every entry was delivered"),
            }
        }
        let decided = |&&(term, index): &&(u64, u64)| {
            usize::try_from(index).expect("the number is small") <= terms.len()
                && terms.last().is_some_and(|last| term <= *last)
        };
        let must: Vec<_> = proposed.iter().filter(decided).copied().collect();
        let settled: std::collections::BTreeSet<_> = settled.into_iter().map(|it| it.0).collect();
        prop_assert!(must.iter().all(|it| settled.contains(it)), "{must:?} in {settled:?}");
        prop_assert_eq!(settled.len() + proposals.len(), proposed.len());
    }

    #[test]
    fn decoding_restores_the_encoded_value(
        message in message(),
        record in record(),
        rest: [u8; 3],
    ) {
        prop_assert_eq!(round_trip(&message, &rest), Ok(message));
        prop_assert_eq!(round_trip(&record, &rest), Ok(record));
    }

    #[test]
    fn truncated_messages_are_an_error(message in message(), record in record()) {
        prop_assert_eq!(first_good_cut(&message), None);
        prop_assert_eq!(first_good_cut(&record), None);
    }

    #[test]
    fn no_bytes_make_decode_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
        _ = Message::decode(&mut Bytes::from(bytes.clone()));
        _ = Record::decode(&mut Bytes::from(bytes));
    }
}

#[test]
fn no_messages_make_a_node_panic() {
    (0..HOSTILE_SEEDS).for_each(hostile::run);
}

#[test]
fn no_messages_make_a_node_with_paxos_elections_panic() {
    let pulls: u32 = (0..HOSTILE_SEEDS).map(hostile::run_paxos_elections).sum();
    assert!(300 <= pulls, "only {pulls} requests for entries were sent");
}

const HOSTILE_SEEDS: u64 = 1500;

fn round_trip<W: Wire>(value: &W, rest: &[u8]) -> Result<W, DecodeError> {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.extend_from_slice(rest);
    let mut input = out.freeze();
    let decoded = W::decode(&mut input)?;
    assert_eq!(&input[..], rest, "no byte after the value is consumed");
    Ok(decoded)
}

/// Returns the first length to which the encoded value can be truncated so that it still decodes.
fn first_good_cut<W: Wire>(value: &W) -> Option<usize> {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    let whole = out.freeze();
    (0..whole.len()).find(|&end| W::decode(&mut whole.slice(..end)).is_ok())
}

fn id(index: u64, term: u64) -> LogId {
    LogId { term: Term(term), index: Index(index) }
}

fn log_id() -> impl Strategy<Value = LogId> {
    (number(), 0..6_u64).prop_map(|(index, term)| id(index, term))
}

/// Returns mostly small numbers, and sometimes one near the maximum.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0..8_u64, 1 => u64::MAX - 4..=u64::MAX]
}

fn entries(first: u64) -> impl Strategy<Value = Vec<Entry>> {
    let payload = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..20).prop_map(|it| Payload::Data(it.into())),
        Just(Payload::Blank),
        membership().prop_map(|it| Payload::Membership(it.into())),
    ];
    let count = usize::try_from(u64::MAX - first).unwrap_or(usize::MAX).min(4);
    prop::collection::vec((0..6_u64, payload), 0..=count).prop_map(move |entries| {
        let indexes = (first..).map(Index);
        let entry = |(index, (term, payload))| Entry { index, term: Term(term), payload };
        indexes.zip(entries).map(entry).collect()
    })
}

fn message() -> impl Strategy<Value = Message> {
    let append = (log_id(), number(), number())
        .prop_filter("there is an index after `previous`", |(id, ..)| id.index.0 < u64::MAX)
        .prop_flat_map(|(previous, round, commit)| {
            entries(previous.index.0 + 1).prop_map(move |entries| Body::Append {
                round,
                previous,
                commit_index: Index(commit),
                entries,
            })
        });
    let pulled = log_id()
        .prop_filter("there is an index after `previous`", |id| id.index.0 < u64::MAX)
        .prop_flat_map(|previous| {
            entries(previous.index.0 + 1)
                .prop_map(move |entries| Body::Pulled { previous, entries })
        });
    let kind = prop_oneof![Just(VoteKind::PreVote), Just(VoteKind::Vote), Just(VoteKind::Forced),];
    let request = || {
        let numbers = (number(), number());
        numbers.prop_map(|(generation, counter)| ReadRequest { generation, counter })
    };
    let index = || number().prop_map(Index);
    let beat = (number(), index(), log_id(), number(), number());
    let install = (meta(), number(), bytes(), any::<bool>());
    let body = prop_oneof![
        (log_id(), kind).prop_map(|(last, kind)| Body::VoteRequest { last, kind }),
        any::<[bool; 2]>().prop_map(|[is_pre_vote, granted]| Body::Vote { is_pre_vote, granted }),
        beat.prop_map(|(round, commit_index, matched, echo, confirmed)| {
            Body::Heartbeat { round, commit_index, matched, echo, confirmed }
        }),
        (number(), index()).prop_map(|(round, received)| Body::HeartbeatReply { round, received }),
        append,
        (number(), index()).prop_map(|(round, index)| Body::AppendReply {
            round,
            result: Appended::Matched(index)
        }),
        (number(), index(), log_id()).prop_map(|(round, previous, hint)| Body::AppendReply {
            round,
            result: Appended::Rejected { previous, hint }
        }),
        install.prop_map(|(meta, offset, data, is_last)| {
            Body::Install { meta, offset, data, is_last }
        }),
        (log_id(), number())
            .prop_map(|(last, next_offset)| Body::InstallReply { last, next_offset }),
        request().prop_map(Body::ReadRequest),
        (request(), prop::option::of(index()))
            .prop_map(|(request, index)| Body::ReadReply { request, index }),
        Just(Body::TimeoutNow),
        index().prop_map(|from| Body::LogLost { from }),
        index().prop_map(|to| Body::Refill { to }),
        Just(Body::Prepare),
        log_id().prop_map(|last| Body::Promise { last }),
        log_id().prop_map(|after| Body::Pull { after }),
        pulled,
    ];
    let term = prop_oneof![9 => 0..6_u64, 1 => Just(u64::MAX)];
    (term, body).prop_map(|(term, body)| Message { term: Term(term), body })
}

fn record() -> impl Strategy<Value = Record> {
    let state = (any::<u64>(), any::<Option<u64>>(), any::<u64>(), any::<bool>());
    let piece = (meta(), number(), bytes(), any::<bool>());
    prop_oneof![
        state.prop_map(|(term, vote, generation, is_log_lost)| {
            let vote = vote.map(NodeId);
            Record::HardState(HardState { term: Term(term), vote, generation, is_log_lost })
        }),
        entries(7)
            .prop_filter("a record is never empty", |entries| !entries.is_empty())
            .prop_map(Record::Entries),
        (1..9_u64).prop_map(|first| Record::Compact { first_index: Index(first) }),
        piece.prop_map(|(meta, offset, data, last)| {
            Record::SnapshotChunk { meta, offset, data, last }
        }),
    ]
}

fn meta() -> impl Strategy<Value = SnapshotMeta> {
    (log_id(), number(), membership()).prop_map(|(last, writer, membership)| SnapshotMeta {
        last,
        membership: membership.into(),
        writer: NodeId(writer),
    })
}

fn membership() -> impl Strategy<Value = Membership> {
    let nodes = || prop::collection::btree_set(number().prop_map(NodeId), 0..4);
    let lists = (nodes(), nodes(), nodes(), nodes(), nodes(), nodes());
    let rule = prop_oneof![
        Just(Rule::Majority),
        any::<(u16, u16)>().prop_map(|(read, write)| Rule::Flexible { read, write }),
    ];
    (lists, rule, any::<bool>()).prop_map(|(lists, rule, is_explicit)| {
        let mut it = Membership::of(lists.0).with_rule(rule);
        (it.outgoing, it.learners, it.learners_next) = (lists.1, lists.2, lists.3);
        (it.witnesses, it.promote, it.is_explicit) = (lists.4, lists.5, is_explicit);
        it
    })
}

fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}
