//! Checks the tables in `tests/vectors`, and those in the folder `QUORATE_VECTORS` if it is set.
//!
//! Cells are separated by tabs, and the first line names them. Times are in milliseconds. The
//! expected values are published cases, or were computed from the formulas without this crate.

#[path = "../src/detector/normal.rs"]
mod normal;
mod swim;
#[path = "../src/detector/window.rs"]
mod window;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use quorate_membership::split_brain::{Observed, Standing, Strategy, decide};
use quorate_membership::{Exponential, FailureDetector, Instant, NodeId, PhiAccrual};

use window::Window;

pub(crate) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

#[test]
fn functions_have_the_listed_values() {
    check_table("values.tsv", |[function, arguments, expected]| {
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        let found = match (function, arguments.as_slice()) {
            ("phi", [time, mean, deviation]) => {
                normal::phi(time.parse()?, mean.parse()?, deviation.parse()?).to_string()
            }
            ("window_mean", [capacity, samples]) => {
                (filled_window(capacity, samples)?.mean().as_secs_f64() * 1e3).to_string()
            }
            ("window_variance", [capacity, samples]) => {
                (filled_window(capacity, samples)?.variance() as f64 / 1e12).to_string()
            }
            _ => swim::value(function, &arguments)?,
        };
        compare(&found, expected)
    });
}

#[test]
fn detectors_give_the_listed_answers() {
    check_table("detector.tsv", |[_, detector, script, expected]| {
        let mut detector = parse_detector(detector)?;
        let mut answers = Vec::new();
        for step in items(script) {
            match step.split_at_checked(1) {
                Some(("b", times)) => beat(&mut detector, times)?,
                Some(("a", time)) => {
                    let is_available = detector.is_available(at(time.parse()?));
                    answers.push(if is_available { "y" } else { "n" }.to_owned());
                }
                Some(("p", time)) => {
                    answers.push(detector.suspicion(at(time.parse()?)).to_string());
                }
                _ => return Err(format!("unknown step {step}").into()),
            }
        }
        compare(&answers.join(" "), expected)
    });
}

#[test]
fn split_brains_have_the_listed_decisions() {
    check_table("split_brain.tsv", |[_, strategy, cluster, expected, downed]| {
        let cluster = items(cluster).map(parse_observed).collect::<Outcome<Vec<_>>>()?;
        let decision = decide(parse_strategy(strategy)?, &cluster);
        if expected != "*" {
            compare(&format!("{decision:?}"), expected)?;
        }
        let nodes = decision.nodes_to_down(&cluster);
        let letters = nodes.iter().map(|node| u8::try_from(node.0).map(char::from));
        let found = letters.collect::<Result<String, _>>()?;
        compare(if found.is_empty() { "-" } else { &found }, &items(downed).collect::<String>())
    });
}

#[test]
fn tables_from_windows_are_read_like_clean_ones() {
    let found: Vec<_> = rows("\u{feff}\r\na\tb\r\n\r\n1\t2 \t\r\n\t\r\n").collect();
    assert_eq!(found, [(4, vec!["1", "2"])]);
}

/// Checks each row of the tables called `name`, and reports all rows that fail.
fn check_table<const CELLS: usize>(name: &str, check: impl Fn([&str; CELLS]) -> Outcome) {
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors").join(name)];
    if let Some(folder) = env::var_os("QUORATE_VECTORS").map(PathBuf::from) {
        assert!(folder.is_dir(), "QUORATE_VECTORS: {} is no folder", folder.display());
        paths.extend(Some(folder.join(name)).filter(|path| path.exists()));
    }
    let mut failures = Vec::new();
    for path in paths {
        let place = path.display();
        let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{place}: {error}"));
        assert!(rows(&text).next().is_some(), "{place} has no rows");
        for (line, cells) in rows(&text) {
            let outcome = match cells.as_slice().try_into() {
                Ok(cells) => check(cells),
                Err(_) => Err(format!("expected {CELLS} cells, separated by tabs").into()),
            };
            if let Err(error) = outcome {
                failures.push(format!("{place}:{line}: {}: {error}", cells.join(" | ")));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns the line number and the cells of each row after the header.
fn rows(text: &str) -> impl Iterator<Item = (usize, Vec<&str>)> {
    let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim_end));
    let filled = lines.filter(|(_, line)| !line.is_empty());
    filled.skip(1).map(|(number, line)| (number, line.split('\t').map(str::trim).collect()))
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|item| !item.is_empty())
}

/// Compares two lists. Numbers may differ by .001, and `low..high` matches the numbers within it.
fn compare(found: &str, expected: &str) -> Outcome {
    let is_near = |found: &str, expected: &str| -> Outcome<bool> {
        let (low, high) = expected.split_once("..").unwrap_or((expected, expected));
        let range = low.parse::<f64>()? - 0.001..=high.parse::<f64>()? + 0.001;
        Ok(range.contains(&found.parse()?))
    };
    let mut pairs = items(found).zip(items(expected));
    let is_equal = items(found).count() == items(expected).count()
        && pairs.all(|(a, b)| a == b || is_near(a, b).unwrap_or(false));
    if is_equal { Ok(()) } else { Err(format!("found {found}, expected {expected}").into()) }
}

fn filled_window(capacity: &str, samples: &str) -> Outcome<Window> {
    let mut window = Window::new(capacity.parse()?);
    for sample in items(samples) {
        window.push(Duration::from_millis(sample.parse()?));
    }
    Ok(window)
}

pub(crate) fn at(millis: u64) -> Instant {
    Instant::default() + Duration::from_millis(millis)
}

/// Reads a kind and its settings. Each setting is `name=value`, or a value at its usual place.
pub(crate) fn parse_detector(text: &str) -> Outcome<FailureDetector> {
    let (kind, settings) = text.split_once(' ').unwrap_or((text, ""));
    let ms = Duration::from_millis;
    let exponential = |threshold: u64, first, max, samples: u64| -> Outcome<_> {
        Ok(FailureDetector::exponential(Exponential {
            threshold: threshold.try_into()?,
            first_estimate: ms(first),
            max_interval: ms(max),
            max_samples: samples.try_into()?,
            is_smoothed: kind == "chitchat",
        })?)
    };
    match kind {
        "fixed" => Ok(FailureDetector::fixed(ms(parse_settings(settings, "timeout", [0])?[0]))?),
        "phi" => {
            let names = "threshold min pause first samples";
            let [threshold, min, pause, first, samples] =
                parse_settings(settings, names, [8, 100, 0, 1000, 1000])?;
            Ok(FailureDetector::phi(PhiAccrual {
                threshold: threshold.try_into()?,
                min_deviation: ms(min),
                acceptable_pause: ms(pause),
                first_estimate: ms(first),
                max_samples: samples.try_into()?,
            })?)
        }
        "chitchat" => {
            let [threshold, prior, max, samples] =
                parse_settings(settings, "threshold prior max samples", [8, 5000, 10_000, 1000])?;
            exponential(threshold, prior, max, samples)
        }
        "cassandra" => {
            let [threshold, max, first, samples] =
                parse_settings(settings, "threshold max first samples", [8, 2000, 2000, 1000])?;
            exponential(threshold, first, max, samples)
        }
        _ => Err(format!("unknown detector {kind}").into()),
    }
}

/// Returns `values`, with the settings of `text` in place of these defaults.
fn parse_settings<const N: usize>(
    text: &str,
    names: &str,
    mut values: [u64; N],
) -> Outcome<[u64; N]> {
    for (place, setting) in items(text).enumerate() {
        let (index, value) = match setting.split_once('=') {
            Some((name, value)) => (items(names).position(|it| it == name).unwrap_or(N), value),
            None => (place, setting),
        };
        *values.get_mut(index).ok_or_else(|| format!("unknown setting {setting}"))? =
            value.parse()?;
    }
    Ok(values)
}

/// Records a heartbeat at `time`, or those of `first..last/step`.
pub(crate) fn beat(detector: &mut FailureDetector, times: &str) -> Outcome {
    let (range, step) = times.split_once('/').unwrap_or((times, "1"));
    let (first, last) = range.split_once("..").unwrap_or((range, range));
    for time in (first.parse()?..=last.parse()?).step_by(step.parse()?) {
        detector.heartbeat(at(time));
    }
    Ok(())
}

pub(crate) fn parse_strategy(text: &str) -> Outcome<Strategy> {
    Ok(match text.split_once(':').unwrap_or((text, "")) {
        ("majority", "") => Strategy::KeepMajority,
        ("oldest", "") => Strategy::KeepOldest { down_if_alone: true },
        ("oldest", "keep") => Strategy::KeepOldest { down_if_alone: false },
        ("quorum", size) => Strategy::StaticQuorum { size: size.parse()? },
        ("lease", "") => Strategy::LeaseMajority,
        ("all", "") => Strategy::DownAll,
        _ => return Err(format!("unknown strategy {text}").into()),
    })
}

/// Reads a letter, a standing, `+` if reachable or `-`, `*` if indirect, and `~` if not counted.
fn parse_observed(word: &str) -> Outcome<Observed> {
    let invalid = || format!("invalid member {word}");
    let [letter, standing, flags @ ..] = word.as_bytes() else { return Err(invalid().into()) };
    if flags.is_empty() || !flags.iter().all(|flag| b"+-*~".contains(flag)) {
        return Err(invalid().into());
    }
    Ok(Observed {
        node: NodeId((*letter).into()),
        joined: 1 + b"EDCBAFG".iter().position(|it| it == letter).ok_or_else(invalid)? as u64,
        standing: match standing {
            b'u' => Standing::Up,
            b'j' => Standing::Joining,
            b'l' => Standing::Leaving,
            b'x' => Standing::Exiting,
            b'd' => Standing::Down,
            _ => return Err(invalid().into()),
        },
        is_reachable: !flags.contains(&b'-'),
        is_indirect: flags.contains(&b'*'),
        is_counted: !flags.contains(&b'~'),
    })
}
