//! The name of a member, which follows its metadata in messages. The documentation of `Message` has
//! the layout.

use bytes::Bytes;

use crate::{ConfigError, NodeId};

/// Checks that `name` is valid, and belongs to `node`.
pub(crate) fn check(name: &str, node: NodeId) -> Result<(), ConfigError> {
    // Names are printed in logs. A stray line break from a file would also change the id.
    let is_printable = !name.contains(char::is_control);
    if !is_printable || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(ConfigError::Name);
    }
    if NodeId::from_name(name) != node {
        return Err(ConfigError::NameMismatch);
    }
    Ok(())
}

/// Returns `metadata` as messages carry it. `name` must have passed [`check`].
pub(crate) fn attach(metadata: Bytes, name: Option<&str>) -> Bytes {
    let Some(name) = name else { return metadata };
    let length = u8::try_from(name.len()).expect("the name was checked");
    [&metadata[..], name.as_bytes(), &[length], MARKER].concat().into()
}

/// Returns the name at the end of the metadata that `node` has sent. Other bytes do not pass for a
/// name, because the name must hash to `node`.
pub(crate) fn find(sent: &[u8], node: NodeId) -> Option<&str> {
    let (length, rest) = sent.strip_suffix(MARKER)?.split_last()?;
    let start = rest.len().checked_sub(usize::from(*length))?;
    let name = str::from_utf8(&rest[start..]).ok()?;
    check(name, node).ok()?;
    Some(name)
}

/// Returns the number of bytes that `name` adds to the metadata.
pub(crate) const fn sent_bytes(name: &str) -> usize {
    name.len() + 1 + MARKER.len()
}

/// A byte that no UTF-8 text has, and the version.
const MARKER: &[u8] = &[0xff, 1];

/// The length must fit a byte. Every name in DNS does.
const NAME_BYTES_MAX: usize = 255;
