//! HTTP as text, so that a test can also send what no library would.

use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use crate::kit::PATIENCE;

/// A request or a response.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) first_line: String,
    headers: Vec<String>,
    pub(crate) body: String,
}

impl Message {
    /// Returns `None` at the end of the connection. A missing end of the body is left out.
    pub(crate) fn read(reader: &mut impl BufRead) -> Option<Self> {
        let mut lines = reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let first_line = lines.next()?;
        let mut message = Self { first_line, headers: lines.collect(), body: String::new() };
        let length = message.header("content-length").map_or(0, |text| text.parse().unwrap());
        reader.take(length).read_to_string(&mut message.body).ok()?;
        Some(message)
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(crate) fn status(&self) -> u16 {
        self.first_line.split(' ').nth(1).unwrap().parse().unwrap()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }
}

/// `request` is such as `GET /`.
pub(crate) fn call(address: SocketAddr, request: &str, headers: &[&str], body: &str) -> Message {
    let mut text = format!("{request} HTTP/1.1\r\nconnection: close\r\n");
    if !headers.iter().any(|header| header.starts_with("host:")) {
        text += &format!("host: {address}\r\n");
    }
    for header in headers {
        text += &format!("{header}\r\n");
    }
    text += &format!("content-length: {}\r\n\r\n{body}", body.len());
    send(address, &text).unwrap_or_else(|| panic!("no response to {request}"))
}

pub(crate) fn get(address: SocketAddr, path: &str) -> Message {
    call(address, &format!("GET {path}"), &[], "")
}

pub(crate) fn send(address: SocketAddr, text: &str) -> Option<Message> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // A server may answer and close before it has read everything.
    _ = stream.write_all(text.as_bytes());
    Message::read(&mut BufReader::new(stream))
}
