//! The conventions that the crates share: serde, `FromStr`, errors and futures.

mod bounds;
mod paths;
mod settings;
mod values;
