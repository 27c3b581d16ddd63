//! Decodes a delta or a trial of named values, and uses its values with their types.
//!
//! Each use ends with a result or an error, and a readable value shows what was written to it.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate::internal::TrialFrame;
use quorate_core::{Instant, NodeId, Wire as _};
use quorate_crdt::named::{Named, Storable};
use quorate_crdt::{
    BoundedCounter, CausalLog, Config, Crdt as _, Delta, GCounter, LwwMap, LwwRegister, MvRegister,
    OrMap, OrSet, PnCounter, Replicator, RwSet, Timestamp,
};
use quorate_fuzz::check_decoder;

fuzz_target!(|input: &[u8]| {
    check_decoder::<Delta<Named>>(input, 128);
    check_decoder::<TrialFrame>(input, 128);
    let now = Instant::default();
    // With a fixed seed, the input could use up the counters of this replica.
    let seed = crc32fast::hash(input).into();
    let core = &mut Replicator::<Named>::new(Config::new(NodeId(1), []), [], seed, now);
    use_all(core);
    _ = core.answer_trial(&Bytes::copy_from_slice(input));

    let Ok(delta) = Delta::decode(&mut Bytes::copy_from_slice(input)) else { return };
    _ = core.write(now, |named| named.apply(delta));
    _ = core.write(now, |named| named.collect(&[]));
    use_all(core);
});

fn use_all(core: &mut Replicator<Named>) {
    check(core, "a", |it: &mut OrSet<String>| it.add("x".into()), |it| it.contains("x"));
    check(core, "b", |it: &mut RwSet<u8>| it.add(1), |it| it.contains(&1));
    check(core, "c", |it: &mut MvRegister<u8>| it.write(1), |it| it.values().eq([&1]));
    check(core, "d", |it: &mut GCounter| it.add(1), |it| it.value() > 0);
    check(core, "e", PnCounter::reset, |it| it.value() == 0);
    check(core, "f", |it: &mut BoundedCounter| it.add(1), |it| it.rights() <= it.value());
    check(core, "g", |it: &mut LwwRegister<u8>| it.set(1), |it| it.value() == Some(&1));
    check(core, "h", |it: &mut LwwMap<u8, u8>| it.remove(&1), |it| it.get(&1).is_none());
    check(core, "i", |it: &mut OrMap<u8, u8>| _ = it.delete([3]), |it| it.counter([3]).is_none());
    check(core, "j", |it: &mut CausalLog<u8>| it.append(1), |it| it.iter().any(|it| *it == 1));
}

fn check<T: Storable>(
    core: &mut Replicator<Named>,
    name: &str,
    change: impl FnOnce(&mut T),
    has_change: impl FnOnce(&T) -> bool,
) {
    if core.write_named(Instant::default(), Timestamp::MIN, name, change).is_ok() {
        // A value that has become empty may leave its name to one of another type.
        assert_ne!(core.read_named(name, has_change), Ok(false), "{name}");
    }
}
