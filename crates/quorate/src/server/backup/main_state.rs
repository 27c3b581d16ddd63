//! Lets the functions for the backup of one handle also read a backup of its private host, which
//! the tool writes.

use std::io::{self, Read};

use quorate_core::Bytes;

use super::format::MAGIC;
use super::{Block, BlockReader, Form, is_backup};
use crate::server::AdminError;
use crate::server::config::MAIN;

/// Reads the state of the part `main` from a backup of hosts. Fails at any other data, which a
/// restore would otherwise drop silently.
struct MainState<R> {
    blocks: BlockReader<R>,
    unread: Bytes,
    has_ended: bool,
}

/// Returns the backup of a handle: `source` itself, or the one inside of it.
pub(crate) fn backup_of_handle<'a>(mut source: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut head = Vec::new();
    source.by_ref().take(MAGIC.len() as u64).read_to_end(&mut head)?;
    let is_of_hosts = is_backup(&head);
    let whole = io::Cursor::new(head).chain(source);
    if !is_of_hosts {
        return Ok(Box::new(whole));
    }

    let blocks = BlockReader::open(whole).map_err(io::Error::other)?;
    Ok(Box::new(MainState { blocks, unread: Bytes::new(), has_ended: false }))
}

impl<R: Read> MainState<R> {
    fn read_block(&mut self) -> Result<(), AdminError> {
        match self.blocks.next_block()? {
            Block::Head { .. } => {}
            Block::Section(it) if it.file.name == MAIN && it.form == Form::State => {}
            Block::Section(other) => {
                return Err(AdminError::failed(format!(
                    "it has the part `{}`: use `HostBuilder::restore` and `host::verify_backup`",
                    other.file.name
                )));
            }
            Block::Data(data) => self.unread = data,
            Block::End { .. } => {
                self.blocks.check_end()?;
                self.has_ended = true;
            }
        }
        Ok(())
    }
}

impl<R: Read> Read for MainState<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && !self.has_ended {
            self.read_block().map_err(io::Error::other)?;
        }
        let chunk = self.unread.split_to(self.unread.len().min(into.len()));
        chunk.as_ref().read(into)
    }
}
