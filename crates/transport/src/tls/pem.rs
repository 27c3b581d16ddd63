//! The one reader for files of certificates, keys and revocation lists, in PEM or DER.
//!
//! A file is used whole or refused. Parsers of PEM skip all that they do not recognize, so a block
//! with a damaged first line would vanish, and with it a revocation. This module therefore passes
//! one block at a time to the parser, and checks that only comments are between the blocks.
//!
//! Any file may contain a private key, so no error quotes any of it. The errors of the parsers do.
//!
//! Source: Josefsson and Leonard, "Textual Encodings of PKIX, PKCS, and CMS Structures" (RFC 7468,
//! 2015), section 2.

use std::path::Path;

use encoding_rs::UTF_8;
use futures_rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;
use x509_parser::asn1_rs::{FromDer as _, Sequence};
use x509_parser::{parse_x509_certificate, parse_x509_crl};

/// Why a file cannot be used. Lines count from 1.
#[derive(Clone, Copy, Debug, Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message has the cause and the remedy")]
pub enum PemError {
    #[error("the text is empty")]
    Empty,
    #[error("there is no line `-----BEGIN`; pass the content of a PEM file, not its path")]
    NoBlock,
    #[error("the text has {found} instead of {wanted}")]
    Missing { wanted: &'static str, found: &'static str },
    #[error("the text has {found}, which would have no effect here; move it to another file")]
    Misplaced { found: &'static str },
    #[error(
        "the block in line {line} has an unknown label, such as that of PKCS #7, OpenSSH or a \
         TRUSTED CERTIFICATE; convert it with `openssl`, or remove it"
    )]
    Label { line: usize },
    #[error(
        "the block in line {line} has no line `-----END` with its label; the text may be cut off, \
         so copy it again"
    )]
    NoEnd { line: usize },
    #[error("the block in line {line} is not valid base64; copy it again")]
    Base64 { line: usize },
    #[error("the text has `\\n` in place of its line ends; replace these, as `printf %b` does")]
    Escaped,
    #[error(
        "line {line} has other text before `-----BEGIN`; begin the block on a new line and \
         without quotes, or delete the block"
    )]
    Prefixed { line: usize },
    #[error(
        "line {line} has encoded data outside of a block; restore the line `-----BEGIN` before \
         it, or decode a text that is in base64 once more"
    )]
    Stray { line: usize },
    #[error(
        "the bytes are neither text nor complete DER: they may be cut off, PKCS #12, UTF-16 \
         without a byte-order mark, or joined from several encodings; convert each part to PEM in \
         UTF-8"
    )]
    Binary,
    #[error("the key is encrypted; decrypt it, for example with `openssl pkey`")]
    Encrypted,
    #[error("the key is corrupt, or none of RSA with 2048 to 4096 bits, P-256, P-384 and Ed25519")]
    Key,
}

/// Returns all certificates in `file`, and at least one. The file may also have a key.
///
/// # Errors
///
/// If any part of the file is damaged, or is a revocation list.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let found = select(items(file)?, Kind::Certificate)?;
    Ok(found.into_iter().map(CertificateDer::from).collect())
}

/// Returns the first private key in `file` that is not encrypted. The file may also have
/// certificates.
///
/// # Errors
///
/// If any part of the file is damaged, or is a revocation list.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let first = select(items(file)?, Kind::Key)?.swap_remove(0);
    PrivateKeyDer::try_from(first).map_err(|_| PemError::Key)
}

/// Returns whether `path` may be a key that was given in place of its file, in PEM or in base64.
/// An error must not quote such a path.
#[must_use]
pub fn may_be_content(path: &Path) -> bool {
    let text = path.to_string_lossy();
    text.contains(BEGIN) || (path.extension().is_none() && text.len() >= DATA_LENGTH_MIN)
}

/// Returns the DER of all revocation lists in `file`, which must have nothing else.
pub(super) fn revocation_lists(file: &[u8]) -> Result<Vec<Vec<u8>>, PemError> {
    select(items(file)?, Kind::RevocationList)
}

struct Item {
    kind: Kind,
    der: Vec<u8>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Kind {
    Certificate,
    Key,
    EncryptedKey,
    RevocationList,
    PublicKey,
    Request,
    Parameters,
}

impl Kind {
    fn of_label(label: &str) -> Option<Self> {
        match label {
            "CERTIFICATE" => Some(Self::Certificate),
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => Some(Self::Key),
            "ENCRYPTED PRIVATE KEY" => Some(Self::EncryptedKey),
            "X509 CRL" => Some(Self::RevocationList),
            "PUBLIC KEY" | "RSA PUBLIC KEY" => Some(Self::PublicKey),
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => Some(Self::Request),
            "EC PARAMETERS" | "DH PARAMETERS" => Some(Self::Parameters),
            _ => None,
        }
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Certificate => "a certificate",
            Self::Key | Self::EncryptedKey => "a private key",
            Self::RevocationList => "a revocation list",
            Self::PublicKey => "a public key",
            Self::Request => "a certificate signing request",
            Self::Parameters => "the parameters of a key",
        }
    }
}

/// Returns the items of the kind `wanted`, and at least one.
fn select(items: Vec<Item>, wanted: Kind) -> Result<Vec<Vec<u8>>, PemError> {
    let has = |kind| items.iter().any(|item| item.kind == kind);
    let first = items.first().ok_or(PemError::NoBlock)?.kind;
    if !has(wanted) {
        if wanted == Kind::Key && has(Kind::EncryptedKey) {
            return Err(PemError::Encrypted);
        }
        return Err(PemError::Missing { wanted: wanted.description(), found: first.description() });
    }

    let mut selected = Vec::new();
    for Item { kind, der } in items {
        if kind == wanted {
            selected.push(der);
        } else if kind == Kind::RevocationList || wanted == Kind::RevocationList {
            // A list among the authorities, or a certificate among the lists, revokes nothing,
            // although the operator may rely on it.
            return Err(PemError::Misplaced { found: kind.description() });
        }
    }
    Ok(selected)
}

fn items(file: &[u8]) -> Result<Vec<Item>, PemError> {
    if let Some(items) = der_items(file) {
        return Ok(items);
    }

    let (text, encoding, _) = UTF_8.decode(file);
    // After a part in UTF-16, `cat` may have added one in another encoding. Its bytes are then
    // decoded in pairs, which gives characters that would pass for a comment.
    let is_pair = |it: char| encoding != UTF_8 && it > LAST_ALPHABETIC && it != BYTE_ORDER_MARK;
    let is_binary = |it: char| it.is_control() && !is_blank(it);
    if text.contains(is_binary) || text.contains(is_pair) {
        return Err(PemError::Binary);
    }
    if text.chars().all(is_blank) {
        return Err(PemError::Empty);
    }
    pem_items(&text)
}

/// Returns the items if all of `file` is DER.
fn der_items(mut file: &[u8]) -> Option<Vec<Item>> {
    let mut items = Vec::new();
    loop {
        let (kind, rest) = if let Ok((rest, _)) = parse_x509_certificate(file) {
            (Kind::Certificate, rest)
        } else if let Ok((rest, _)) = parse_x509_crl(file) {
            (Kind::RevocationList, rest)
        } else {
            // Each kind of key begins with the version 0 or 1. PKCS #12 begins with 3.
            let (rest, sequence) = Sequence::from_der(file).ok()?;
            let Ok((_, 0 | 1)) = u8::from_der(&sequence.content) else { return None };
            (Kind::Key, rest)
        };
        items.push(Item { kind, der: file[..file.len() - rest.len()].to_vec() });

        file = rest.trim_ascii_start();
        if file.is_empty() {
            return Some(items);
        }
    }
}

fn pem_items(text: &str) -> Result<Vec<Item>, PemError> {
    let mut items = Vec::new();
    let mut rest = text;
    let mut line = 1;
    while let Some(start) = rest.find(BEGIN) {
        let (before, from_block) = rest.split_at(start);
        check_comments(before, line)?;
        line += before.matches('\n').count();

        let prefix = before.rsplit(['\r', '\n']).next().unwrap_or_default();
        let length = block_length(from_block).ok_or(PemError::NoEnd { line })?;
        let (block, after) = from_block.split_at(length);
        match prefix.trim_matches(is_blank) {
            "" => items.push(parse_block(block, line)?),
            // A certificate that was commented out must not be trusted.
            "#" if is_commented_out(block, after) => {}
            _ => return Err(PemError::Prefixed { line }),
        }
        line += block.matches('\n').count();
        rest = after;
    }

    check_comments(rest, line)?;
    let last_line = rest.rsplit(['\r', '\n']).next().unwrap_or_default().trim_matches(is_blank);
    if !last_line.is_empty() && BEGIN.starts_with(last_line) {
        return Err(PemError::NoEnd { line: line + rest.matches('\n').count() });
    }
    Ok(items)
}

/// Returns the length of the block at the start of `text`, if it ends before the next one begins.
fn block_length(text: &str) -> Option<usize> {
    let label_at = text.find(END)? + END.len();
    let length = label_at + text[label_at..].find(DASHES)? + DASHES.len();
    (!text[BEGIN.len()..length].contains("BEGIN ")).then_some(length)
}

/// Returns whether all lines of `block` are comments. If another block follows on its last line,
/// that one may be a part of the comment, or a file that `cat` has appended.
fn is_commented_out(block: &str, after: &str) -> bool {
    let mut lines = block.lines().skip(1).map(str::trim_start);
    let is_followed = after.lines().next().is_some_and(|rest| rest.contains(BEGIN));
    !is_followed && lines.all(|line| line.is_empty() || line.starts_with('#'))
}

fn parse_block(block: &str, line: usize) -> Result<Item, PemError> {
    // The older format has its encryption in headers (RFC 1421, section 4.6.1.1).
    if block.contains("Proc-Type: 4,ENCRYPTED") {
        return Ok(Item { kind: Kind::EncryptedKey, der: Vec::new() });
    }

    // The parser would take the lines before an empty one for headers, and leave them out.
    let parsed = pem::parse(block.replace('\n', " ")).map_err(|error| match error {
        _ if block.contains("\\n") => PemError::Escaped,
        pem::PemError::InvalidData(_) => PemError::Base64 { line },
        _ => PemError::NoEnd { line },
    })?;
    let kind = Kind::of_label(parsed.tag()).ok_or(PemError::Label { line })?;
    Ok(Item { kind, der: parsed.into_contents() })
}

/// Checks that `text`, which begins in `first_line`, has no remains of a block. Tools write many
/// kinds of descriptions between blocks, so other text is allowed.
fn check_comments(text: &str, first_line: usize) -> Result<(), PemError> {
    let is_base64 = |it: char| it.is_ascii_alphanumeric() || it == '+' || it == '/';
    // Serial numbers and fingerprints are long too, but hexadecimal.
    let is_data = |word: &str| {
        word.len() >= DATA_LENGTH_MIN && !word.chars().all(|it| it.is_ascii_hexdigit())
    };
    for (line, content) in (first_line..).zip(text.split('\n')) {
        if content.contains(END) || content.split(|it| !is_base64(it)).any(is_data) {
            return Err(PemError::Stray { line });
        }
    }
    Ok(())
}

/// `cat` leaves the byte-order mark of each file, and the `copy` of Windows ends with Ctrl-Z.
const fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, BYTE_ORDER_MARK | '\u{1a}')
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Latin, Greek and Cyrillic letters are below this character. Each pair of ASCII bytes is above.
const LAST_ALPHABETIC: char = '\u{7ff}';

/// A line of a block has 64 characters.
const DATA_LENGTH_MIN: usize = 60;
