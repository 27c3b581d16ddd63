//! Runs a client and a server of `quorate-transport` in virtual time. The link breaks, and the
//! server crashes. The outcomes still tell which requests ran.
//!
//! `cargo example transport_simulated -- 7` repeats the run with the seed 7.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::{NodeId, SplitMix64, Timer as _};
use quorate_sim::{Knobs, Network, Ratio, VirtualTime};
use quorate_transport::rpc::{Client, Request, RequestError, Server};

fn main() -> Result<(), Box<dyn Error>> {
    let seed = std::env::args().nth(1).map_or(Ok(1), |seed| seed.parse())?;
    let mut random = SplitMix64::new(seed);
    let time = VirtualTime::new();
    let mut knobs = Knobs::calm();
    knobs.loss = Ratio::per_million(3000);
    let network = Network::new(&time, 2, seed, &knobs);
    let [here, there] = [1, 2].map(|node| network.runtime(NodeId(node)));

    // Only the runtime differs from the real program. The set outlives the crashes of the server.
    let ran = Arc::new(Mutex::new(BTreeSet::new()));
    let journal = Arc::clone(&ran);
    let service = move |request: Request| {
        assert!(journal.lock().insert(request.body.clone()), "a request ran twice");
        async move { request.body.len().to_string() }
    };
    let address = "10.0.0.2:7100".parse()?;
    let mut _server = Server::start(there.clone(), address, service.clone())?;
    let client = Client::new(here.clone(), address);

    let mut outcomes = Vec::new();
    for number in 0..1000 {
        if random.below(50) == 0 {
            there.crash();
            _server = Server::start(there.clone(), address, service.clone())?;
        }
        time.run(here.sleep_until(here.now() + Duration::from_millis(random.below(20))));
        let body = format!("call {number}");
        outcomes.push((body.clone(), time.run(client.call(body, Duration::from_secs(1)))));
    }

    let mut unknown_ran = 0;
    for (body, outcome) in outcomes {
        let has_run = ran.lock().contains(body.as_bytes());
        match outcome {
            Ok(response) => assert!(has_run && response.body == body.len().to_string()),
            Err(RequestError::Unknown(_)) => unknown_ran += u32::from(has_run),
            Err(error) => assert!(!has_run, "{body} ran, although {error}"),
        }
    }
    let stats = client.stats();
    println!("seed {seed}, {} of virtual time, {} connections", time.now(), stats.connections);
    println!("{} responses; {} not sent, and none of them ran", stats.responses, stats.not_sent);
    println!("{} unknown, and {unknown_ran} of them ran", stats.unknown);
    Ok(())
}
