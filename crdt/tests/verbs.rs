//! The commands of each script module: see `scripts`.

use std::error::Error;
use std::str::FromStr;

use goldenscript::ArgumentConsumer;
use quorate_crdt::{
    BoundedCounter, LwwMap, LwwRegister, MvRegister, NotEnough, OrMap, OrSet, PnCounter, RwSet,
    Timestamp,
};

use crate::scripts::{Module, Names, Output};

/// Reads the next argument.
fn next<T: FromStr<Err: Error + 'static>>(
    args: &mut ArgumentConsumer<'_>,
) -> Result<T, Box<dyn Error>> {
    Ok(args.next_pos().ok_or("an argument is missing")?.parse()?)
}

/// Reads `time=5`, in milliseconds.
fn time(args: &mut ArgumentConsumer<'_>) -> Result<Timestamp, Box<dyn Error>> {
    let millis = args.take_key("time").ok_or("the time is missing")?.parse()?;
    Ok(Timestamp::from_parts(millis, 0).ok_or("the time is too late")?)
}

fn unknown(verb: &str) -> Output {
    Err(format!("unknown command: {verb}").into())
}

fn words(words: impl Iterator<Item = impl AsRef<str>>) -> String {
    words.map(|word| word.as_ref().to_owned()).collect::<Vec<_>>().join(" ")
}

pub(crate) struct AddWins;

impl Module for AddWins {
    type Value = OrSet<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        match verb {
            "add" => value.add(next(args)?),
            "remove" => _ = value.remove(&next::<String>(args)?),
            "clear" => value.clear(),
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        words(value.iter())
    }
}

pub(crate) struct RemoveWins;

impl Module for RemoveWins {
    type Value = RwSet<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        match verb {
            "add" => value.add(next(args)?),
            "remove" => _ = value.remove(&next::<String>(args)?),
            "clear" => {
                let elements: Vec<String> = value.iter().cloned().collect();
                elements.iter().for_each(|element| _ = value.remove(element));
            }
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        words(value.iter())
    }
}

/// Removed elements are marked with a `-` in the same set, and not added again.
pub(crate) struct TwoPhase;

impl Module for TwoPhase {
    type Value = RwSet<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        let remove = |value: &mut Self::Value, element: String| {
            value.remove(&element);
            value.add(format!("-{element}"));
        };
        match verb {
            "add" => {
                let element: String = next(args)?;
                if !value.contains(&format!("-{element}")) {
                    value.add(element);
                }
            }
            "remove" => remove(value, next(args)?),
            "clear" => {
                let elements = value.iter().filter(|element| !element.starts_with('-'));
                for element in elements.cloned().collect::<Vec<_>>() {
                    remove(value, element);
                }
            }
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        words(value.iter().filter(|element| !element.starts_with('-')))
    }
}

const FLAG: &str = "flag";

/// A set of enabled features.
pub(crate) struct EnableWins;

impl Module for EnableWins {
    type Value = OrSet<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        _: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        match verb {
            "enable" => value.add(FLAG.to_owned()),
            "disable" => _ = value.remove(FLAG),
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        if value.contains(FLAG) { "on" } else { "off" }.to_owned()
    }
}

/// A set of disabled features.
pub(crate) struct DisableWins;

impl Module for DisableWins {
    type Value = OrSet<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        _: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        match verb {
            "enable" => _ = value.remove(FLAG),
            "disable" => value.add(FLAG.to_owned()),
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        if value.contains(FLAG) { "off" } else { "on" }.to_owned()
    }
}

pub(crate) struct Concurrent;

impl Module for Concurrent {
    type Value = MvRegister<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        match verb {
            "write" => value.write(next(args)?),
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        words(value.values())
    }
}

pub(crate) struct Count;

impl Module for Count {
    type Value = PnCounter;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        match verb {
            "add" => value.add(next(args)?),
            "subtract" => value.add(-next::<i64>(args)?),
            "reset" => value.reset(),
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        value.value().to_string()
    }
}

pub(crate) struct Bounded;

impl Module for Bounded {
    type Value = BoundedCounter;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        names: &Names,
    ) -> Output {
        let done = match verb {
            "add" => {
                value.add(next(args)?);
                return Ok(String::new());
            }
            "subtract" => value.subtract(next(args)?),
            "transfer" => {
                let to = names.get(&next::<String>(args)?).ok_or("there is no such replica")?;
                value.transfer(*to, next(args)?)
            }
            _ => return unknown(verb),
        };
        Ok(match done {
            Ok(()) => String::new(),
            Err(NotEnough { have, need }) => format!("refused have={have} need={need}"),
        })
    }

    fn show(value: &Self::Value) -> String {
        value.value().to_string()
    }
}

pub(crate) struct Latest;

impl Module for Latest {
    type Value = LwwRegister<String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        let done = match verb {
            "write" => value.write(next(args)?, time(args)?),
            _ => return unknown(verb),
        };
        Ok(done.map_or_else(|_| "behind".to_owned(), |()| String::new()))
    }

    fn show(value: &Self::Value) -> String {
        value.value().cloned().unwrap_or_default()
    }
}

pub(crate) struct LatestOfKeys;

impl Module for LatestOfKeys {
    type Value = LwwMap<String, String>;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        let key: String = next(args)?;
        let done = match verb {
            "put" => value.put(key, next(args)?, time(args)?),
            "delete" => value.delete(&key, time(args)?),
            _ => return unknown(verb),
        };
        Ok(done.map_or_else(|_| "behind".to_owned(), |()| String::new()))
    }

    fn show(value: &Self::Value) -> String {
        words(value.iter().map(|(key, value)| format!("{key}={value}")))
    }
}

/// `p/k` is a path.
pub(crate) struct Document;

impl Module for Document {
    type Value = OrMap;

    fn change(
        value: &mut Self::Value,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &Names,
    ) -> Output {
        let path: String = next(args)?;
        let path = path.split('/');
        match verb {
            "add" => value.add(path, next(args)?),
            "remove" => _ = value.remove(path, &next::<String>(args)?),
            "count" => value.count(path, next(args)?),
            "write" => value.write(path, next(args)?),
            "delete" => _ = value.delete(path),
            _ => return unknown(verb),
        }
        Ok(String::new())
    }

    fn show(value: &Self::Value) -> String {
        show_below(value, &[])
    }
}

/// Returns the content below `path`, such as `k.count=5 p.map={k.set={x}}`.
fn show_below(value: &OrMap, path: &[&str]) -> String {
    let mut items = Vec::new();
    for key in value.keys(path.to_vec()) {
        let path = [path, &[key.as_str()]].concat();
        let counter = value.counter(path.clone()).map(|count| format!("{key}.count={count}"));
        items.extend(counter);
        let parts = [
            ("map", show_below(value, &path)),
            ("register", words(value.register(path.clone()))),
            ("set", words(value.set(path.clone()))),
        ];
        let parts = parts.iter().filter(|(_, content)| !content.is_empty());
        items.extend(parts.map(|(kind, content)| format!("{key}.{kind}={{{content}}}")));
    }
    items.join(" ")
}
