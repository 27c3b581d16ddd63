//! Sends statements at the level ALL, in version 4 of Cassandra's protocol.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

pub struct Connection(TcpStream);

impl Connection {
    pub fn open(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let mut connection = Self(stream);
        connection.request(STARTUP, b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0")?;
        Ok(connection)
    }

    /// Returns the body of the result.
    pub fn execute(&mut self, text: &str) -> io::Result<Vec<u8>> {
        let length = (text.len() as u32).to_be_bytes();
        self.request(QUERY, &[&length, text.as_bytes(), ALL_WITHOUT_FLAGS].concat())
    }

    /// Executes writes in batches.
    pub fn fill(&mut self, writes: impl Iterator<Item = String>) -> io::Result<()> {
        for batch in writes.collect::<Vec<_>>().chunks(BATCH_ROWS) {
            self.execute(&format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", batch.join("; ")))?;
        }
        Ok(())
    }

    /// Fails unless `source`, a table with an optional condition, has `expected` rows.
    pub fn expect_rows(&mut self, source: &str, expected: usize) -> io::Result<()> {
        let result = self.execute(&format!("SELECT count(*) FROM {source}"))?;
        // The only cell ends the result.
        let found = result.last_chunk().copied().map(u64::from_be_bytes);
        if found != Some(expected as u64) {
            return Err(io::Error::other(format!("{source} has {found:?} of {expected} rows")));
        }
        Ok(())
    }

    fn request(&mut self, opcode: u8, body: &[u8]) -> io::Result<Vec<u8>> {
        let mut frame = vec![VERSION, 0, 0, 0, opcode];
        frame.extend((body.len() as u32).to_be_bytes());
        frame.extend(body);
        self.0.write_all(&frame)?;

        let mut header = [0; 9];
        self.0.read_exact(&mut header)?;
        let [_, _, _, _, opcode, length @ ..] = header;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut body)?;
        if opcode == ERROR {
            return Err(io::Error::other(body.escape_ascii().to_string()));
        }
        Ok(body)
    }
}

const VERSION: u8 = 4;
const ERROR: u8 = 0;
const STARTUP: u8 = 1;
const QUERY: u8 = 7;
const ALL_WITHOUT_FLAGS: &[u8] = &[0, 5, 0];

const BATCH_ROWS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(120);
