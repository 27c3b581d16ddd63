//! The guards with real clients and servers, on loopback.

mod grpc;
mod programs;
mod rest;
