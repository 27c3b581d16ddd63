//! Starts the coordinator of `xa` from any records, and lets it recover. It starts or refuses,
//! without a panic, and prepares nothing.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, Output, Protocol as _, Wire as _};
use quorate_fuzz::check_decoder;
use quorate_transactions::xa::BranchState::{Aborted, Committed, Pending, Unknown};
use quorate_transactions::xa::Xid;
use quorate_transactions::xa::protocol::{Config, Core, Delivery, Record, Verb};

fuzz_target!(|input: &[u8]| {
    check_decoder::<Record>(input, 128);
    if let Some(xid) = Xid::parse(&String::from_utf8_lossy(input)) {
        assert_eq!(xid.to_string().as_bytes(), input);
    }

    let mut rest = Bytes::copy_from_slice(input);
    let log = std::iter::from_fn(|| Record::decode(&mut rest).ok());
    let now = Instant::default();
    let mut config = Config::new(["", "a", "b"], 1);
    config.rewrite_after = 0;
    config.accept_lost_records = input.len() % 2 == 1;
    let Ok(mut core) = Core::new(config, log, now) else { return };

    let mut choices = input.iter().rev().map(|byte| usize::from(byte % 4));
    core.handle_timeout(now);
    while let Some(output) = core.poll_output() {
        match output {
            Output::Persist { write, record } => {
                record.encode(&mut bytes::BytesMut::new());
                core.handle_persisted(now, write);
                assert!(core.first_needed() <= write);
            }
            Output::Deliver(Delivery::Scan { resource }) => {
                core.handle_scan(now, &resource, Ok(Vec::new()));
            }
            Output::Deliver(Delivery::Call(call)) => {
                assert_ne!(call.verb, Verb::Prepare);
                let state = choices.next().map(|it| [Aborted, Committed, Pending, Unknown][it]);
                core.handle_answer(now, &call, state.ok_or_else(String::new));
            }
            Output::Deliver(other) => panic!("{other} has no caller"),
        }
    }
});
