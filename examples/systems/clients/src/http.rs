//! A client for JSON over HTTP/1.1, on the loopback interface.

use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use serde_json::{Deserializer, Value};

use crate::process::COMMAND_SECONDS;

#[derive(Debug, PartialEq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The JSON values of the body. Never empty.
    pub(crate) messages: Vec<Value>,
}

/// Sends a request such as `GET /version`. Reads a streamed body only up to `count` messages.
pub(crate) fn request(port: u16, line: &str, body: &str, count: usize) -> Result<Response, String> {
    let response = send(port, line, body).and_then(|mut reader| read_response(&mut reader, count));
    response.map_err(|error| format!("{line} {body:.300}: {error}"))
}

/// Sends a request whose response needs no body, and returns the status.
pub(crate) fn status(port: u16, line: &str, body: &str) -> Result<u16, String> {
    let status = send(port, line, body).and_then(|mut reader| read_status(&mut reader));
    status.map_err(|error| format!("{line} {body:.300}: {error}"))
}

/// Sends a request whose response is no JSON, and returns all of that response.
pub(crate) fn text(port: u16, line: &str) -> Result<String, String> {
    send(port, line, "").and_then(io::read_to_string).map_err(|error| format!("{line}: {error}"))
}

fn send(port: u16, line: &str, body: &str) -> io::Result<impl BufRead> {
    let timeout = Duration::from_secs(COMMAND_SECONDS);
    let mut stream = TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let head = format!("{line} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close");
    let content = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n{content}\r\n\r\n{body}").as_bytes())?;
    Ok(BufReader::new(stream))
}

fn read_status(reader: &mut impl BufRead) -> io::Result<u16> {
    let status = read_line(reader)?.split(' ').nth(1).and_then(|status| status.parse().ok());
    status.ok_or_else(|| io::Error::other("the response has no status"))
}

fn read_response(reader: &mut impl BufRead, count: usize) -> io::Result<Response> {
    let status = read_status(reader)?;
    let mut is_chunked = false;
    loop {
        match read_line(reader)?.to_ascii_lowercase().as_str() {
            "" => break,
            "transfer-encoding: chunked" => is_chunked = true,
            _ => {}
        }
    }
    let mut body = Vec::new();
    if is_chunked {
        while complete_messages(&body).len() < count {
            let length = u64::from_str_radix(&read_line(reader)?, 16).map_err(io::Error::other)?;
            if length == 0 {
                break;
            }
            reader.take(length).read_to_end(&mut body)?;
            read_line(reader)?;
        }
    } else {
        reader.read_to_end(&mut body)?;
    }
    let messages = complete_messages(&body);
    if messages.is_empty() {
        let body = String::from_utf8_lossy(&body);
        return Err(io::Error::other(format!("status {status} without JSON: {body}")));
    }
    Ok(Response { status, messages })
}

/// Returns the JSON values at the start of a stream, whose last value may be incomplete.
pub(crate) fn complete_messages(stream: &[u8]) -> Vec<Value> {
    Deserializer::from_slice(stream).into_iter().map_while(Result::ok).collect()
}

/// Returns the elements of an array. Servers leave out empty ones.
pub(crate) fn elements(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

fn read_line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    Ok(line.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn messages_may_span_the_chunks_of_an_unfinished_stream() {
        let text = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                    5\r\n[1]\n[\r\n2\r\n2]\r\n";
        let response = read_response(&mut text.as_bytes(), 2).expect("two messages are there");
        assert_eq!(response, Response { status: 200, messages: vec![json!([1]), json!([2])] });
        assert!(read_response(&mut text.as_bytes(), 3).is_err());
    }
}
