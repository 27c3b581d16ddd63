//! Reads changes and watches from JSON lines.

use std::collections::BTreeMap;
use std::io::BufRead;

use serde::Deserialize;

use super::{Change, Event, Only, Received, Watch};
use crate::history::defaults::Defaults;
use crate::history::objects::{self, Object};
use crate::history::{ReadError, Value};

/// Reads changes and watches. The watches are in the order of their first lines.
///
/// # Errors
///
/// The error of the first invalid line.
pub fn read(input: impl BufRead) -> Result<(Vec<Change>, Vec<Watch>), ReadError> {
    let mut changes: Vec<Change> = Vec::new();
    let mut watches: Vec<Watch> = Vec::new();
    let mut numbers: BTreeMap<u64, usize> = BTreeMap::new();
    let mut values = Defaults::of("value");
    objects::each(input, FIELDS, |object| {
        let received = match object.required("type")? {
            Kind::Change => {
                let change = change(&object, "change", &mut values)?;
                check_order(&changes, &change).map_err(|expected| object.malformed(expected))?;
                changes.push(change);
                return Ok(());
            }
            Kind::Watch => {
                if numbers.insert(object.required("watch")?, watches.len()).is_some() {
                    return Err(object.malformed("a new number for a watch"));
                }
                watches.push(watch(&object)?);
                return Ok(());
            }
            Kind::Event => Received::Event(event(&object, &mut values)?),
            Kind::Bookmark => Received::Bookmark(object.required("revision")?),
            Kind::Resume => Received::Resume(object.required("from")?),
        };
        let Some(place) = numbers.get(&object.required("watch")?) else {
            return Err(object.malformed("the number of a watch above"));
        };
        watches[*place].received.push(received);
        Ok(())
    })?;
    values.finish()?;
    Ok((changes, watches))
}

/// Returns what was expected instead, if `change` cannot follow `changes`.
fn check_order(changes: &[Change], change: &Change) -> Result<(), &'static str> {
    if changes.last().is_some_and(|last| change.revision < last.revision) {
        return Err("a revision that is not below that of the last change");
    }
    let mut of_revision = changes.iter().rev().take_while(|it| it.revision == change.revision);
    if of_revision.any(|it| it.key == change.key) {
        return Err("only one change of each key in a revision");
    }
    Ok(())
}

fn change(object: &Object<'_>, kind: &str, values: &mut Defaults) -> Result<Change, ReadError> {
    let revision = object.required("revision")?;
    let key = object.required("key")?;
    // Without this, a value under another name would be read as a deletion.
    values.add(object, kind, |value| match value {
        Value::Null | Value::Text(_) => Some(value),
        _ => None,
    })?;
    Ok(Change { revision, key, value: object.optional("value")? })
}

fn watch(object: &Object<'_>) -> Result<Watch, ReadError> {
    object.refuse_other_name("prefix")?;
    let (key, is_prefix) = match (object.optional("key")?, object.optional("prefix")?) {
        (Some(key), None) => (key, false),
        (None, Some(prefix)) => (prefix, true),
        _ => {
            object.refuse_other_name("key")?;
            return Err(object.malformed("a `key` or a `prefix`"));
        }
    };
    object.refuse_other_name("only")?;
    object.refuse_other_name("previous")?;
    let only = object.optional("only")?.map(|it| match it {
        Wanted::Put => Only::Put,
        Wanted::Delete => Only::Delete,
    });
    Ok(Watch {
        from: object.required("from")?,
        key,
        is_prefix,
        only,
        wants_previous: object.optional("previous")?.unwrap_or(false),
        received: Vec::new(),
    })
}

fn event(object: &Object<'_>, values: &mut Defaults) -> Result<Event, ReadError> {
    object.refuse_other_name("create")?;
    object.refuse_other_name("previous")?;
    Ok(Event {
        change: change(object, "event", values)?,
        is_create: object.optional("create")?,
        previous: object.optional("previous")?,
    })
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Change,
    Watch,
    Event,
    Bookmark,
    Resume,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Wanted {
    Put,
    Delete,
}

const FIELDS: &[&str] =
    &["type", "watch", "revision", "from", "key", "prefix", "value", "create", "previous", "only"];
