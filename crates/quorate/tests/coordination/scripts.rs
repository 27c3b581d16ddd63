//! The verbs of the scripts in `tests/scripts/coordination`. The folder of a script selects its
//! verbs.
//!
//! ```text
//! store: one store without a network. "a*" names a prefix, and a..c a range
//!   put k v [lease=7], delete k, get k [at=3], compact 5, changes 5, grant 7 ttl=10s, revoke 7
//!   txn if="version(k) = 0; mod(j) > 5" then="put k v; get k" else="get k"
//!     conditions: version, create, mod, value, lease; with =, !=, < or >
//! locks: the processes n1 to n3 in virtual time, with leases of 10 s
//!   n1: lock L, n1: unlock L, n1: write L, n1: suspend|resume|cut|heal|crash|restart|stop
//!   wait 5s     prints what has happened meanwhile
//! ```
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate --all-features scripts::` writes the
//! present output.

#[path = "verbs/locks.rs"]
mod locks;
#[path = "verbs/store.rs"]
mod store;

use std::error::Error;
use std::time::Duration;

pub(crate) use locks::Locks;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Returns the script at `place` with its present output.
pub(crate) fn tell(place: &str, text: &str) -> Outcome<String> {
    Ok(match place.split('/').next() {
        Some("store") => goldenscript::generate(&mut store::Story::default(), text)?,
        Some("locks") => goldenscript::generate(&mut Locks::new(), text)?,
        _ => return Err("no verbs are known for this folder".into()),
    })
}

/// Reads a time such as `100ms`, `5s`, `30m` or `24h`.
fn duration(text: &str) -> Outcome<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)];
    let (_, millis) = units.iter().find(|(name, _)| *name == unit).ok_or("unknown unit")?;
    Ok(Duration::from_millis(number.parse::<u64>()? * millis))
}
