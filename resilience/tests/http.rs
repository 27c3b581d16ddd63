//! The layers for HTTP and gRPC around a scripted service. `examples/resilience/http` tests them
//! with real clients and servers.

mod guards;
mod quotas;
mod retries;
mod script;
