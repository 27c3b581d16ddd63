//! A client for HTTP/1.0, whose responses end with their connection. It never repeats a request.

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

pub(crate) fn get(address: SocketAddr, path: &str) -> Result<String, String> {
    call(address, &format!("GET {path} HTTP/1.0\r\n\r\n"))
}

pub(crate) fn post(address: SocketAddr, path: &str, body: &str) -> Result<String, String> {
    call(address, &format!("POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

/// Returns the body of a response with the status 200.
fn call(address: SocketAddr, request: &str) -> Result<String, String> {
    let response = exchange(address, request).map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(response),
    }
}

fn exchange(address: SocketAddr, request: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(request.as_bytes())?;
    io::read_to_string(stream)
}
