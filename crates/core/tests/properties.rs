//! Properties of the output queue, for any sequence of calls.

use proptest::prelude::*;
use quorate_core::{NodeId, Output, Outputs, WriteId};

#[derive(Clone, Debug)]
enum Call {
    Persist,
    Send,
    SendWhenDurable,
    /// Reports all writes as durable, except this many of the last ones.
    PersistedBut(u64),
    DiscardHeld,
    Poll,
}

fn calls() -> impl Strategy<Value = Vec<Call>> {
    let call = prop_oneof![
        Just(Call::Persist),
        Just(Call::Send),
        Just(Call::SendWhenDurable),
        (0..4_u64).prop_map(Call::PersistedBut),
        Just(Call::DiscardHeld),
        Just(Call::Poll),
    ];
    prop::collection::vec(call, 0..200)
}

/// A message: the number of the last write that it depends on.
type LastWrite = u64;

proptest! {
    #[test]
    fn no_message_is_sent_before_the_writes_it_depends_on(calls in calls()) {
        let mut outputs: Outputs<Output<LastWrite, ()>> = Outputs::default();
        let mut written = 0;
        let mut durable = 0;
        for call in calls {
            match call {
                Call::Persist => written = outputs.persist(()).0,
                Call::Send => outputs.send(NodeId(1), 0),
                Call::SendWhenDurable => outputs.send_when_durable(NodeId(1), written),
                Call::PersistedBut(pending) => {
                    let write = written.saturating_sub(pending);
                    outputs.handle_persisted(WriteId(write));
                    durable = durable.max(write);
                }
                Call::DiscardHeld => outputs.discard_held(),
                Call::Poll => {
                    if let Some(Output::Send { message: last_write, .. }) = outputs.poll() {
                        prop_assert!(last_write <= durable);
                    }
                }
            }
        }
    }

    #[test]
    fn discarded_messages_are_never_sent_and_all_others_are(calls in calls()) {
        let mut outputs: Outputs<Output<u64, ()>> = Outputs::default();
        let mut written = 0;
        let mut durable = 0;
        let mut last = 0;
        // For each message that must be sent: the write that it waits for, and its own number.
        let mut expected: Vec<(u64, u64)> = Vec::new();
        let mut polled = Vec::new();
        for call in calls {
            last += 1;
            match call {
                Call::Persist => written = outputs.persist(()).0,
                Call::Send => {
                    outputs.send(NodeId(1), last);
                    expected.push((0, last));
                }
                Call::SendWhenDurable => {
                    outputs.send_when_durable(NodeId(1), last);
                    expected.push((written, last));
                }
                Call::PersistedBut(pending) => {
                    let write = written.saturating_sub(pending);
                    outputs.handle_persisted(WriteId(write));
                    durable = durable.max(write);
                }
                Call::DiscardHeld => {
                    outputs.discard_held();
                    expected.retain(|(write, _)| *write <= durable);
                }
                Call::Poll => polled.extend(outputs.poll()),
            }
        }
        outputs.handle_persisted(WriteId(written));
        polled.extend(std::iter::from_fn(|| outputs.poll()));
        let sent = |output| match output {
            Output::Send { message, .. } => Some(message),
            _ => None,
        };
        let mut sent: Vec<u64> = polled.into_iter().filter_map(sent).collect();
        sent.sort_unstable();
        let expected: Vec<u64> = expected.into_iter().map(|(_, number)| number).collect();
        prop_assert_eq!(sent, expected);
    }

    #[test]
    fn no_output_is_held_once_all_writes_are_durable(calls in calls()) {
        let mut outputs: Outputs<Output<LastWrite, ()>> = Outputs::default();
        let mut last = WriteId::default();
        for call in calls {
            match call {
                Call::Persist => last = outputs.persist(()),
                _ => outputs.send_when_durable(NodeId(1), last.0),
            }
        }
        outputs.handle_persisted(last);
        let pending = outputs.len();
        let polled = std::iter::from_fn(|| outputs.poll()).count();
        prop_assert_eq!(polled, pending);
        prop_assert!(outputs.is_empty());
    }
}
