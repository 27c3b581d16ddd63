//! Writes keys to a cluster, and compares the keys of its nodes with the expected ones.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::entry_point::KV;

/// The keys with their values. The answer of a node has further words after each value, such as a
/// revision.
pub(super) type Contents = BTreeMap<String, String>;

/// The way in which the contents of a node must match.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Match {
    /// The same keys and values, and the same further words.
    Exactly,
    /// The same keys and values.
    Values,
    /// These keys and values, and any others.
    AtLeast,
}

/// Writes the keys that a snapshot is to have.
pub(super) fn write_early_keys(cluster: &Cluster<'_>) -> Result<Contents, String> {
    let mut written = Contents::new();
    for number in 0..10 {
        put(cluster, &mut written, &format!("written-{number}"), &format!("early-{number}"))?;
    }

    put(cluster, &mut written, "written-1", "replaced-early")?;
    delete(cluster, &mut written, DELETED_EARLY)?;
    Ok(written)
}

/// Writes the keys that the log after a snapshot is to have, and changes some early ones.
pub(super) fn write_late_keys(cluster: &Cluster<'_>, written: &mut Contents) -> Result<(), String> {
    for number in 10..20 {
        put(cluster, written, &format!("written-{number}"), &format!("late-{number}"))?;
    }

    put(cluster, written, "written-3", "replaced-late")?;
    for key in DELETED_LATE {
        delete(cluster, written, key)?;
    }
    Ok(())
}

pub(super) fn put(
    cluster: &Cluster<'_>,
    written: &mut Contents,
    key: &str,
    value: &str,
) -> Result<(), String> {
    cluster.insist(&["put", key, value])?;
    written.insert(key.to_owned(), value.to_owned());
    Ok(())
}

fn delete(cluster: &Cluster<'_>, written: &mut Contents, key: &str) -> Result<(), String> {
    cluster.insist(&["delete", key])?;
    written.remove(key);
    Ok(())
}

/// Waits until the contents of each running node match.
pub(super) fn expect(cluster: &Cluster<'_>, expected: &Contents, how: Match) -> Result<(), String> {
    for node in cluster.nodes() {
        expect_at(cluster, node, expected, how)?;
    }
    Ok(())
}

/// Waits until the contents of `node` match.
pub(super) fn expect_at(
    cluster: &Cluster<'_>,
    node: u64,
    expected: &Contents,
    how: Match,
) -> Result<(), String> {
    cluster.retry(|| read_matching(cluster, node, expected, how))?;
    Ok(())
}

fn read_matching(
    cluster: &Cluster<'_>,
    node: u64,
    expected: &Contents,
    how: Match,
) -> Result<Contents, String> {
    let found = if cluster.entry_point == KV {
        read_kv(cluster, node, expected)?
    } else {
        let json = cluster.request(node, &["contents"])?;
        serde_json::from_str(&json).map_err(|error| format!("{json}: {error}"))?
    };

    compare(&found, expected, how).map_err(|difference| format!("n{node} {difference}"))?;
    Ok(found)
}

/// `kv` cannot list its keys, so this asks for the expected ones and the deleted ones.
fn read_kv(cluster: &Cluster<'_>, node: u64, expected: &Contents) -> Result<Contents, String> {
    let keys = expected.keys().map(String::as_str);
    let mut found = Contents::new();
    for key in keys.chain([DELETED_EARLY, KV_FILLER]).chain(DELETED_LATE) {
        match cluster.request(node, &["get", key]) {
            Ok(value) => _ = found.insert(key.to_owned(), value),
            Err(why) if why.ends_with("there is no such key") => {}
            Err(why) => return Err(why),
        }
    }
    Ok(found)
}

/// Returns the first difference as the error.
fn compare(found: &Contents, expected: &Contents, how: Match) -> Result<(), String> {
    for (key, wanted) in expected {
        let actual = found.get(key).ok_or_else(|| format!("lacks {key}"))?;
        let is_equal = match how {
            Match::Exactly => actual == wanted,
            Match::Values | Match::AtLeast => actual.split(' ').next() == wanted.split(' ').next(),
        };
        if !is_equal {
            return Err(format!("has `{actual:.80}` for {key}, and not `{wanted}`"));
        }
    }

    match found.keys().find(|key| !expected.contains_key(*key)) {
        Some(key) if how != Match::AtLeast => Err(format!("has the unexpected key {key}")),
        _ => Ok(()),
    }
}

const DELETED_EARLY: &str = "written-2";

/// One key of the snapshot, and one of the log.
const DELETED_LATE: [&str; 2] = ["written-4", "written-12"];

/// The key that `kv load --keys=1` writes.
pub(super) const KV_FILLER: &str = "key-0";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_match_finds_its_differences() {
        let contents = |pairs: &[(&str, &str)]| -> Contents {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let expected = contents(&[("a", "1 version 1")]);
        for (found, matches) in [
            (contents(&[("a", "1 version 1")]), [true, true, true]),
            (contents(&[("a", "1 version 2")]), [false, true, true]),
            (contents(&[("a", "1 version 1"), ("b", "2")]), [false, false, true]),
            (contents(&[("a", "2 version 1")]), [false, false, false]),
            (contents(&[]), [false, false, false]),
        ] {
            let ways = [Match::Exactly, Match::Values, Match::AtLeast];
            assert_eq!(ways.map(|how| compare(&found, &expected, how).is_ok()), matches);
        }
    }
}
