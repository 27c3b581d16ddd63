//! The formulas of `Swim`, its table of merges, and the bytes of format version 1.

#[path = "../../src/swim/formulas.rs"]
mod formulas;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Output, Wire as _, varint};
use quorate_membership::{Cause, Change, Config, Event, Message};

use super::{Outcome, check_table, compare, items};
use crate::lan;
use crate::solo::{RECORDS, SECOND, Solo, UPDATES, encode, message, record};
use formulas::Timeout;

/// Returns the value of a function in `values.tsv`.
pub(super) fn value(function: &str, arguments: &[&str]) -> Outcome<String> {
    if let ("health", [max, changes]) = (function, arguments) {
        let mut health = 0;
        let mut values = Vec::new();
        for change in items(changes) {
            health = formulas::changed_health(health, change.parse()?, max.parse()?);
            values.push(health.to_string());
        }
        return Ok(values.join(","));
    }
    let ms = Duration::from_millis;
    let numbers = arguments.iter().map(|it| it.parse()).collect::<Result<Vec<u64>, _>>()?;
    let value: i128 = match (function, &numbers[..]) {
        ("fixed_log10", &[number]) => formulas::log10_thousandths(number).into(),
        ("retransmit", &[count, mult]) => formulas::transmissions(count, mult.try_into()?).into(),
        ("suspicion_min", &[count, mult, interval]) => {
            Timeout::new(count, mult.try_into()?, ms(interval), 1).min.as_millis().try_into()?
        }
        ("suspicion_timeout", &[count, mult, interval, max_mult, confirmations]) => {
            let timeout = Timeout::new(count, mult.try_into()?, ms(interval), max_mult.try_into()?);
            timeout.after(confirmations).as_millis().try_into()?
        }
        ("remaining_suspicion", &[confirmations, expected, elapsed, min, max]) => {
            let timeout = Timeout { min: ms(min), max: ms(max), expected };
            i128::try_from(timeout.after(confirmations).as_millis())? - i128::from(elapsed)
        }
        _ => return Err("unknown function, or wrong number of arguments".into()),
    };
    Ok(value.to_string())
}

/// The second record arrives after half of the shortest suspicion.
#[test]
fn records_merge_as_listed() {
    check_table("merge.tsv", |[_, held, arriving, how, result, told]| {
        let kind = match how {
            "gossip" => UPDATES,
            "records" => RECORDS,
            _ => return Err("expected gossip or records".into()),
        };
        let records = |text| Vec::from_iter((text != "-").then(|| record(2, text)));
        let mut solo = Solo::new(1);
        solo.receive(1, UPDATES, &[], &records(held));
        solo.idle(2 * SECOND);
        let body = Vec::from_iter((kind == RECORDS).then_some(0));
        solo.handle(1, message(kind, 5, 0, &body, &records(arriving)));
        let words = solo.outputs().into_iter().filter_map(|output| match output {
            Output::Deliver(Change::Up(_)) => Some("up"),
            Output::Deliver(Change::Updated(_)) => Some("updated"),
            Output::Deliver(Change::Down { cause: Cause::Failed, .. }) => Some("down:failed"),
            Output::Deliver(Change::Down { cause: Cause::Left, .. }) => Some("down:left"),
            Output::Deliver(Change::Down { .. }) => Some("down:restarted"),
            Output::Event(Event::Suspected { .. }) => Some("suspected"),
            Output::Event(Event::Refuted { .. }) => Some("refuted"),
            _ => None,
        });
        let words = Vec::from_iter(words).join(",").replace("down:restarted,up", "restarted");
        compare(&solo.held(2), result)?;
        compare(if words.is_empty() { "-" } else { &words }, told)
    });
}

fn bytes(hex: &str) -> Bytes {
    let digits = hex.replace(' ', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("it is hexadecimal");
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// Returns a message of a sender in generation 300 and incarnation 2.
fn with_header(kind: u8, rest: &str) -> Bytes {
    bytes(&format!("01 {kind:02x} ac02 02 0807060504030201 {rest}"))
}

#[test]
fn messages_of_version_1_keep_their_meaning() {
    let ipv6 = "07 05 03 1d 09 00000000000000000000000000000001 591b 0200 6869";
    let cases = [
        (0, "8001 05", "Ping #128"),
        (1, "09 07 05 03 00 7f000001 591b", "Ack #9 [n7 alive 5.3]"),
        (2, "09 07 05", "PingRequest #9 n7"),
        (3, "09", "Nack #9"),
        (4, ipv6, "Updates [n7 suspect 5.3 by n9]"),
        (6, "00 070503027f000001591b 080503037f000001591b", "Records [n7 dead 5.3] [n8 left 5.3]"),
    ];
    for (kind, rest, meaning) in cases {
        let message = Message::decode(&mut with_header(kind, rest)).unwrap();
        assert_eq!(message.to_string(), meaning);
        assert_eq!(encode(&message), with_header(kind, rest));
    }
}

#[test]
fn a_generation_of_any_length_is_read_exactly() {
    let of_bits =
        |bits: u32| [1 << (bits - 1), (1 << bits) - 1, 0x5a3c_96e1_0f78_b4d2 >> (63 - bits)];
    for generation in (1..=63).flat_map(of_bits) {
        let mut input = BytesMut::from(with_header(4, "07"));
        varint::put(generation, &mut input);
        input.extend(bytes("03 00 7f000001 591b"));
        let message = Message::decode(&mut input.freeze()).unwrap();
        assert_eq!(message.to_string(), format!("Updates [n7 alive {generation}.3]"));
    }
}

/// The digest and the group were computed from the description at `Message`, without this crate.
#[test]
fn a_sync_of_version_1_keeps_its_hashes() {
    let mut config = Config::new(NodeId(7), "127.0.0.1:7001".parse().unwrap());
    config.generation = 5;
    config.metadata = "nine byte".into();
    let now = Instant::default();
    let outputs = Solo { swim: lan::joining(config, now), now }.outputs();
    let Output::Send { message, .. } = &outputs[1] else { panic!("the seed is asked") };
    let mut sums = ["00000000"; 128];
    sums[87] = "d3b97a81";
    let record = "07 05 00 10 7f000001 591b 0900 6e696e652062797465";
    let expected = format!("01 05 05 00 d3b97a814cf8c2e2 00 {} {record}", sums.concat());
    assert_eq!(encode(message), bytes(&expected));
}

#[test]
fn invalid_messages_are_refused() {
    let cases = [
        (bytes("02 04"), "unknown version: 2"),
        (with_header(7, ""), "unknown kind: 7"),
        (with_header(1, "8000"), "sequence is out of range"),
        (with_header(1, "ffffffffffffffffff02"), "sequence is out of range"),
        (with_header(5, "00 00"), "the next field needs 512 bytes"),
        (with_header(4, "ffffffffffffffffff01"), "node is out of range"),
        (with_header(4, "07 80808080808080808001"), "generation is out of range"),
        (with_header(4, "07 818181818100 03 00 7f000001 591b"), "generation is out of range"),
        (with_header(4, "07 05 80808080808080808001"), "incarnation is out of range"),
        (with_header(4, "07 05 03 20"), "unknown flags: 32"),
        (with_header(4, "07 05 03 00 00000000 591b"), "invalid address"),
        (with_header(4, "07 05 03 10 7f000001 591b 0000"), "length is out of range: 0"),
        (with_header(4, "07 05 03 10 7f000001 591b 0102"), "length is out of range: 513"),
        (with_header(4, "07 05 03 10 7f000001 591b 0002"), "the next field needs 512 bytes"),
    ];
    for (mut input, expected) in cases {
        let error = Message::decode(&mut input).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
