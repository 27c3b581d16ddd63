//! Commands for scripts about versioned values.

use goldenscript::ArgumentConsumer;
use quorate_clocks::versions::{Compacted, ReadError, RevisionEntry, WriteTooOld};
use quorate_clocks::{Revision, RevisionStore, Timestamp, VersionedStore};

use super::{Interpreter, Output, next, unknown};

#[derive(Default)]
pub(super) struct Versions(VersionedStore<String, String>);

impl Interpreter for Versions {
    fn execute(&mut self, _: &str, verb: &str, args: &mut ArgumentConsumer<'_>) -> Output {
        let written = |result: Result<(), WriteTooOld>| match result {
            Ok(()) => Ok(String::new()),
            Err(error) => Ok(format!("too old newest={}", error.newest.millis())),
        };
        let compacted = |error: Compacted| format!("compacted mark={}", error.mark.millis());
        match verb {
            "put" => written(self.0.put_at(next(args)?, millis(args)?, next(args)?)),
            "delete" => written(self.0.delete_at(next(args)?, millis(args)?)),
            "get" => {
                let key: String = next(args)?;
                Ok(match self.0.get_at(&key, millis(args)?) {
                    Ok(Some((at, value))) => format!("{key}={value}@{}", at.millis()),
                    Ok(None) => format!("{key} absent"),
                    Err(error) => compacted(error),
                })
            }
            "range" => {
                let range = next::<String>(args)?..next(args)?;
                let found = match self.0.range_at(range, millis(args)?) {
                    Ok(found) => found,
                    Err(error) => return Ok(compacted(error)),
                };
                let show = |(key, at, value): (&String, Timestamp, &String)| {
                    format!("{key}={value}@{}", at.millis())
                };
                Ok(all(found.map(show), " "))
            }
            "collect" => {
                self.0.collect(millis(args)?);
                Ok(String::new())
            }
            _ => unknown(verb),
        }
    }
}

fn millis(args: &mut ArgumentConsumer<'_>) -> Result<Timestamp, Box<dyn std::error::Error>> {
    Ok(Timestamp::from_parts(next(args)?, 0).ok_or("the time must be less than 2^48 ms")?)
}

fn all(found: impl Iterator<Item = String>, between: &str) -> String {
    let found: Vec<String> = found.collect();
    if found.is_empty() { "empty".into() } else { found.join(between) }
}

#[derive(Default)]
pub(super) struct Revisions(RevisionStore<String, String>);

impl Interpreter for Revisions {
    fn execute(&mut self, _: &str, verb: &str, args: &mut ArgumentConsumer<'_>) -> Output {
        let current = self.0.current();
        let mut revision = |key| match args.take_key(key) {
            Some(number) => number.parse().map(Revision),
            None => Ok(current),
        };
        match verb {
            "batch" => {
                let mut batch = self.0.begin();
                while let Some(change) = args.next_pos() {
                    match change {
                        "put" => batch.put(next(args)?, next(args)?),
                        "delete" => batch.delete(next(args)?),
                        _ => return unknown(change),
                    }
                }
                let now = batch.commit()?;
                Ok(if now == current { "nothing".into() } else { format!("revision {now}") })
            }
            "get" => {
                let at = revision("at")?;
                let key: String = next(args)?;
                Ok(match self.0.get_at(&key, at) {
                    Ok(Some(entry)) => show(&key, entry),
                    Ok(None) => format!("{key} absent"),
                    Err(error) => refused(error),
                })
            }
            "range" => {
                let at = revision("at")?;
                let found = self.0.range_at(next::<String>(args)?..next(args)?, at);
                let show = |(key, entry): (&String, RevisionEntry<'_, String>)| {
                    format!("{key}={}@{}", entry.value, entry.mod_revision)
                };
                Ok(found.map_or_else(refused, |found| all(found.map(show), " ")))
            }
            "changes" => {
                let from = revision("from")?;
                let found = self.0.changes(from);
                Ok(found.map_or_else(refused, |found| all(found.map(|it| it.to_string()), ", ")))
            }
            "compact" => {
                let at = Revision(next(args)?);
                Ok(match self.0.compact(at) {
                    Ok(_) => format!("compacted {at}"),
                    Err(error) => error.to_string(),
                })
            }
            _ => unknown(verb),
        }
    }
}

fn show(key: &str, entry: RevisionEntry<'_, String>) -> String {
    let RevisionEntry { value, create_revision, mod_revision, version, .. } = entry;
    format!("{key}={value} create={create_revision} mod={mod_revision} version={version}")
}

fn refused(error: ReadError) -> String {
    match error {
        ReadError::Compacted { compacted, .. } => format!("compacted {compacted}"),
        ReadError::Future { asked, .. } => format!("future {asked}"),
        _ => error.to_string(),
    }
}
