//! The file format of a cluster backup.
//!
//! ```text
//! file        "QRTHBAK" | u8 version = 1 | head | (section | data ..) .. | end
//! block       u8 kind | u32 length | body | u32 CRC-32 of all kinds, lengths and bodies so far
//!
//! 1 head      u64 milliseconds since 1970 | text of the catalog
//! 2 section   u64 node | u8 form | line of the file PART | present members, such as "1,2,3"
//! 3 data      the next chunk of the section: of a log image (form 0) or a `Node` backup (form 1)
//! 4 end       a line for each omission
//! ```
//!
//! Numbers are little-endian, and strings are prefixed with their length as a varint. The checksum
//! is cumulative, so it also detects missing or reordered blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, BufMut as _};
use crc32fast::Hasher;
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire};

use crate::server::AdminError;
use crate::server::catalog::{Catalog, members_text, parse_members};
use crate::server::part_file::PartFile;

/// A summary of a cluster backup.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BackupInfo {
    /// When the backup began.
    pub time: SystemTime,
    /// The size of each part, in bytes.
    pub parts: BTreeMap<String, u64>,
    /// The parts and members that were left out, each with the reason.
    pub omissions: Vec<String>,
    /// The random id of the cluster.
    #[doc(hidden)]
    pub identity: Option<u64>,
}

#[derive(Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "blocks are handled one at a time")]
pub(crate) enum Block {
    Head { wall_millis: u64, catalog: Catalog },
    Section(Section),
    Data(Bytes),
    End { omissions: Vec<String> },
}

/// The header before the data of one part from one node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Section {
    pub(crate) node: NodeId,
    pub(crate) form: Form,
    pub(crate) file: PartFile,
    pub(crate) members: BTreeSet<NodeId>,
}

/// The kind of data in a section.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Form {
    /// The directory of one member. Each member has a section.
    Logs = 0,
    /// The replicated state, which is the same at all members. The part has one section.
    State = 1,
}

#[derive(Default)]
pub(crate) struct BlockWriter {
    checksum: Hasher,
}

pub(crate) struct BlockReader<R> {
    source: R,
    checksum: Hasher,
    /// The offset after the last intact block, for error messages.
    offset: u64,
}

/// The metadata of a backup: everything except its data blocks.
pub(crate) struct Outline {
    pub(crate) info: BackupInfo,
    pub(crate) catalog: Catalog,
    pub(crate) sections: Vec<Section>,
}

impl BlockWriter {
    /// Encodes the next block. The head block is preceded by the magic bytes and the version.
    pub(crate) fn encode(&mut self, block: &Block) -> Bytes {
        let mut out = BytesMut::new();
        let mut body = BytesMut::new();
        let kind = match block {
            Block::Head { wall_millis, catalog } => {
                out.put_slice(MAGIC);
                out.put_u8(VERSION);
                wall_millis.encode(&mut body);
                catalog.to_string().encode(&mut body);
                1
            }
            Block::Section(Section { node, form, file, members }) => {
                node.0.encode(&mut body);
                form.encode(&mut body);
                file.to_string().encode(&mut body);
                members_text(members).encode(&mut body);
                2
            }
            Block::Data(data) => {
                body.put_slice(data);
                3
            }
            Block::End { omissions } => {
                omissions.join("\n").encode(&mut body);
                4
            }
        };

        let start = out.len();
        out.put_u8(kind);
        out.put_u32_le(u32::try_from(body.len()).expect("a block has a few MiB"));
        out.put_slice(&body);
        self.checksum.update(&out[start..]);
        out.put_u32_le(self.checksum.clone().finalize());
        out.freeze()
    }
}

impl<R: Read> BlockReader<R> {
    /// Checks the magic bytes and the version.
    pub(crate) fn open(mut source: R) -> Result<Self, AdminError> {
        let mut first = Vec::new();
        source.by_ref().take(8).read_to_end(&mut first)?;
        match first.strip_prefix(MAGIC) {
            Some([VERSION]) => Ok(Self { source, checksum: Hasher::new(), offset: 8 }),
            Some([_]) => {
                Err(AdminError::failed("the backup has another version: upgrade this binary"))
            }
            _ => Err(AdminError::failed(
                "the file is not a host backup; unpack it if it is compressed",
            )),
        }
    }

    pub(crate) fn next_block(&mut self) -> Result<Block, AdminError> {
        // The head has one byte for the kind, and four for the length.
        let head = self.take(5)?;
        let length = head.slice(1..).get_u32_le() as usize;
        if length > BODY_BYTES_MAX {
            return Err(self.corrupt());
        }

        let body = self.take(length)?;
        self.checksum.update(&head);
        self.checksum.update(&body);
        if self.take(4)?.get_u32_le() != self.checksum.clone().finalize() {
            return Err(self.corrupt());
        }

        let block = decode(head[0], body).ok_or_else(|| self.corrupt())?;
        self.offset += length as u64 + 9; // the head and the checksum
        Ok(block)
    }

    /// Reads all blocks, and checks their order.
    pub(crate) fn into_outline(mut self) -> Result<Outline, AdminError> {
        let Block::Head { wall_millis, catalog } = self.next_block()? else {
            return Err(self.corrupt());
        };
        let time = UNIX_EPOCH.checked_add(Duration::from_millis(wall_millis)).unwrap_or(UNIX_EPOCH);
        let mut parts = BTreeMap::new();
        let mut sections: Vec<Section> = Vec::new();

        let omissions = loop {
            match (self.next_block()?, sections.last()) {
                (Block::Section(section), _) => sections.push(section),
                (Block::Data(data), Some(section)) => {
                    *parts.entry(section.file.name.clone()).or_default() += data.len() as u64;
                }
                (Block::End { omissions }, _) => break omissions,
                // A second head, or data before the first section.
                _ => return Err(self.corrupt()),
            }
        };

        self.check_end()?;
        let info = BackupInfo { time, parts, omissions, identity: catalog.identity };
        Ok(Outline { info, catalog, sections })
    }

    /// Rejects trailing bytes. A script that uses `>>` instead of `>` appends each new backup to
    /// the old one, and a restore would silently use the oldest.
    pub(super) fn check_end(&mut self) -> Result<(), AdminError> {
        if self.source.by_ref().take(1).read_to_end(&mut Vec::new())? > 0 {
            return Err(self.corrupt());
        }
        Ok(())
    }

    fn take(&mut self, count: usize) -> Result<Bytes, AdminError> {
        let mut bytes = vec![0; count];
        match self.source.read_exact(&mut bytes) {
            Ok(()) => Ok(bytes.into()),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(self.corrupt()),
            Err(error) => Err(error.into()),
        }
    }

    const fn corrupt(&self) -> AdminError {
        AdminError::Corrupt { offset: self.offset }
    }
}

impl Wire for Form {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(*self as u8);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Logs),
            1 => Ok(Self::State),
            found => Err(DecodeError::UnknownKind { field: "form", found }),
        }
    }
}

/// Reads a backup to its end, and checks that it is complete and intact.
///
/// # Errors
///
/// [`AdminError`] if it is cut or corrupt, is no backup of hosts, or cannot be read.
pub fn verify_backup(source: impl Read) -> Result<BackupInfo, AdminError> {
    Ok(BlockReader::open(source)?.into_outline()?.info)
}

/// Returns whether `first_bytes` are the beginning of a cluster backup.
#[doc(hidden)]
#[must_use]
pub fn is_backup(first_bytes: &[u8]) -> bool {
    first_bytes.starts_with(MAGIC)
}

fn decode(kind: u8, mut body: Bytes) -> Option<Block> {
    let text = |body: &mut Bytes| String::decode(body).ok();
    Some(match kind {
        1 => Block::Head {
            wall_millis: u64::decode(&mut body).ok()?,
            catalog: Catalog::parse(&text(&mut body)?)?,
        },
        2 => Block::Section(Section {
            node: NodeId(u64::decode(&mut body).ok()?),
            form: Form::decode(&mut body).ok()?,
            file: PartFile::parse(&text(&mut body)?)?,
            members: parse_members(&text(&mut body)?)?,
        }),
        3 => Block::Data(body),
        4 => Block::End { omissions: text(&mut body)?.lines().map(str::to_owned).collect() },
        _ => return None,
    })
}

pub(super) const MAGIC: &[u8] = b"QRTHBAK";
const VERSION: u8 = 1;

/// The limit of an admin call, and therefore of a block. It bounds what a corrupt length allocates.
const BODY_BYTES_MAX: usize = 4 << 20;
