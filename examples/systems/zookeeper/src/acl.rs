//! Access control: who a connection is, and what a list allows.
//!
//! A stored list is its entries in jute, without their count. The usual list, which allows
//! everything to everyone, is stored as no bytes.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::{Acl, Code, Put as _, Reader};

/// The identities of a connection. Its commands carry them, so that all nodes decide alike.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Identities {
    ip: IpAddr,
    /// Each is `user:base64(sha1(user:password))`.
    digests: Vec<String>,
}

impl Identities {
    pub(crate) const fn new(ip: IpAddr) -> Self {
        Self { ip: ip.to_canonical(), digests: Vec::new() }
    }

    /// Adds an identity. No password is wrong: it just matches no list.
    pub(crate) fn authenticate(&mut self, scheme: &[u8], secret: &[u8]) -> Result<(), Code> {
        match scheme {
            b"ip" => return Ok(()),
            b"digest" => {}
            _ => return Err(Code::AuthFailed),
        }
        let user = String::from_utf8_lossy(user_of(secret));
        let hash = BASE64_STANDARD.encode(sha1_smol::Sha1::from(secret).digest().bytes());
        let digest = format!("{user}:{hash}");
        if self.digests.contains(&digest) {
            return Ok(());
        }
        if self.bytes() + digest.len() > IDENTITY_BYTES_MAX {
            return Err(Code::AuthFailed);
        }
        self.digests.push(digest);
        Ok(())
    }

    /// Fails unless the stored `list` gives one of these identities one of the `permissions`.
    pub(crate) fn check(&self, list: &[u8], permissions: i32) -> Result<(), Code> {
        let allows = |acl: Acl<'_>| acl.permissions & permissions != 0 && self.matches(acl);
        if entries(list).any(allows) { Ok(()) } else { Err(Code::NoAuth) }
    }

    /// Returns the list that is stored for `acls`. The scheme `auth` stands for all digests.
    pub(crate) fn resolve(&self, acls: &[Acl<'_>]) -> Result<Bytes, Code> {
        match acls {
            [] => return Err(Code::InvalidAcl),
            [Acl::OPEN] => return Ok(Bytes::new()),
            _ => {}
        }
        let mut seen = BTreeSet::new();
        let mut list = Vec::new();
        for acl in acls.iter().filter(|acl| seen.insert(**acl)) {
            if acl.scheme == b"auth" && !self.digests.is_empty() {
                for digest in &self.digests {
                    Acl { scheme: b"digest", id: digest.as_bytes(), ..*acl }.put(&mut list);
                }
            } else if is_valid(*acl) {
                acl.put(&mut list);
            } else {
                return Err(Code::InvalidAcl);
            }
            if list.len() > LIST_BYTES_MAX {
                return Err(Code::InvalidAcl);
            }
        }
        Ok(list.into_boxed_slice().into())
    }

    /// Appends the stored `list` for a response. Only an administrator sees its hashes.
    pub(crate) fn put_list(&self, list: &[u8], out: &mut Vec<u8>) {
        let is_admin = self.check(list, ADMIN).is_ok();
        out.put_list(entries(list), |out, acl| {
            if acl.scheme == b"digest" && !is_admin {
                Acl { id: &[user_of(acl.id), b":x"].concat(), ..acl }.put(out);
            } else {
                acl.put(out);
            }
        });
    }

    /// Appends the scheme and the user of each identity.
    pub(crate) fn put_users(&self, out: &mut Vec<u8>) {
        let ip = self.ip.to_string();
        let users = self.digests.iter().map(|digest| ("digest", user_of(digest.as_bytes())));
        out.put_list([("ip", ip.as_bytes())].into_iter().chain(users), |out, (scheme, user)| {
            out.put_text(scheme.as_bytes());
            out.put_text(user);
        });
    }

    /// Returns about how much these identities add to a command.
    pub(crate) fn bytes(&self) -> usize {
        self.digests.iter().map(String::len).sum()
    }

    fn matches(&self, acl: Acl<'_>) -> bool {
        match (acl.scheme, self.ip) {
            (b"world", _) => true,
            (b"digest", _) => self.digests.iter().any(|digest| digest.as_bytes() == acl.id),
            (b"ip", IpAddr::V4(ip)) => Network::parse(acl.id).is_some_and(|it| it.contains(ip)),
            _ => false,
        }
    }
}

fn entries(list: &[u8]) -> impl Iterator<Item = Acl<'_>> {
    let mut input = Reader(list);
    let open = list.is_empty().then_some(Acl::OPEN);
    open.into_iter().chain(std::iter::from_fn(move || Acl::decode(&mut input).ok()))
}

fn is_valid(acl: Acl<'_>) -> bool {
    match acl.scheme {
        b"world" => acl.id == b"anyone",
        b"digest" => {
            // Java's `split` drops empty parts at the end.
            let end = acl.id.iter().rposition(|byte| *byte != b':').unwrap_or_default();
            acl.id[..end].iter().filter(|byte| **byte == b':').count() == 1
        }
        b"ip" => Network::parse(acl.id).is_some(),
        _ => false,
    }
}

/// Returns the part before the first colon.
fn user_of(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b':').next().unwrap_or_default()
}

/// An address such as `10.0.0.1`, or a range such as `10.0.0.0/8`.
struct Network {
    address: Ipv4Addr,
    bits: u32,
}

impl Network {
    fn parse(id: &[u8]) -> Option<Self> {
        let text = str::from_utf8(id).ok()?;
        let (address, bits) = text.split_once('/').unwrap_or((text, "32"));
        let bits = bits.parse().ok().filter(|bits| *bits <= 32)?;
        Some(Self { address: address.parse().ok()?, bits })
    }

    const fn contains(&self, ip: Ipv4Addr) -> bool {
        (self.address.to_bits() ^ ip.to_bits()).leading_zeros() >= self.bits
    }
}

pub(crate) const READ: i32 = 1;
pub(crate) const WRITE: i32 = 2;
pub(crate) const CREATE: i32 = 4;
pub(crate) const DELETE: i32 = 8;
pub(crate) const ADMIN: i32 = 16;

/// About 100 usual digests. Each command of the connection carries them.
const IDENTITY_BYTES_MAX: usize = 4 << 10;

/// The scheme `auth` would otherwise turn a request into a list of any size.
const LIST_BYTES_MAX: usize = 64 << 10;
