//! The groups whose programs compare each answer with that of the control.

use std::env;
use std::hash::{BuildHasher as _, RandomState};

use super::ensemble::{Ensemble, Server, Setup};
use super::{driver, java};
use crate::report::Report;

pub(super) fn random(ensemble: &mut Ensemble<'_>, report: &mut Report) -> Result<(), String> {
    let control = start_control(ensemble)?;
    compare("handshakes.py", &[], ensemble, &control, report)?;
    let new_seed = RandomState::new().hash_one(()) % 1_000_000;
    let seed = env::var("SEED").unwrap_or_else(|_| new_seed.to_string());
    println!("clients: SEED={seed}");
    compare("random_requests.py", &[&seed, RANDOM_REQUESTS], ensemble, &control, report)
}

pub(super) fn zkcli(ensemble: &mut Ensemble<'_>, report: &mut Report) -> Result<(), String> {
    let control = start_control(ensemble)?;
    compare("with_zkcli.py", &[java::ZKCLI, &java::OPTIONS.join(" ")], ensemble, &control, report)
}

fn start_control<'a>(tested: &Ensemble<'a>) -> Result<Ensemble<'a>, String> {
    Ensemble::found(Setup { server: Server::ZooKeeper, ..tested.setup }, "control", tested.timing)
}

fn compare(
    script: &str,
    arguments: &[&str],
    tested: &mut Ensemble<'_>,
    control: &Ensemble<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut command = tested.setup.scripts.command(script, tested.setup.directory);
    command.args([tested.hosts(), control.hosts()]).args(arguments);
    driver::run(script, &mut command, tested, report)
}

const RANDOM_REQUESTS: &str = "10000";
