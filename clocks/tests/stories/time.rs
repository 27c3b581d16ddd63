//! Commands for scripts about clocks that follow wall time. All times are in milliseconds.

use std::num::NonZeroU16;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use quorate_clocks::lamport::LamportTime;
use quorate_clocks::{
    CommitWait, HybridClock, LamportClock, ManualSource, ObserveError, Restart, TickError,
    Timestamp, Wait, Wall,
};
use quorate_core::TimeSource as _;

use super::{Interpreter, Named, Output, next, unknown};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Hybrid clocks. Each command has the wall time.
#[derive(Default)]
pub(super) struct Hybrid(BTreeMap<String, (Arc<ManualSource>, HybridClock<Arc<ManualSource>>)>);

impl Interpreter for Hybrid {
    fn execute(&mut self, name: &str, verb: &str, args: &mut ArgumentConsumer<'_>) -> Output {
        if verb == "clock" || !self.0.contains_key(name) {
            let source = Arc::new(ManualSource::new(Wall(0)));
            let clock = build(&source, args)?;
            self.0.insert(name.to_owned(), (source, clock));
            if verb == "clock" {
                return Ok(String::new());
            }
        }
        let (source, clock) = &self.0[name];
        if verb == "persisted" {
            clock.ceiling_persisted(stamp(args)?);
            return Ok(String::new());
        }
        source.set(wall(next(args)?));
        match verb {
            "now" => Ok(clock.now().map_or_else(refused, |it| it.to_string())),
            "reserve" => {
                let count: NonZeroU16 = next(args)?;
                Ok(clock.reserve(count).map_or_else(refused, |it| it.to_string()))
            }
            "observe" => match clock.observe(stamp(args)?) {
                Ok(()) => Ok(String::new()),
                Err(error) => Ok(not_observed(error)),
            },
            "update" => {
                Ok(clock.update(stamp(args)?).map_or_else(not_observed, |it| it.to_string()))
            }
            "lead" => Ok(format!("{:?}", clock.lead())),
            "due" => Ok(clock.ceiling_due().map_or_else(|| "none".into(), |it| it.to_string())),
            _ => unknown(verb),
        }
    }
}

/// Makes a clock from settings such as `max_ahead=500 restart=jump ceiling=10.5`.
fn build(
    source: &Arc<ManualSource>,
    args: &mut ArgumentConsumer<'_>,
) -> Result<HybridClock<Arc<ManualSource>>, Box<dyn std::error::Error>> {
    let mut builder = HybridClock::builder(Arc::clone(source)).max_skew(Duration::ZERO);
    if let Some(ahead) = args.take_key("max_ahead") {
        builder = builder.max_ahead(Duration::from_millis(ahead.parse()?));
    }
    if let Some(lead) = args.take_key("max_lead") {
        builder = builder.max_lead(Duration::from_millis(lead.parse()?));
    }
    if let Some(window) = args.take_key("window") {
        builder = builder.window(Duration::from_millis(window.parse()?));
    }
    builder = match args.take_key("restart") {
        Some("jump") => builder.ceiling(Restart::Jump),
        Some("wait") => builder.ceiling(Restart::Wait),
        Some(other) => return Err(format!("restart is jump or wait, not {other}").into()),
        None => builder,
    };
    let mut stamp = |key| args.take_key(key).map_or(Ok(Timestamp::MIN), str::parse);
    let ceiling = stamp("ceiling")?;
    let logged = stamp("logged")?;
    Ok(builder.recover(ceiling, logged).build()?)
}

fn refused(error: TickError) -> String {
    match error {
        TickError::CeilingReached { needed } => format!("persist {needed}"),
        TickError::Waiting { until } => format!("waiting until {}", until.0 / 1_000_000),
        _ => "refused".into(),
    }
}

fn not_observed(error: ObserveError) -> String {
    match error {
        ObserveError::Tick(error) => refused(error),
        _ => "refused".into(),
    }
}

fn wall(millis: u64) -> Wall {
    Wall(millis * 1_000_000)
}

fn stamp(args: &mut ArgumentConsumer<'_>) -> Result<Timestamp, Box<dyn std::error::Error>> {
    next(args)
}

#[derive(Default)]
pub(super) struct Lamport(Named<LamportClock>);

impl Interpreter for Lamport {
    fn execute(&mut self, name: &str, verb: &str, args: &mut ArgumentConsumer<'_>) -> Output {
        let clock = self.0.get(name);
        match verb {
            "tick" => Ok(clock.tick()?.to_string()),
            "observe" => {
                let refused = clock.observe(LamportTime(next(args)?)).is_err();
                Ok(if refused { "refused".into() } else { String::new() })
            }
            _ => unknown(verb),
        }
    }
}

/// Commit waits on one clock.
#[derive(Default)]
pub(super) struct Bound(BTreeMap<String, CommitWait>);

impl Interpreter for Bound {
    fn execute(&mut self, name: &str, verb: &str, args: &mut ArgumentConsumer<'_>) -> Output {
        let clock = ManualSource::new(wall(next(args)?));
        clock.set_error(Duration::from_millis(
            args.take_key("error").ok_or("which error=?")?.parse()?,
        ));
        match verb {
            "start" => {
                let commit = CommitWait::new(clock.bound()?);
                self.0.insert(name.to_owned(), commit);
                Ok(format!("timestamp {}", commit.timestamp().0 / 1_000_000))
            }
            "poll" => {
                let commit = self.0.get(name).ok_or("nothing was started")?;
                Ok(match commit.poll(clock.bound()) {
                    Wait::Ready => "ready",
                    Wait::For(_) | Wait::Unbounded(_) => "wait",
                }
                .into())
            }
            _ => unknown(verb),
        }
    }
}
