//! Starts the core of a hosted participant from any records. It starts or refuses, without a panic.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, NodeId, Output, Protocol as _, Wire as _};
use quorate_fuzz::check_decoder;
use quorate_transactions::ledger::{Ledger, Record, Resource};
use quorate_transactions::two_phase::Config;
use serde::{Deserialize, Serialize};

#[derive(Default, Deserialize, Serialize)]
struct Last(u8);

impl Resource for Last {
    type Work = u8;

    fn prepare(&self, _: &u8, promised: &[u8]) -> bool {
        promised.is_empty()
    }

    fn commit(&mut self, work: u8) {
        self.0 = work;
    }
}

fuzz_target!(|input: &[u8]| {
    check_decoder::<Record>(input, 64);
    let mut rest = Bytes::copy_from_slice(input);
    let log = std::iter::from_fn(|| Record::decode(&mut rest).ok()).collect();
    let now = Instant::default();
    let mut config = Config::new(NodeId(1));
    config.checkpoint_after = 2;
    let Ok(mut ledger) = Ledger::<Last>::new(config, log, now) else { return };
    _ = ledger.begin(now, vec![(NodeId(1), Bytes::from_static(&[7]))]);
    while let Some(output) = ledger.poll_output() {
        if let Output::Persist { write, .. } = output {
            ledger.handle_persisted(now, write);
            assert!(ledger.first_needed() <= write);
        }
    }
});
