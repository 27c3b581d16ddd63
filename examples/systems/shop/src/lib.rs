//! A whole service to watch and to break. The README describes it; this library exists for its
//! tests.

mod app;
mod arguments;
mod cache;
mod clients;
mod clock;
mod config;
mod console;
mod database;
mod demo;
mod http;
mod ledger;
mod monitor;
mod plan;
mod process;
mod proxy;
mod queue;
mod recommender;
mod scheduler;
mod start;
mod telemetry;
mod worker;

pub use arguments::Arguments;
pub use start::run;
