//! The public functions. The tests of all forms need private items, and are in `src/tests`.

use quorate_codec::{decode, encode};
use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize, PartialEq, Serialize)]
enum Drink {
    Tea { cups: u8 },
}

#[test]
fn a_value_has_these_bytes() {
    let bytes = b"\x81\xa3Tea\x81\xa4cups\x02";
    assert_eq!(encode(&Drink::Tea { cups: 2 }).unwrap(), bytes[..]);
    assert_eq!(decode::<Drink>(bytes).unwrap(), Drink::Tea { cups: 2 });
}

#[test]
fn the_error_for_another_type_quotes_no_value() {
    let error = decode::<Drink>(&encode(&"secret".to_owned()).unwrap()).unwrap_err();
    let expected = "the value has an unknown variant; use the type that wrote it";
    assert!(error.to_string().starts_with(expected), "{error}");
}

#[test]
fn a_number_in_place_of_a_variant_gives_no_name_to_the_error() {
    let error = decode::<(String, Drink)>(&encode(&("secret".to_owned(), 0)).unwrap()).unwrap_err();
    assert!(error.to_string().starts_with("the value cannot be read"), "{error}");
}

#[test]
fn endless_nesting_is_refused() {
    let error = decode::<serde_json::Value>(&vec![0x91; 1 << 20]).unwrap_err();
    assert!(error.to_string().contains("deeper than 1024 levels"), "{error}");
}
