//! Whole hosts with four families, under faults from a seed.
//!
//! ```text
//! faults during the bootstrap -> faults while two parts are added -> check
//!   -> faults, an unmounted part and a lost disk -> check -> restore and check each backup
//! ```

mod deployment;
mod faults;
mod ledger;
mod service;

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_harness::campaign;

use self::deployment::Deployment;
use self::ledger::Ledger;

#[test]
fn hosts_keep_all_acknowledged_writes() {
    let name = "hosts_keep_all_acknowledged_writes";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(32), |seed| {
        let mut deployment = Deployment::new(seed, Ledger::default());
        let outcome = run(&mut deployment);
        let trace = deployment.trace.join("\n");
        outcome.map_err(|why| format!("{why}\n{trace}")).map(|()| trace)
    });
}

fn run(deployment: &mut Deployment) -> Result<(), String> {
    // Two parts come first.
    let first = deployment.pick(&PARTS);
    let second = deployment.pick(&Vec::from_iter(PARTS.into_iter().filter(|it| *it != first)));
    deployment.roll_out(&[first, second]);
    deployment.roll_out(&PARTS);
    deployment.heal_and_check()?;

    deployment.inject_faults(4);
    deployment.unmount_part();
    deployment.inject_faults(2);
    deployment.lose_disk();
    deployment.inject_faults(4);
    deployment.heal_and_check()?;

    let backups = std::mem::take(&mut *deployment.backups.lock());
    for backup in backups {
        let name = format!("the backup of {}", backup.began_at);
        // With the same seed, nodes would draw the ids of their former sessions.
        let mut restored = Deployment::new(deployment.random.next_u64(), backup.ledger);
        restored.world.is_founded.store(true, Ordering::Relaxed);
        // A restore refuses a clock that is behind the backup.
        restored.world.time.advance(Duration::from_nanos(deployment.world.time.now().as_nanos()));
        restored.restore(&backup.file).map_err(|why| format!("{name} is refused: {why}"))?;
        restored.heal_and_check().map_err(|why| format!("after the restore of {name}: {why}"))?;
        deployment.note(format!("{name} is complete"));
    }
    Ok(())
}

const HOSTS: [u64; 3] = [1, 2, 3];
const PARTS: [&str; 4] = ["list", "set", "register", "bank"];
