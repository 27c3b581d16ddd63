//! Commands for scripts about rate limits and adaptive limits.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use quorate_resilience::adaptive::{Aimd, Gradient2, Limit, Sample, Vegas};
use quorate_resilience::rate::{Keyed, KeyedError, Reservation};
use quorate_resilience::{Gcra, Instant, Quota, SlidingWindow};

use super::{CommandResult, Interpreter, next, setting, time, unknown};

/// Executes these commands:
///
/// - `gcra cells=2 per=1s burst=2` makes a `Gcra`. `check 1` takes a cell, `reserve a 1
///   max_wait=12ms` makes the reservation a, `cancel a` cancels it, and `quota cells=3 per=1s
///   burst=3` changes the quota.
/// - `window cells=2 per=1s` makes a `SlidingWindow`, which has only `check 1`.
/// - `keyed cells=2 per=1s burst=2 max_keys=9` makes a `Keyed`, which has only `check 1 key=ada`.
#[derive(Default)]
pub(crate) struct Rate {
    limit: Option<Kind>,
    reservations: BTreeMap<String, Reservation>,
}

enum Kind {
    Stream(Gcra),
    Window(SlidingWindow),
    Keyed(Box<Keyed<str>>),
}

impl Interpreter for Rate {
    fn execute(
        &mut self,
        now: &mut Instant,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> CommandResult {
        let now = *now;
        let made = match verb {
            "gcra" => Some(Kind::Stream(Gcra::new(quota(args)?))),
            "window" => {
                let cells = setting(args, "cells", 1)?;
                let per = args.take_key("per");
                let window = SlidingWindow::new(cells, time(per.ok_or("per is missing")?)?)?;
                Some(Kind::Window(window))
            }
            "keyed" => {
                let quota = quota(args)?;
                let max_keys = setting(args, "max_keys", 100)?;
                Some(Kind::Keyed(Box::new(Keyed::new(quota, max_keys, 0)?)))
            }
            _ => None,
        };
        if made.is_some() {
            self.limit = made;
            return Ok(String::new());
        }
        match (verb, self.limit.as_ref().ok_or("there is no limit yet")?) {
            ("check", limit) => limit.check(now, args),
            (_, Kind::Stream(limit)) => plan(&mut self.reservations, limit, now, verb, args),
            _ => unknown(verb),
        }
    }
}

impl Kind {
    fn check(&self, now: Instant, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let key = args.take_key("key");
        let cells = next(args, 1)?;
        let checked = match self {
            Self::Stream(limit) => limit.check(now, cells),
            Self::Window(limit) => limit.check(now, cells),
            Self::Keyed(limit) => match limit.check(now, key.ok_or("key is missing")?, cells) {
                Err(KeyedError::NotUntil(refused)) => Err(refused),
                Err(_) => return Ok("refused".into()),
                Ok(()) => Ok(()),
            },
        };
        Ok(match checked.map_err(|refused| refused.wait()) {
            Ok(()) => "ok".into(),
            Err(Some(wait)) => waits(wait),
            Err(None) => "never".into(),
        })
    }
}

/// Executes the commands that only a `Gcra` has: reservations and changes of the quota.
fn plan(
    reservations: &mut BTreeMap<String, Reservation>,
    limit: &Gcra,
    now: Instant,
    verb: &str,
    args: &mut ArgumentConsumer<'_>,
) -> CommandResult {
    match verb {
        "reserve" => {
            let max_wait = args.take_key("max_wait").map_or(Ok(Duration::MAX), time)?;
            let name = args.next_pos().ok_or("a name is missing")?.to_owned();
            Ok(match limit.reserve(now, next(args, 1)?, max_wait) {
                Ok(reservation) => {
                    let wait = reservation.wait();
                    reservations.insert(name, reservation);
                    if wait.is_zero() { "ok".into() } else { waits(wait) }
                }
                Err(refused) if refused.wait().is_some() => "refused".into(),
                Err(_) => "never".into(),
            })
        }
        "cancel" => {
            let name = args.next_pos().ok_or("a name is missing")?;
            let reservation = reservations.remove(name).ok_or("there is no such reservation")?;
            Ok(if limit.cancel(now, reservation) { "ok" } else { "refused" }.into())
        }
        "quota" => {
            limit.set_quota(now, quota(args)?);
            Ok(String::new())
        }
        _ => unknown(verb),
    }
}

/// Executes these commands: `limit vegas initial=10 max=20` makes a limit; `aimd` and `gradient2`
/// are the other kinds. `sample rtt=10ms in_flight=10 dropped=true` records a call, and prints the
/// limit.
#[derive(Default)]
pub(crate) struct Adaptive(Option<Box<dyn Limit>>);

impl Interpreter for Adaptive {
    fn execute(
        &mut self,
        _: &mut Instant,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> CommandResult {
        match (verb, &mut self.0) {
            ("limit", limit) => {
                let kind = args.next_pos();
                let mut number = |key, other| args.take_key(key).map_or(Ok(other), str::parse);
                let initial = number("initial", 20)?;
                let max = number("max", 200)?;
                // Netflix uses this algorithm with limits of 20 or more.
                let least = if kind == Some("gradient2") { initial.min(20) } else { 1 };
                let min = number("min", least)?;
                let timeout = args.take_key("timeout").unwrap_or("5s");
                let limits = min..=max;
                *limit = Some(match kind {
                    Some("aimd") => Box::new(Aimd::new(initial, limits, time(timeout)?)?),
                    Some("vegas") => Box::new(Vegas::new(initial, limits, 0)?),
                    Some("gradient2") => Box::new(Gradient2::new(initial, limits)?),
                    _ => return Err("the limit must be aimd, vegas or gradient2".into()),
                });
                Ok(String::new())
            }
            ("sample", Some(limit)) => {
                let rtt = time(args.take_key("rtt").ok_or("rtt is missing")?)?;
                // By default, the whole limit is used.
                let all = limit.limit();
                let in_flight = args.take_key("in_flight").map_or(Ok(all), str::parse)?;
                let dropped = args.take_key("dropped").map_or(Ok(false), str::parse)?;
                Ok(limit.sample(Sample { rtt, in_flight, dropped }).to_string())
            }
            ("sample", None) => Err("there is no limit yet".into()),
            _ => unknown(verb),
        }
    }
}

fn quota(args: &mut ArgumentConsumer<'_>) -> Result<Quota, Box<dyn Error>> {
    let cells = args.take_key("cells").ok_or("cells is missing")?.parse()?;
    let burst = args.take_key("burst").ok_or("burst is missing")?.parse()?;
    Ok(Quota::new(cells, time(args.take_key("per").ok_or("per is missing")?)?, burst)?)
}

fn waits(wait: Duration) -> String {
    format!("wait {}ns", wait.as_nanos())
}
