//! The accidents of upgrades and of daily operation, with whole nodes on redb in virtual time.

mod both;
mod failures;
mod health;
mod placement;
mod programs;
mod real_time;
mod site;
