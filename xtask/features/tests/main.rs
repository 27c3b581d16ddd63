//! The conventions that the crates share: serde, `FromStr`, errors and futures.

mod bounds;
mod settings;
mod values;
