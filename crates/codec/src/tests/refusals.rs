//! Values that do not round-trip, and their error messages.

use std::collections::BTreeMap;

use super::*;

/// Asserts that `value` is rejected as a command and as a state, with `words` in both errors.
#[track_caller]
fn assert_refused<T: Value>(value: &T, words: &[&str]) {
    for result in [encode(value), snapshot(value)] {
        let error = result.unwrap_err().to_string();
        assert!(words.iter().all(|word| error.contains(word)), "{error}");
        assert!(!error.contains("secret"), "{error}");
    }
    assert_eq!(encode_answer(value).and_then(|bytes| decode_answer::<T>(&bytes)), None);
}

values! {
    struct Users<T> {
        users: BTreeMap<String, T>,
    }
}

fn users<T>(user: T) -> Users<T> {
    Users { users: BTreeMap::from([("secret".to_owned(), user)]) }
}

#[test]
fn a_skipped_field_without_a_default_is_refused() {
    values! {
        struct User {
            #[serde(skip_serializing_if = "Vec::is_empty")]
            tags: Vec<String>,
        }
    }
    assert_refused(&users(User { tags: vec![] }), &["`users.tags`", "#[serde(default)]"]);
    assert!(snapshot(&users(User { tags: vec!["a".into()] })).is_ok());
}

#[test]
fn a_field_that_is_written_and_not_read_is_refused() {
    values! {
        struct User {
            #[serde(skip_deserializing)]
            visits: u8,
        }
    }
    assert_refused(&users(User { visits: 3 }), &["visits`", "#[serde(skip)]"]);
}

#[test]
fn an_untagged_variant_that_is_read_as_another_one_is_refused() {
    values! {
        #[serde(untagged)]
        enum Id {
            Small(u8),
            Large(u64),
            User(UserId),
            Group(GroupId),
        }
        struct UserId(String);
        struct GroupId(String);
        struct User {
            name: String,
            id: Id,
        }
    }
    let user = |id| users(User { name: "secret".into(), id });
    assert_refused(&user(Id::Large(5)), &["`users.id`", "another value"]);
    assert_refused(&user(Id::Group(GroupId("secret".into()))), &["`users.id`", "another value"]);
    assert!(encode(&user(Id::Large(500))).is_ok());
}

#[test]
fn errors_of_custom_code_name_the_field_and_no_value() {
    values! {
        enum Event {
            #[serde(skip_serializing)]
            Local,
            Login {
                #[serde(deserialize_with = "never")]
                password: String,
            },
            Count {
                #[serde(deserialize_with = "as_number")]
                count: String,
            },
        }
    }
    fn never<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Err(serde::de::Error::custom(String::deserialize(from)?))
    }
    fn as_number<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Vec::<u64>::deserialize(from).map(|_| String::new())
    }
    assert_refused(&users(Event::Local), &["`users`", "cannot be serialized"]);
    assert_refused(&users(Event::Login { password: "secret".into() }), &["`users.Login.password`"]);
    let count = Event::Count { count: "secret".into() };
    assert_refused(&users(count), &["`users.Count.count`", "expected a sequence"]);
}

#[test]
fn a_some_that_the_type_drops_is_refused() {
    values! {
        struct User {
            #[serde(deserialize_with = "without_inner_option")]
            name: Option<Option<u8>>,
        }
    }
    fn without_inner_option<'de, D: serde::Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Option<u8>>, D::Error> {
        Ok(Option::<Option<u8>>::deserialize(from)?.flatten().map(Some))
    }
    assert_refused(&users(User { name: Some(None) }), &["`users.name`", "another value"]);
    assert!(encode(&users(User { name: Some(Some(1)) })).is_ok());
}
