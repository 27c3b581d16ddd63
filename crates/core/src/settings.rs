//! The serde form that the configurations of all crates share.
//!
//! - A missing key keeps its default.
//! - An unknown key is an error, because a misspelled limit would have no effect.
//! - Durations are text, such as `"150ms"`; see [`Readable`].
//! - The result passes the check that the constructor of its user applies.

mod readable;
mod text_bytes;

pub use readable::{Readable, parse_duration};
use serde::{Deserialize, Deserializer};

/// Implements `Serialize` and `Deserialize` for a configuration.
///
/// Each field must be in one of four lists, or the code does not compile:
///
/// - `required` fields have no default. The expression `defaults` may use them by name.
/// - `readable` fields have the form of [`Readable`].
/// - `plain` fields have the form of their type.
/// - `skipped` fields, such as callbacks, keep their default.
///
/// `check` takes a reference to the configuration, and returns a `Result`. The optional `writable`
/// does the same before `Serialize`, for skipped fields whose silent loss would do harm.
///
/// ```
/// use std::time::Duration;
///
/// struct Config {
///     node: u64,
///     timeout: Duration,
///     max_peers: usize,
/// }
///
/// quorate_core::serde_settings! {
///     Config,
///     defaults: Config { node, timeout: Duration::from_secs(1), max_peers: 8 },
///     check: quorate_core::settings::always_valid,
///     required { node: u64 }
///     readable { timeout: Duration }
///     plain { max_peers: usize }
/// }
///
/// let config: Config = serde_json::from_str(r#"{"node": 1, "timeout": "2m"}"#)?;
/// assert_eq!((config.timeout.as_secs(), config.max_peers), (120, 8));
/// # Ok::<(), serde_json::Error>(())
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! serde_settings {
    (
        $config:ty,
        defaults: $defaults:expr,
        check: $check:expr,
        $(writable: $writable:expr,)?
        $(required { $($required:ident: $required_type:ty),+ $(,)? })?
        $(readable { $($readable:ident: $readable_type:ty),+ $(,)? })?
        $(plain { $($plain:ident: $plain_type:ty),+ $(,)? })?
        $(skipped { $($skipped:ident),+ $(,)? })?
    ) => {
        impl ::serde::Serialize for $config {
            fn serialize<S>(&self, serializer: S) -> ::std::result::Result<S::Ok, S::Error>
            where
                S: ::serde::Serializer,
            {
                #[derive(::serde::Serialize)]
                struct SettingsForm<'a> {
                    $($($required: &'a $required_type,)+)?
                    $($($readable: &'a $crate::settings::Readable<$readable_type>,)+)?
                    $($($plain: &'a $plain_type,)+)?
                }

                $(($writable)(self).map_err(::serde::ser::Error::custom)?;)?

                // Exhaustive on purpose: a new field must join one of the lists.
                let Self {
                    $($($required,)+)?
                    $($($readable,)+)?
                    $($($plain,)+)?
                    $($($skipped: _,)+)?
                } = self;

                let form = SettingsForm {
                    $($($required,)+)?
                    $($($readable: &$crate::settings::Readable(Clone::clone($readable)),)+)?
                    $($($plain,)+)?
                };
                ::serde::Serialize::serialize(&form, serializer)
            }
        }

        /// Missing keys keep their defaults. Unknown keys and invalid settings are errors.
        /// Durations are text, such as `"150ms"` or `"1h 30m"`.
        impl<'de> ::serde::Deserialize<'de> for $config {
            fn deserialize<D>(deserializer: D) -> ::std::result::Result<Self, D::Error>
            where
                D: ::serde::Deserializer<'de>,
            {
                use $crate::settings::Setting;

                #[derive(::serde::Deserialize)]
                #[serde(deny_unknown_fields, expecting = "a table of settings")]
                struct SettingsForm {
                    $($($required: $required_type,)+)?
                    $($(
                        #[serde(default)]
                        $readable: Setting<$crate::settings::Readable<$readable_type>>,
                    )+)?
                    $($(
                        #[serde(default)]
                        $plain: Setting<$plain_type>,
                    )+)?
                }

                let form: SettingsForm = ::serde::Deserialize::deserialize(deserializer)?;
                $($(let $required = form.$required;)+)?

                let mut config: Self = $defaults;
                $($(if let Setting::Given(value) = form.$readable {
                    config.$readable = value.0;
                })+)?
                $($(if let Setting::Given(value) = form.$plain {
                    config.$plain = value;
                })+)?

                ($check)(&config).map_err(::serde::de::Error::custom)?;
                Ok(config)
            }
        }
    };
}

/// A key that may be missing. Unlike `Option`, it tells a missing key from `null`, and adds no tag
/// in binary formats.
#[derive(Debug, Default)]
#[expect(clippy::exhaustive_enums, reason = "there is no third case")]
pub enum Setting<T> {
    /// The input lacks the key.
    #[default]
    Missing,
    /// The value of the key.
    Given(T),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Setting<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::Given)
    }
}

/// The `check` of a configuration whose constructor accepts all values.
///
/// # Errors
///
/// Never.
pub const fn always_valid<T>(_: &T) -> Result<(), &'static str> {
    Ok(())
}
