//! The verbs for one store.

use std::cmp::Ordering;

use goldenscript::{Command as Line, Context, Runner};
use quorate::StateMachine as _;
use quorate::coordination::{
    Applied, Command, Compare, Done, KeyValue, Keys, LeaseId, Refused, Revision, Store, Txn,
};

use super::{Outcome, duration};

#[derive(Default)]
pub(super) struct Story(Store);

impl Runner for Story {
    type Command = Line;

    fn run(&mut self, line: &Line, _: &Context) -> Outcome<String> {
        let store = &mut self.0;
        let mut arguments = line.consume_args();
        let [at, ttl, lease, when, then, otherwise] =
            ["at", "ttl", "lease", "if", "then", "else"].map(|key| arguments.take_key(key));
        let mut words = vec![line.name.as_str()];
        words.extend(std::iter::from_fn(|| arguments.next_pos()));
        arguments.reject_next()?;
        let lines = match words[..] {
            ["get", name] => {
                let at = at.map_or_else(|| Ok(store.revision().0), str::parse)?;
                store.list(&keys(name), Revision(at)).map(|found| entries(&found))
            }
            ["changes", first] => {
                let changes = store.changes(&Keys::all(), Revision(first.parse()?));
                changes.map(|changes| or_nothing(changes.iter().map(ToString::to_string)))
            }
            ["compact", first] => {
                let first = Revision(first.parse()?);
                store.apply(Command::Compact { first }).map(|_| vec!["compacted".into()])
            }
            ["grant", number] => {
                let (id, ttl) = (Some(LeaseId(number.parse()?)), duration(ttl.unwrap_or("10s"))?);
                let granted = store.apply(Command::Grant { id, ttl, entry: None });
                granted.map(|_| vec![format!("granted {number}")])
            }
            ["revoke", id] => {
                store.apply(Command::Revoke(LeaseId(id.parse()?))).map(|it| answers(&it))
            }
            ["txn"] => {
                let txn = parts(when)
                    .try_fold(branch(then)?, |txn, it| condition(it).map(|it| txn.when(it)))?;
                store.apply(Command::Txn(txn.otherwise(branch(otherwise)?))).map(|applied| {
                    let verdict = if applied.succeeded { "succeeded" } else { "failed" };
                    [vec![verdict.into()], answers(&applied)].concat()
                })
            }
            _ => store
                .apply(Command::Txn(operation(Txn::new(), &words, lease)?))
                .map(|it| answers(&it)),
        };
        Ok(lines
            .map_or_else(|refused| format!("refused {}", refusal(&refused)), |it| it.join("\n")))
    }
}

fn parts(text: Option<&str>) -> impl Iterator<Item = &str> {
    text.unwrap_or_default().split(';').map(str::trim).filter(|part| !part.is_empty())
}

fn branch(text: Option<&str>) -> Outcome<Txn> {
    parts(text).try_fold(Txn::new(), |txn, part| {
        let (part, lease) =
            part.split_once(" lease=").map_or((part, None), |it| (it.0, Some(it.1)));
        operation(txn, &Vec::from_iter(part.split_whitespace()), lease)
    })
}

fn operation(txn: Txn, words: &[&str], lease: Option<&str>) -> Outcome<Txn> {
    Ok(match (words, lease) {
        (["put", key, value], None) => txn.put(key, value),
        (["put", key, value], Some(id)) => txn.put_leased(key, value, LeaseId(id.parse()?)),
        (["get", name], None) => txn.get(keys(name)),
        (["delete", name], None) => txn.delete(keys(name)),
        _ => return Err(format!("unknown command: {}", words.join(" ")).into()),
    })
}

/// Reads a condition such as `version(k) = 0`.
fn condition(text: &str) -> Outcome<Compare> {
    let words: Vec<_> = text.split([' ', '(', ')']).filter(|word| !word.is_empty()).collect();
    let [field, key, relation, operand] = words[..] else { return Err("unknown condition".into()) };
    let is = match relation {
        "=" | "!=" => Ordering::Equal,
        "<" => Ordering::Less,
        ">" => Ordering::Greater,
        _ => return Err(format!("unknown relation: {relation}").into()),
    };
    let compare = match field {
        "version" => Compare::version(key, is, operand.parse()?),
        "create" | "created" => Compare::created(key, is, Revision(operand.parse()?)),
        "mod" | "modified" => Compare::modified(key, is, Revision(operand.parse()?)),
        "value" => Compare::value(key, is, operand),
        "lease" => Compare::lease(key, is, Some(LeaseId(operand.parse()?))),
        _ => return Err(format!("unknown field: {field}").into()),
    };
    Ok(if relation == "!=" { !compare } else { compare })
}

fn keys(name: &str) -> Keys {
    match (name.strip_suffix('*'), name.split_once("..")) {
        (Some(prefix), _) => Keys::prefix(prefix),
        (_, Some((first, ""))) => Keys::since(first),
        (_, Some((first, end))) => Keys::range(first, end),
        _ => name.into(),
    }
}

fn answers(applied: &Applied) -> Vec<String> {
    let answer = |done: &Done| match done {
        Done::Found(found) => entries(found),
        _ => vec![format!("revision {}", applied.revision)],
    };
    applied.results.iter().flat_map(answer).collect()
}

fn entries(found: &[KeyValue]) -> Vec<String> {
    or_nothing(found.iter().map(|it| {
        let (key, value) = (it.key.escape_ascii(), it.value.escape_ascii());
        let KeyValue { create_revision: created, mod_revision: modified, version, .. } = it;
        format!("{key}={value} create={created} mod={modified} version={version}")
    }))
}

fn or_nothing(lines: impl Iterator<Item = String>) -> Vec<String> {
    Some(Vec::from_iter(lines))
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| vec!["nothing".into()])
}

fn refusal(refused: &Refused) -> String {
    match refused {
        Refused::EmptyKey => "empty key".into(),
        Refused::Twice(key) => format!("twice {}", key.escape_ascii()),
        Refused::Compacted { first } => format!("compacted {first}"),
        Refused::Future { last } => format!("future {last}"),
        Refused::NoLease(id) => format!("no lease {}", id.0),
        Refused::LeaseExists(id) => format!("lease {} exists", id.0),
        other => other.to_string(),
    }
}
