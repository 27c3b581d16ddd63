//! A bare Fetch request of version 4, for the facts that client libraries hide.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::process::COMMAND_SECONDS;
use crate::report::ensure;

/// A request for partition 0 of a topic, on a connection of its own.
pub(super) struct Fetch {
    stream: TcpStream,
    topic_bytes: usize,
}

impl Fetch {
    /// Sends a request that waits until there is a record at `offset`.
    pub(super) fn send(address: &str, topic: &str, offset: u64) -> Result<Self, String> {
        let request = request(topic, offset);
        let send = || -> io::Result<TcpStream> {
            let mut stream = TcpStream::connect(address)?;
            stream.set_read_timeout(Some(Duration::from_secs(COMMAND_SECONDS)))?;
            let length = u32::try_from(request.len()).expect("the request is short");
            stream.write_all(&[&length.to_be_bytes()[..], &request].concat())?;
            Ok(stream)
        };
        let stream = send().map_err(|error| format!("fetch from {address}: {error}"))?;
        Ok(Self { stream, topic_bytes: topic.len() })
    }

    /// Waits for the response, and returns the number of the codec of its first batch.
    pub(super) fn first_codec(mut self) -> Result<usize, String> {
        let response = self.receive().map_err(|error| format!("fetch: {error}"))?;
        let partition = response.get(BYTES_BEFORE_ERROR + self.topic_bytes..).unwrap_or_default();
        let error = partition.first_chunk().map(|bytes| i16::from_be_bytes(*bytes));
        ensure(error == Some(0), &format!("a fetch has the error {error:?}"))?;
        let attributes = partition.get(BYTES_BEFORE_BATCH + CODEC_POSITION);
        Ok(usize::from(attributes.ok_or("a fetch has no records")? & 0b111))
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut response = Vec::new();
        (&self.stream).take(u32::from_be_bytes(length).into()).read_to_end(&mut response)?;
        Ok(response)
    }
}

fn request(topic: &str, offset: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(1_i16.to_be_bytes()); // API key
    bytes.extend(4_i16.to_be_bytes()); // version
    bytes.extend(0_i32.to_be_bytes()); // correlation id
    bytes.extend(0_i16.to_be_bytes()); // empty client id
    bytes.extend((-1_i32).to_be_bytes()); // replica id of a consumer
    bytes.extend(WAIT_MILLISECONDS.to_be_bytes());
    bytes.extend(1_i32.to_be_bytes()); // minimum bytes
    bytes.extend(RESPONSE_BYTES_MAX.to_be_bytes());
    bytes.push(0); // isolation level
    bytes.extend(1_i32.to_be_bytes()); // number of topics
    bytes.extend(u16::try_from(topic.len()).expect("the name is short").to_be_bytes());
    bytes.extend(topic.as_bytes());
    bytes.extend(1_i32.to_be_bytes()); // number of partitions
    bytes.extend(0_i32.to_be_bytes()); // partition
    bytes.extend(offset.to_be_bytes());
    bytes.extend(RESPONSE_BYTES_MAX.to_be_bytes());
    bytes
}

const WAIT_MILLISECONDS: i32 = 30_000;
const RESPONSE_BYTES_MAX: i32 = 1 << 20;

/// Correlation id, throttle time, topic count, length of the name, partition count, partition.
const BYTES_BEFORE_ERROR: usize = 4 + 4 + 4 + 2 + 4 + 4;

/// Error, high-water mark, last stable offset, no aborted transactions, length of the records.
const BYTES_BEFORE_BATCH: usize = 2 + 8 + 8 + 4 + 4;

/// The low byte of the attributes of a batch.
const CODEC_POSITION: usize = 22;
