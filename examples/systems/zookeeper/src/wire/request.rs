//! The requests of a client. They borrow from their frame.

#![expect(clippy::exhaustive_enums, reason = "a new request must break every match")]

use bytes::BufMut as _;

use super::{Malformed, Put as _, Reader};

/// A request, by the part of the server that answers it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Request<'a> {
    /// It passes through the log, and the state answers it.
    Write(Write<'a>),
    /// It needs the present tree.
    Read(Read<'a>),
    Ping,
    Auth {
        scheme: &'a [u8],
        secret: &'a [u8],
    },
    WhoAmI,
    /// `kind` is 1 for children, 2 for data, or 3 for any.
    CheckWatches {
        path: &'a [u8],
        kind: i32,
        removes: bool,
    },
    /// `mode` is 0 for persistent, or 1 for recursive.
    AddWatch {
        path: &'a [u8],
        mode: i32,
    },
    Unknown,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Write<'a> {
    Create(Create<'a>),
    Delete { path: &'a [u8], version: i32 },
    SetData { path: &'a [u8], data: Option<&'a [u8]>, version: i32 },
    SetAcl { path: &'a [u8], acls: Vec<Acl<'a>>, version: i32 },
    Check { path: &'a [u8], version: i32 },
    Multi(Vec<Self>),
    Sync { path: &'a [u8] },
    Close,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Create<'a> {
    /// One of the three opcodes that create.
    pub opcode: i32,
    pub path: &'a [u8],
    pub data: Option<&'a [u8]>,
    pub acls: Vec<Acl<'a>>,
    /// 1 is ephemeral, 2 sequential, 3 both, and 4 a container.
    pub flags: i32,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Read<'a> {
    Exists { path: &'a [u8], watches: bool },
    Data { path: &'a [u8], watches: bool },
    Children { path: &'a [u8], watches: bool, with_stat: bool },
    Acl { path: &'a [u8] },
    Ephemerals { prefix: &'a [u8] },
    Descendants { path: &'a [u8] },
    SetWatches(SetWatches<'a>),
}

/// The watches that a client had on its former connection.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SetWatches<'a> {
    pub last_zxid: i64,
    pub data: Vec<&'a [u8]>,
    pub exists: Vec<&'a [u8]>,
    pub children: Vec<&'a [u8]>,
    pub persistent: Vec<&'a [u8]>,
    pub recursive: Vec<&'a [u8]>,
}

/// One entry of an access control list.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Acl<'a> {
    pub permissions: i32,
    pub scheme: &'a [u8],
    pub id: &'a [u8],
}

impl<'a> Request<'a> {
    /// Reads the body of a frame, and returns its xid and its request.
    ///
    /// # Errors
    ///
    /// If it ends too early, or a length or count does not fit into it.
    pub fn decode(frame: &'a [u8]) -> Result<(i32, Self), Malformed> {
        let input = &mut Reader(frame);
        let xid = input.i32()?;
        let request = match input.i32()? {
            opcode::PING => Self::Ping,
            opcode::AUTH => {
                let _type = input.i32()?;
                Self::Auth { scheme: input.text()?, secret: input.text()? }
            }
            opcode::WHO_AM_I => Self::WhoAmI,
            code @ (opcode::CHECK_WATCHES | opcode::REMOVE_WATCHES) => Self::CheckWatches {
                path: input.text()?,
                kind: input.i32()?,
                removes: code == opcode::REMOVE_WATCHES,
            },
            opcode::ADD_WATCH => Self::AddWatch { path: input.text()?, mode: input.i32()? },
            opcode::MULTI => match Write::decode_multi(input)? {
                Some(parts) => Self::Write(Write::Multi(parts)),
                None => Self::Unknown,
            },
            opcode::SET_ACL => Self::Write(Write::SetAcl {
                path: input.text()?,
                acls: input.list(Acl::decode)?,
                version: input.i32()?,
            }),
            opcode::SYNC => Self::Write(Write::Sync { path: input.text()? }),
            opcode::CLOSE => Self::Write(Write::Close),
            code => match Write::decode_part(code, input)? {
                Some(write) => Self::Write(write),
                None => Read::decode(code, input)?.map_or(Self::Unknown, Self::Read),
            },
        };
        Ok((xid, request))
    }

    /// Appends a frame.
    pub fn put(&self, xid: i32, out: &mut Vec<u8>) {
        out.put_frame(|out| {
            out.put_i32(xid);
            match *self {
                Self::Write(ref write) => {
                    out.put_i32(write.opcode());
                    write.put(out);
                }
                Self::Read(ref read) => read.put(out),
                Self::Ping => out.put_i32(opcode::PING),
                Self::Auth { scheme, secret } => {
                    out.put_i32(opcode::AUTH);
                    out.put_i32(0);
                    out.put_text(scheme);
                    out.put_text(secret);
                }
                Self::WhoAmI => out.put_i32(opcode::WHO_AM_I),
                Self::CheckWatches { path, kind, removes } => {
                    let code = if removes { opcode::REMOVE_WATCHES } else { opcode::CHECK_WATCHES };
                    put_with_path(code, path, out);
                    out.put_i32(kind);
                }
                Self::AddWatch { path, mode } => {
                    put_with_path(opcode::ADD_WATCH, path, out);
                    out.put_i32(mode);
                }
                Self::Unknown => out.put_i32(opcode::RECONFIGURE),
            }
        });
    }
}

impl<'a> Write<'a> {
    /// Returns the type of the request.
    #[must_use]
    pub const fn opcode(&self) -> i32 {
        match self {
            Self::Create(create) => create.opcode,
            Self::Delete { .. } => opcode::DELETE,
            Self::SetData { .. } => opcode::SET_DATA,
            Self::SetAcl { .. } => opcode::SET_ACL,
            Self::Check { .. } => opcode::CHECK,
            Self::Multi(_) => opcode::MULTI,
            Self::Sync { .. } => opcode::SYNC,
            Self::Close => opcode::CLOSE,
        }
    }

    /// Returns `None` if a part has an unknown type.
    fn decode_multi(input: &mut Reader<'a>) -> Result<Option<Vec<Self>>, Malformed> {
        let mut parts = Vec::new();
        loop {
            let code = input.i32()?;
            let is_done = input.bool()?;
            let _error = input.i32()?;
            if is_done {
                return Ok(Some(parts));
            }
            let Some(part) = Self::decode_part(code, input)? else { return Ok(None) };
            parts.push(part);
        }
    }

    /// Reads the requests that may also be parts of a multi.
    fn decode_part(code: i32, input: &mut Reader<'a>) -> Result<Option<Self>, Malformed> {
        Ok(Some(match code {
            opcode::CREATE | opcode::CREATE_2 | opcode::CREATE_CONTAINER => Self::Create(Create {
                opcode: code,
                path: input.text()?,
                data: input.buffer()?,
                acls: input.list(Acl::decode)?,
                flags: input.i32()?,
            }),
            opcode::DELETE => Self::Delete { path: input.text()?, version: input.i32()? },
            opcode::SET_DATA => {
                Self::SetData { path: input.text()?, data: input.buffer()?, version: input.i32()? }
            }
            opcode::CHECK => Self::Check { path: input.text()?, version: input.i32()? },
            _ => return Ok(None),
        }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Create(Create { opcode: _, path, data, acls, flags }) => {
                out.put_text(path);
                out.put_buffer(*data);
                Acl::put_all(acls.iter().copied(), out);
                out.put_i32(*flags);
            }
            Self::Delete { path, version } | Self::Check { path, version } => {
                out.put_text(path);
                out.put_i32(*version);
            }
            Self::SetData { path, data, version } => {
                out.put_text(path);
                out.put_buffer(*data);
                out.put_i32(*version);
            }
            Self::SetAcl { path, acls, version } => {
                out.put_text(path);
                Acl::put_all(acls.iter().copied(), out);
                out.put_i32(*version);
            }
            Self::Multi(parts) => {
                for part in parts {
                    out.put_i32(part.opcode());
                    out.put_bool(false);
                    out.put_i32(-1);
                    part.put(out);
                }
                out.put_slice(&Self::MULTI_END);
            }
            Self::Sync { path } => out.put_text(path),
            Self::Close => {}
        }
    }

    /// The end of a multi and of its response: the type -1, done, and the error -1.
    pub const MULTI_END: [u8; 9] = [0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff];
}

impl<'a> Read<'a> {
    fn decode(code: i32, input: &mut Reader<'a>) -> Result<Option<Self>, Malformed> {
        Ok(Some(match code {
            opcode::EXISTS => Self::Exists { path: input.text()?, watches: input.bool()? },
            opcode::GET_DATA => Self::Data { path: input.text()?, watches: input.bool()? },
            opcode::CHILDREN | opcode::CHILDREN_2 => Self::Children {
                path: input.text()?,
                watches: input.bool()?,
                with_stat: code == opcode::CHILDREN_2,
            },
            opcode::GET_ACL => Self::Acl { path: input.text()? },
            opcode::EPHEMERALS => Self::Ephemerals { prefix: input.text()? },
            opcode::DESCENDANTS => Self::Descendants { path: input.text()? },
            opcode::SET_WATCHES | opcode::SET_WATCHES_2 => {
                let mut watches = SetWatches {
                    last_zxid: input.i64()?,
                    data: input.list(Reader::text)?,
                    exists: input.list(Reader::text)?,
                    children: input.list(Reader::text)?,
                    ..SetWatches::default()
                };
                if code == opcode::SET_WATCHES_2 {
                    watches.persistent = input.list(Reader::text)?;
                    watches.recursive = input.list(Reader::text)?;
                }
                Self::SetWatches(watches)
            }
            _ => return Ok(None),
        }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Exists { path, watches } => {
                put_with_path(opcode::EXISTS, path, out);
                out.put_bool(watches);
            }
            Self::Data { path, watches } => {
                put_with_path(opcode::GET_DATA, path, out);
                out.put_bool(watches);
            }
            Self::Children { path, watches, with_stat } => {
                let code = if with_stat { opcode::CHILDREN_2 } else { opcode::CHILDREN };
                put_with_path(code, path, out);
                out.put_bool(watches);
            }
            Self::Acl { path } => put_with_path(opcode::GET_ACL, path, out),
            Self::Ephemerals { prefix } => put_with_path(opcode::EPHEMERALS, prefix, out),
            Self::Descendants { path } => put_with_path(opcode::DESCENDANTS, path, out),
            Self::SetWatches(ref watches) => {
                let SetWatches { last_zxid, data, exists, children, persistent, recursive } =
                    watches;
                out.put_i32(opcode::SET_WATCHES_2);
                out.put_i64(*last_zxid);
                for paths in [data, exists, children, persistent, recursive] {
                    out.put_list(paths, |out, path| out.put_text(path));
                }
            }
        }
    }
}

impl<'a> Acl<'a> {
    /// Lets everyone do everything.
    pub const OPEN: Self = Self { permissions: 31, scheme: b"world", id: b"anyone" };

    /// Reads one entry.
    ///
    /// # Errors
    ///
    /// If `input` ends too early.
    pub fn decode(input: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { permissions: input.i32()?, scheme: input.text()?, id: input.text()? })
    }

    /// Appends one entry.
    pub fn put(self, out: &mut Vec<u8>) {
        out.put_i32(self.permissions);
        out.put_text(self.scheme);
        out.put_text(self.id);
    }

    fn put_all(acls: impl Iterator<Item = Self>, out: &mut Vec<u8>) {
        out.put_list(acls, |out, acl| acl.put(out));
    }
}

fn put_with_path(code: i32, path: &[u8], out: &mut Vec<u8>) {
    out.put_i32(code);
    out.put_text(path);
}

/// The types of requests.
pub mod opcode {
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const CHILDREN_2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE_2: i32 = 15;
    pub const RECONFIGURE: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const EPHEMERALS: i32 = 103;
    pub const DESCENDANTS: i32 = 104;
    pub const SET_WATCHES_2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CLOSE: i32 = -11;
}
