//! Noticing that the files of an open log were deleted or replaced.
//!
//! Writes to an open file succeed although its name is gone, so no error shows such a loss.

use std::io;
use std::sync::Arc;

use quorate_core::{Disk, File};

use crate::error::WriteError;
use crate::format::name::Name;
use crate::format::to_usize;
use crate::log::Wal;
use crate::reading::source::Source;

impl<D: Disk> Wal<D> {
    /// Returns a segment that the log needs, and that is no longer in its directory. Until a later
    /// call finds all segments, writes and syncs fail as they do on a full disk.
    pub(crate) fn check_presence(&self) -> Option<Name> {
        let Ok(missing) = self.find_missing() else {
            // Only a definite absence counts. The process may be out of file handles.
            return self.shared().state.lock().missing;
        };
        self.shared().state.lock().missing = missing;
        missing
    }

    fn find_missing(&self) -> io::Result<Option<Name>> {
        let state = self.shared().state.lock();
        let active = state.segments.active.header.name();
        let file = Arc::clone(&state.segments.active.file);
        let synced_end = state.synced.end;
        let needed =
            state.segments.sealed.iter().filter(|it| it.end_index > state.synced.first_index);
        let mut names: Vec<Name> = needed.map(|segment| segment.name).collect();
        drop(state);

        let listed = match self.shared().disk.list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        names.retain(|name| listed.binary_search(&name.to_string()).is_err());
        if !self.has_same_end(active, &*file, synced_end)? {
            names.push(active);
        }

        // The log itself may have removed a segment meanwhile.
        let state = self.shared().state.lock();
        Ok(names.into_iter().find(|name| state.segments.has(*name)))
    }

    /// Returns whether the file with `name` has the last synced bytes of the `open` one. A restore
    /// under a running node leaves another file with the same name.
    fn has_same_end(&self, name: Name, open: &D::File, end: u64) -> io::Result<bool> {
        let named = match self.shared().disk.open(&name.to_string()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            named => named?,
        };
        Ok(bytes_before(&named, end)? == bytes_before(open, end)?)
    }
}

/// Returns the error of a write to a log that lacks the segment `name`.
pub(crate) fn missing_error(name: Name) -> WriteError {
    let source = io::Error::new(io::ErrorKind::NotFound, format!("{name} was deleted or moved"));
    WriteError::NoSegment { source: Arc::new(source) }
}

fn bytes_before(file: &impl File, end: u64) -> io::Result<Vec<u8>> {
    let count = end.min(COMPARED_BYTES);
    Ok(Source::peek(file)?.bytes(end - count, to_usize(count))?.to_vec())
}

/// Payloads may end with zeros, which look like unused space.
const COMPARED_BYTES: u64 = 4 << 10;
