//! Old copies of the directory of `Sagas`, which no peer replicates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quorate::internal::{Kind, Members};
use quorate::{Bytes, Certainty as _, Host, NodeId};
use quorate_transactions::saga::{SagaId, Sagas, StepError};

use super::{assert_has, files_of, trips};
use crate::server::world::{World, config};

/// Host 1 with its sagas, whose steps end at once or never.
struct Machine {
    host: Host,
    sagas: Sagas,
    attempts: Arc<AtomicU32>,
}

#[derive(Clone, Copy, PartialEq)]
enum Steps {
    End,
    Hang,
}

impl Machine {
    fn start(world: &World, steps: Steps) -> Self {
        let attempts = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&attempts);
        let act = move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
            async move {
                if steps == Steps::Hang {
                    std::future::pending::<()>().await;
                }
                Ok::<_, StepError>(Bytes::new())
            }
        };

        let host = world.start(config(1));
        let sagas = world.time.run(Sagas::on(&host, "sagas", trips(), act)).unwrap();
        world.pass(12);
        Self { host, sagas, attempts }
    }

    fn attempts(&self) -> u32 {
        self.attempts.load(Ordering::Relaxed)
    }

    #[track_caller]
    fn assert_refused(&self, world: &World) {
        assert_has(world.part(&self.host, "sagas").reason.unwrap(), "old copy");
        let error = world.time.run(self.sagas.start(SagaId(9), "trip", "")).unwrap_err();
        assert!(error.is_definite());
        assert_has(error, "quorate recover --part");
        assert!(world.time.run(self.sagas.cancel(SagaId(1))).unwrap_err().is_definite());
    }
}

/// Copies these `directories` of host 1 while a saga is open, and lets that saga end. Returns the
/// other hosts, and a function that stops host 1 and puts the copies back.
fn copy_and_continue(world: &World, directories: &[&str]) -> ([Host; 2], impl Fn()) {
    let peers = [2, 3].map(|id| world.start(config(id)));
    let first = Machine::start(world, Steps::Hang);
    world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();
    world.crash(1);
    let copies: Vec<_> = directories.iter().map(|name| files_of(&world.disk(1, name))).collect();

    assert_eq!(Machine::start(world, Steps::End).attempts(), 1);
    let go_back = move || {
        world.lose(1, directories);
        for (directory, files) in directories.iter().zip(&copies) {
            for (name, bytes) in files {
                world.disk(1, directory).install(name, bytes);
            }
        }
    };
    (peers, go_back)
}

#[test]
fn an_old_copy_runs_no_step_until_an_operator_accepts_it() {
    let world = World::new(1);
    let (_peers, go_back) = copy_and_continue(&world, &["sagas", "_host"]);
    for _ in 0..2 {
        go_back();
        let copy = Machine::start(&world, Steps::End);
        copy.assert_refused(&world);
        assert_eq!(copy.attempts(), 0);
        world.crash(1);
    }

    // The consent lasts beyond the next start.
    world.builder(config(1)).recover(None, &["sagas"]).unwrap();
    for id in [2, 3] {
        let accepted = Machine::start(&world, Steps::End);
        world.time.run(accepted.sagas.start(SagaId(id), "trip", "")).unwrap();
        assert_eq!(world.time.run(accepted.sagas.parked()).unwrap(), [SagaId(1)]);
        world.crash(1);
    }
}

#[test]
fn the_own_host_notices_an_old_copy_without_its_peers() {
    let world = World::new(2);
    let (_peers, go_back) = copy_and_continue(&world, &["sagas"]);
    world.crash(2);
    world.crash(3);
    go_back();

    let copy = Machine::start(&world, Steps::End);
    copy.assert_refused(&world);
    assert_eq!(copy.attempts(), 0);
}

#[test]
fn no_step_runs_after_a_start_until_another_host_has_checked_the_directory() {
    let world = World::new(12);
    let _peers = [2, 3].map(|id| world.start(config(id)));
    let first = Machine::start(&world, Steps::Hang);
    world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();
    for id in [1, 2, 3] {
        world.crash(id);
    }

    let first = Machine::start(&world, Steps::End);
    assert_eq!(first.attempts(), 0);
    assert_has(world.part(&first.host, "sagas").warnings.concat(), "no step runs");

    let _witness = world.start(config(2));
    world.pass(12);
    assert_eq!(first.attempts(), 1);
    assert!(!world.part(&first.host, "sagas").warnings.concat().contains("no step runs"));
}

#[test]
fn a_witness_that_returns_stops_a_running_copy() {
    let world = World::new(3);
    let (_peers, go_back) = copy_and_continue(&world, &["sagas", "_host"]);
    let newest = world.disk(1, "sagas");
    world.crash(2);
    world.crash(3);
    go_back();
    let copy = Machine::start(&world, Steps::Hang);

    let waiting = copy.sagas.start(SagaId(2), "trip", "");
    let witness = world.builder(config(2)).start();
    let (outcome, _witness) = world.time.run(futures::future::join(waiting, witness));
    assert!(!outcome.unwrap_err().is_definite());
    copy.assert_refused(&world);

    let attempts = copy.attempts();
    world.pass(120);
    assert_eq!(copy.attempts(), attempts);

    // The own host had stored claims of the copy.
    world.crash(1);
    world.mount(1, "sagas", newest);
    let first = Machine::start(&world, Steps::End);
    world.time.run(first.sagas.start(SagaId(3), "trip", "")).unwrap();
}

#[test]
fn a_copy_stops_although_its_witness_cannot_call_it() {
    let world = World::new(6);
    let (_peers, go_back) = copy_and_continue(&world, &["sagas", "_host"]);
    world.crash(2);
    world.crash(3);
    go_back();
    let copy = Machine::start(&world, Steps::Hang);

    let mut settings = config(2);
    settings.peers.insert(NodeId(1), "10.0.0.1:7999".into());
    let _witness = world.start(settings);
    world.pass(12);
    copy.assert_refused(&world);
}

#[test]
fn the_newest_directory_still_works_after_an_old_copy_was_refused() {
    let world = World::new(4);
    let (_peers, go_back) = copy_and_continue(&world, &["sagas"]);
    let newest = world.disk(1, "sagas");
    go_back();
    Machine::start(&world, Steps::End).assert_refused(&world);

    world.crash(1);
    world.mount(1, "sagas", newest);
    let first = Machine::start(&world, Steps::End);
    world.time.run(first.sagas.start(SagaId(2), "trip", "")).unwrap();
}

#[test]
fn a_restore_parks_the_open_sagas_although_its_first_start_is_interrupted() {
    let world = World::new(5);
    let _former = [2, 3].map(|id| world.start(config(id)));
    let first = Machine::start(&world, Steps::Hang);
    world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();
    let mut file = Vec::new();
    world.time.run(first.host.backup(&mut file)).unwrap();
    world.crash(1);
    assert_eq!(Machine::start(&world, Steps::End).attempts(), 1);

    for id in [1, 2, 3] {
        world.lose(id, &["sagas"]);
        world.builder(config(id)).restore(std::io::Cursor::new(&file), &["sagas"]).unwrap();
    }
    let _peers = [2, 3].map(|id| world.start(config(id)));

    // The backup is imported, but no executor has seen it.
    let host = world.start(config(1));
    let kind = Kind::new("sagas", Members::Local);
    drop(world.time.run(host.open_part("sagas", kind)).unwrap());
    assert_eq!(world.disk(1, "sagas").content("RECOVERING").unwrap(), b"");
    world.crash(1);

    let restored = Machine::start(&world, Steps::Hang);
    assert_eq!(restored.attempts(), 0);
    world.time.run(restored.sagas.submit(SagaId(2), "trip", "")).unwrap();
    world.crash(1);

    // Later starts park no further saga.
    let later = Machine::start(&world, Steps::End);
    assert_eq!(later.attempts(), 1);
    assert_eq!(world.time.run(later.sagas.parked()).unwrap(), [SagaId(1)]);
}

#[test]
fn a_host_is_removed_only_after_its_sagas_and_then_starts_none() {
    let world = World::new(8);
    let peers = [2, 3].map(|id| world.start(config(id)));
    let first = Machine::start(&world, Steps::Hang);
    world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();
    assert_has(world.time.run(peers[0].remove(NodeId(1))).unwrap_err(), "1 open sagas");
    world.time.run(first.sagas.submit(SagaId(3), "trip", "")).unwrap();
    world.crash(1);
    assert_has(world.time.run(peers[0].remove(NodeId(1))).unwrap_err(), "n1 does not answer");
    let _without_sagas = world.start(config(1));
    assert_has(world.time.run(peers[0].remove(NodeId(1))).unwrap_err(), "n1 has not opened it");
    world.crash(1);

    let idle = Machine::start(&world, Steps::End);
    world.time.run(peers[0].remove(NodeId(1))).unwrap();
    let refusal = world.time.run(idle.sagas.submit(SagaId(2), "trip", "")).unwrap_err();
    assert_has(refusal, "is being removed");

    world.time.run(peers[0].add(NodeId(1), "10.0.0.1:7100")).unwrap();
    world.time.run(idle.sagas.submit(SagaId(2), "trip", "")).unwrap();
}

#[test]
fn a_host_whose_sagas_have_failed_is_not_removed_without_force() {
    let world = World::new(10);
    let peers = [2, 3].map(|id| world.start(config(id)));
    let first = Machine::start(&world, Steps::Hang);
    world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();

    world.disk(1, "sagas").fail_sync_reverting(1);
    world.time.run(first.sagas.submit(SagaId(2), "trip", "")).unwrap_err();
    assert!(!world.part(&first.host, "sagas").is_live);

    assert_has(world.time.run(peers[0].remove(NodeId(1))).unwrap_err(), "`sagas`: it has stopped");
}

#[test]
fn a_host_on_an_old_or_empty_directory_of_sagas_is_not_removed_without_force() {
    for is_empty in [false, true] {
        let world = World::new(11);
        let peers = [2, 3].map(|id| world.start(config(id)));
        let _before = Machine::start(&world, Steps::Hang);
        world.crash(1);
        let copy = if is_empty { BTreeMap::new() } else { files_of(&world.disk(1, "sagas")) };

        let first = Machine::start(&world, Steps::Hang);
        world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();
        world.pass(12);
        world.lose(1, &["sagas"]);
        for (name, bytes) in &copy {
            world.disk(1, "sagas").install(name, bytes);
        }

        let _without_the_saga = Machine::start(&world, Steps::Hang);
        let cause =
            if is_empty { "its directory is empty" } else { "its directory is an old copy" };
        assert_has(world.time.run(peers[0].remove(NodeId(1))).unwrap_err(), cause);
    }
}

#[test]
fn sagas_whose_disk_is_not_mounted_do_not_count_as_retired() {
    let world = World::new(12);
    let peers = [2, 3].map(|id| world.start(config(id)));
    let first = Machine::start(&world, Steps::Hang);
    world.time.run(first.sagas.submit(SagaId(1), "trip", "")).unwrap();

    world.lose(1, &["sagas"]);
    let _without_the_part = world.start(config(1));
    world.pass(12);
    assert_has(world.time.run(peers[0].remove(NodeId(1))).unwrap_err(), "n1 has not opened it");
}

#[test]
fn the_status_shows_failing_steps_and_a_reached_limit() {
    let world = World::new(9);
    let _peers = [2, 3].map(|id| world.start(config(id)));
    let host = world.start(config(1));
    let mut settings = trips();
    settings.max_open = 1;
    let act = |_| async { Err(StepError::Unknown) };
    let sagas = world.time.run(Sagas::on(&host, "sagas", settings, act)).unwrap();
    world.pass(12);
    assert_eq!(world.part(&host, "sagas").warnings, [""; 0]);

    world.time.run(sagas.submit(SagaId(1), "trip", "")).unwrap();
    world.pass(3);
    let warnings = world.part(&host, "sagas").warnings.join("\n");
    assert_has(&warnings, "keeps failing: 1");
    assert_has(&warnings, "new sagas are refused");
}

#[test]
fn a_function_sleeps_across_a_crash_of_its_host() {
    use quorate_transactions::workflow::{Functions, Saga, State, Workflows};

    let world = World::new(7);
    let _peers = [2, 3].map(|id| world.start(config(id)));
    let nap = async |saga: Saga, seconds: u64| {
        saga.sleep(std::time::Duration::from_secs(seconds)).await;
        Ok(())
    };
    for state in [State::Waiting, State::Done] {
        let host = world.start(config(1));
        let opening = Workflows::on(&host, "sagas", Functions::new().with("nap", nap));
        let sagas = world.time.run(opening).unwrap();
        world.pass(12);

        let saga = world.time.run(sagas.submit("nap", "1", 25)).unwrap();
        world.pass(8);
        assert_eq!(world.time.run(saga.status()).unwrap().state, state);
        world.crash(1);
    }
}
