//! The costs of a leaderless store that depend on the number of keys, or must not depend on it.

use std::process::Command;
use std::time::Duration;
use std::{env, fs, io};

use quorate_core::SplitMix64;
use quorate_replication::Copies;

use super::stores::{KEY_BYTES, Stores, VALUE_BYTES, key};
use crate::report::{self, Results, in_turns, time};

/// Measures stores of 100,000 and of 1,000,000 keys. A quick run has a tenth of both.
pub fn run(is_quick: bool) -> io::Result<Results> {
    eprintln!("replication: ten times the keys");
    let few = if is_quick { 10_000 } else { 100_000 };
    let many = 10 * few;
    let mut small = Stores::filled(3, few);
    let mut large = Stores::filled(3, many);
    let idle_bytes = idle_bytes(&mut large);
    let (large_put, small_put) = in_turns(9, puts(&mut large, many), puts(&mut small, few));
    let small_repair = repair_bytes(few);
    let large_repair = repair_bytes(many);

    let mut text = format!(
        "\n| leaderless store | {few} keys | {many} keys |\n|---|---:|---:|\n\
         | `put` with `Quorum`, work of three cores, ns | {small_put:.0} | {large_put:.0} |\n\
         | find and repair 100 differences, bytes | {small_repair} | {large_repair} |\n"
    );
    text += &report::growth(&[
        ("time of a `put`", (large_put, small_put), 1.3),
        ("bytes to find and repair 100 differences", (large_repair, small_repair), 2.0),
    ]);
    text += "\n| leaderless store | bytes | at most | |\n|---|---:|---:|---|\n";
    text += &bounded("messages of three equal replicas in 10 s", idle_bytes, 1024);
    // This process would reuse the memory that earlier rows have freed.
    let memory =
        Command::new(env::current_exe()?).args(["child", "replication", "memory"]).output()?;
    if !memory.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&memory.stderr)));
    }
    text += &String::from_utf8_lossy(&memory.stdout);
    Ok(Results { text, ..Results::default() })
}

/// Prints the rows with the memory that a replica needs for a key, beside its name and its value.
pub(super) fn print_memory() -> io::Result<()> {
    let before = resident_bytes()?;
    let print = |name| -> io::Result<()> {
        let each = (resident_bytes()? - before) / (3 * MEMORY_KEYS as usize);
        print!("{}", bounded(name, each - KEY_BYTES - VALUE_BYTES, 300));
        Ok(())
    };
    let mut stores = Stores::filled(3, MEMORY_KEYS);
    print("memory overhead of a key that was written once")?;
    for replica in [1, 2, 0] {
        stores.put_each(replica, 0..MEMORY_KEYS, Copies::All);
    }
    print("memory overhead of a key that each of three replicas has overwritten")
}

fn bounded(name: &str, bytes: usize, max: usize) -> String {
    format!("| {name} | {bytes} | {max} | {} |\n", if bytes <= max { "met" } else { "missed" })
}

fn resident_bytes() -> io::Result<usize> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|it| it.trim_end_matches("kB").trim().parse::<usize>().ok());
    Ok(1024 * kibibytes.ok_or(io::ErrorKind::InvalidData)?)
}

/// Returns the mean over ten intervals of 10 s.
fn idle_bytes(stores: &mut Stores) -> usize {
    stores.pass(Duration::from_secs(30));
    stores.sent_bytes = 0;
    stores.pass(Duration::from_secs(100));
    stores.sent_bytes / 10
}

/// Returns a measurement of the nanoseconds for a `put` of a random key.
fn puts(stores: &mut Stores, keys: u64) -> impl FnMut() -> f64 {
    let mut random = SplitMix64::new(1);
    let mut overwrite = move |count| {
        stores.put_each(0, (0..count).map(|_| random.next_u64() % keys), Copies::Quorum);
    };
    // Otherwise only the smaller store would have begun to rewrite its log.
    overwrite(2 * keys);
    move || time(1, || overwrite(PUTS)) / PUTS as f64
}

/// Returns the bytes that two replicas send until 100 changed keys are equal again.
fn repair_bytes(keys: u64) -> f64 {
    let mut stores = Stores::restartable(2, keys);
    let differences = |stores: &Stores| {
        let differs = |key: &[u8]| stores.replicas[0].peek(key) != stores.replicas[1].peek(key);
        (0..100).filter(|number| differs(&key(*number))).count()
    };
    stores.is_cut = true;
    stores.put_each(0, 0..100, Copies::One);
    stores.restart();
    assert_eq!(differences(&stores), 100);
    stores.is_cut = false;
    stores.sent_bytes = 0;
    for _ in 0..600 {
        stores.pass(Duration::from_millis(100));
        if differences(&stores) == 0 {
            return stores.sent_bytes as f64;
        }
    }
    panic!("the replicas still differ after a minute");
}

const PUTS: u64 = 20_000;
const MEMORY_KEYS: u64 = 200_000;
