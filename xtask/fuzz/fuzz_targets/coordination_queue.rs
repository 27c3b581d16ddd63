//! The state of the work queues gets any snapshot and any commands. It must not panic, and must
//! have the same answers after it was read from a snapshot. Workers get any bytes as a job.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use quorate::coordination::{JobId, QueueAction, QueueCommand, QueueLimits, QueueStore};
use quorate::internal::{decode_value, encode_value};
use quorate::{StateMachine as _, assert_deterministic};

fuzz_target!(|input: &[u8]| {
    _ = decode_value::<BTreeMap<String, Vec<Option<u64>>>>(input);
    let mut commands: Vec<QueueCommand> = input.chunks_exact(3).take(24).map(command).collect();
    commands.extend(decode_value::<QueueCommand>(input));
    assert_deterministic::<QueueStore>(commands.clone());

    // Random bytes are rarely a snapshot, so a real one is corrupted as well.
    let mut store = decode_value::<QueueStore>(input).unwrap_or_default();
    for command in commands.clone() {
        _ = store.apply(command);
    }
    let (Ok(snapshot), [.., high, low, byte]) = (encode_value(&store), input) else { return };
    let mut snapshot = snapshot.to_vec();
    let position = usize::from(u16::from_be_bytes([*high, *low])) % snapshot.len();
    snapshot[position] = *byte;
    if let Ok(mut store) = decode_value::<QueueStore>(&snapshot) {
        for command in commands {
            _ = store.apply(command);
        }
    }
});

fn command(bytes: &[u8]) -> QueueCommand {
    let small = bytes[1] % 16;
    let millis = [0, 1, 1000, 1001, 300_001, u64::MAX][usize::from(bytes[2] % 6)];
    let fields = [("job".to_owned(), small), ("number".to_owned(), bytes[1] / 16)];
    let receipt = decode_value(&encode_value(&BTreeMap::from(fields)).unwrap()).unwrap();
    let action = match bytes[0] % 12 {
        0 => {
            let key = (small < 3).then(|| "k".repeat(small.into()).into());
            let fingerprint = Some(millis % 2);
            let body = bytes.to_vec().into();
            QueueAction::Send { body, key, delay_millis: millis, fingerprint }
        }
        1 => QueueAction::Receive { timeout_millis: millis },
        2 => QueueAction::Ack { receipt },
        3 => QueueAction::Nack { receipt, delay_millis: millis },
        4 => QueueAction::Reject { receipt, reason: "\u{20ac}".repeat(bytes[2].into()) },
        5 => QueueAction::Extend { receipt, timeout_millis: millis },
        6 => QueueAction::RequeueDead { first: JobId(small.into()), end: JobId(millis) },
        7 => QueueAction::PurgeDead { first: JobId(small.into()), end: JobId(millis) },
        8 => QueueAction::Purge,
        9 => {
            let mut limits = QueueLimits::default();
            limits.max_attempts = small.into();
            limits.max_jobs = millis;
            QueueAction::SetLimits(limits)
        }
        _ => {
            let last_number = u64::from(bytes[1] / 4);
            return QueueCommand::Tick { ticks: u64::from(small % 4), millis, last_number };
        }
    };
    QueueCommand::Queue { name: ["a", "a", "b", ""][usize::from(bytes[0] / 64)].into(), action }
}
