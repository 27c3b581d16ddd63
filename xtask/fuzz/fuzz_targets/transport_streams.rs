//! Sends any frames to `Streams` in virtual time. It must not panic.

#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use quorate_core::{NodeId, Runtime as _, Transport as _};
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::Streams;

fuzz_target!(|frames: Vec<Vec<u8>>| {
    let time = VirtualTime::new();
    let network = Network::new(&time, 2, 1, &Knobs::calm());
    let runtime = network.runtime(NodeId(1));
    let (streams, pump) = Streams::over(runtime.clone(), network.join(NodeId(1)), 1);
    runtime.spawn(pump);
    let _listener = streams.listen(([0; 4], 0).into());

    let peer = network.join(NodeId(2));
    for frame in frames {
        time.run(peer.send(NodeId(1), frame.into()));
        time.advance(Duration::from_millis(50));
    }
    runtime.crash();
});
