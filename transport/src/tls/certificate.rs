//! The fields of an X.509 certificate that rustls checks, but does not show.
//!
//! Source: Cooper et al., "Internet X.509 Public Key Infrastructure Certificate and CRL Profile"
//! (RFC 5280, 2008), section 4.1.
//!
//! ```text
//! certificate   signed part | algorithm | signature
//! signed part   [0] version, absent in version 1 | serial number | algorithm | issuer
//!               | not before, not after | subject | public key | [3] extensions
//! extension     id | critical, optional | value
//! ```

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{
    DateTime, Decode as _, ErrorKind, Reader as _, SliceReader, Tag, TagNumber, Tagged as _,
};
use futures_rustls::pki_types::DnsName;

/// Some fields of a certificate. Nothing about them is verified.
#[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "only `from_pem` needs all fields"))]
pub(super) struct Certificate<'a> {
    /// 1, 2 or 3.
    pub(super) version: u8,
    pub(super) serial: &'a [u8],
    pub(super) issuer: &'a [u8],
    pub(super) not_before: DateTime,
    pub(super) not_after: DateTime,
    pub(super) subject: &'a [u8],
    /// The algorithm and the key, without the header of their sequence.
    pub(super) public_key: &'a [u8],
    pub(super) is_authority: bool,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> der::Result<Self> {
        let [signed, _, _] = items(AnyRef::from_der(der)?)?[..] else { return malformed() };
        let all = items(signed)?;
        let (version, fields) = match &all[..] {
            [first, rest @ ..] if first.tag() == VERSION_TAG => {
                (u8::from_der(first.value())?.saturating_add(1), rest)
            }
            fields => (1, fields),
        };
        let [serial, _, issuer, validity, subject, public_key, optional @ ..] = fields else {
            return malformed();
        };
        let [not_before, not_after] = items(*validity)?[..] else { return malformed() };
        let is_authority = match optional.iter().find(|field| field.tag() == EXTENSIONS_TAG) {
            Some(extensions) => is_authority(AnyRef::from_der(extensions.value())?)?,
            None => false,
        };
        Ok(Self {
            version,
            serial: serial.value(),
            issuer: issuer.value(),
            not_before: date(not_before)?,
            not_after: date(not_after)?,
            subject: subject.value(),
            public_key: public_key.value(),
            is_authority,
        })
    }
}

/// Returns the DNS names among the subject alternative names (section 4.2.1.6), in lower case and
/// without wildcards. A malformed certificate has none.
pub(super) fn exact_names(der: &[u8]) -> Vec<String> {
    let mut names = Vec::new();
    for name in alternative_names(der).unwrap_or_default() {
        // `DnsName` refuses wildcards.
        if name.tag() == DNS_NAME_TAG
            && let Ok(name) = DnsName::try_from(name.value())
        {
            names.push(name.as_ref().to_ascii_lowercase());
        }
    }
    names
}

pub(super) fn alternative_names(der: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let [signed, _, _] = items(AnyRef::from_der(der)?)?[..] else { return malformed() };
    let Some(extensions) = items(signed)?.into_iter().find(|it| it.tag() == EXTENSIONS_TAG) else {
        return Ok(Vec::new());
    };
    extension_items(AnyRef::from_der(extensions.value())?, SUBJECT_ALTERNATIVE_NAME)
}

pub(super) fn items(sequence: AnyRef<'_>) -> der::Result<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(sequence.value())?;
    let mut items = Vec::new();
    while !reader.is_finished() {
        items.push(reader.decode()?);
    }
    Ok(items)
}

/// Returns the flag `cA` of the basic constraints (section 4.2.1.9).
fn is_authority(extensions: AnyRef<'_>) -> der::Result<bool> {
    let constraints = extension_items(extensions, BASIC_CONSTRAINTS)?;
    let flag = constraints.first().filter(|first| first.tag() == Tag::Boolean);
    Ok(flag.is_some_and(|flag| flag.value() != [0]))
}

/// Returns the items in the value of the extension `wanted`, or none if it is absent.
fn extension_items<'a>(extensions: AnyRef<'a>, wanted: &[u8]) -> der::Result<Vec<AnyRef<'a>>> {
    for extension in items(extensions)? {
        if let [id, .., value] = items(extension)?[..]
            && id.value() == wanted
        {
            return items(AnyRef::from_der(value.value())?);
        }
    }
    Ok(Vec::new())
}

fn date(field: AnyRef<'_>) -> der::Result<DateTime> {
    if field.tag() == Tag::UtcTime {
        Ok(field.decode_as::<UtcTime>()?.to_date_time())
    } else {
        Ok(field.decode_as::<GeneralizedTime>()?.to_date_time())
    }
}

pub(super) fn malformed<T>() -> der::Result<T> {
    Err(ErrorKind::Failed.into())
}

const VERSION_TAG: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
const EXTENSIONS_TAG: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
const DNS_NAME_TAG: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };

/// The object identifier 2.5.29.17.
const SUBJECT_ALTERNATIVE_NAME: &[u8] = &[0x55, 0x1d, 0x11];

/// The object identifier 2.5.29.19.
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
