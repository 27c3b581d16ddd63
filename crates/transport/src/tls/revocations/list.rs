//! One revocation list, and the key that has signed it.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use x509_parser::asn1_rs::{FromDer as _, Oid};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::num_bigint::BigUint;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::x509::SubjectPublicKeyInfo;
use x509_parser::{oid_registry as oid, parse_x509_crl};

use super::RevocationsError;
use crate::tls::certificate::Date;

pub(super) struct List {
    der: Vec<u8>,
    /// The name of the issuer, in a form that does not depend on the types of its strings.
    pub(super) issuer: String,
    /// The identifier of the issuer's key, as the list claims it.
    key_id: Option<Vec<u8>>,
    /// The public key that verifies the list, in DER. Empty until a certificate has shown it.
    signer: OnceLock<Vec<u8>>,
    /// The distribution point, or empty. An authority may divide its revocations among several
    /// lists, and only those of one scope replace each other.
    scope: Vec<u8>,
    crl_number: Option<BigUint>,
    this_update: Date,
    pub(super) next_update: Option<Date>,
    serials: BTreeSet<BigUint>,
}

impl List {
    /// Parses the list at `position` in a file, and looks for its signer among `known`.
    pub(super) fn parse(
        der: Vec<u8>,
        position: usize,
        known: &[X509Certificate<'_>],
    ) -> Result<Self, RevocationsError> {
        let Ok(([], parsed)) = parse_x509_crl(&der) else {
            return Err(RevocationsError::Malformed { position });
        };
        let issuer = parsed.issuer().to_string();
        if !ALGORITHMS.contains(&parsed.signature_algorithm.algorithm) {
            return Err(RevocationsError::Algorithm { issuer });
        }
        let Some(scope) = scope_of(&parsed) else {
            return Err(RevocationsError::Unsupported { issuer });
        };

        let list = Self {
            issuer,
            key_id: key_id(parsed.extensions()),
            signer: OnceLock::new(),
            scope,
            crl_number: parsed.crl_number().cloned(),
            this_update: Date(parsed.last_update()),
            next_update: parsed.next_update().map(Date),
            serials: parsed.iter_revoked_certificates().map(|it| it.serial().clone()).collect(),
            der,
        };
        list.find_signer(known);
        if !list.has_signer() && known.iter().any(|it| list.claims_to_be_from(it)) {
            return Err(RevocationsError::NotSigned { issuer: list.issuer });
        }
        Ok(list)
    }

    /// Notes the signer, if it is unknown so far and among `certificates`.
    pub(super) fn find_signer(&self, certificates: &[X509Certificate<'_>]) {
        if self.has_signer() {
            return;
        }
        if let Some(key) = self.signers_among(certificates).first() {
            // A concurrent handshake may have found it too.
            _ = self.signer.set(key.to_vec());
        }
    }

    /// Notes the signer of `other`, if it has also signed this list.
    pub(super) fn inherit_signer(&self, other: &Self) {
        if !self.has_signer()
            && let Some(key) = other.signer.get()
            && parse_x509_crl(&self.der).is_ok_and(|(_, list)| is_signed_by(&list, key))
        {
            _ = self.signer.set(key.clone());
        }
    }

    /// Returns whether this list revokes `certificate`. A peer has shown it within `chain`.
    pub(super) fn revokes(
        &self,
        certificate: &X509Certificate<'_>,
        chain: &[X509Certificate<'_>],
    ) -> bool {
        if !self.serials.contains(&certificate.serial) {
            return false;
        }
        // `self.signer` may be the wrong key: a peer can compute a second key that verifies an
        // ECDSA signature, and present it before the real one. So the keys of this chain count too.
        let mut keys = self.signers_among(chain);
        keys.extend(self.signer());
        keys.iter().any(|key| has_signed(key, certificate))
    }

    pub(super) fn signer(&self) -> Option<&[u8]> {
        self.signer.get().map(Vec::as_slice)
    }

    pub(super) fn has_signer(&self) -> bool {
        self.signer.get().is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.serials.is_empty()
    }

    pub(super) fn has_same_authority_and_scope(&self, other: &Self) -> bool {
        let is_same_authority = match (self.signer.get(), other.signer.get()) {
            (None, None) => self.issuer == other.issuer && self.key_id == other.key_id,
            (own, other) => own == other,
        };
        is_same_authority && self.scope == other.scope
    }

    /// Returns whether `other` supersedes this list.
    pub(super) fn is_older_than(&self, other: &Self) -> bool {
        if !self.has_same_authority_and_scope(other) {
            return false;
        }
        match (&self.crl_number, &other.crl_number) {
            (Some(own), Some(other)) if own != other => own < other,
            // Lists of version 1 have no number, and some authorities never raise it.
            _ => self.this_update.unix_duration() < other.this_update.unix_duration(),
        }
    }

    fn signers_among<'a>(&self, certificates: &'a [X509Certificate<'_>]) -> Vec<&'a [u8]> {
        let Ok((_, list)) = parse_x509_crl(&self.der) else { return Vec::new() };
        let keys = certificates.iter().map(|certificate| certificate.public_key().raw);
        keys.filter(|key| is_signed_by(&list, key)).collect()
    }

    fn claims_to_be_from(&self, certificate: &X509Certificate<'_>) -> bool {
        // An authority often keeps its name when it gets a new key.
        let is_other_key = match (&self.key_id, subject_key_id(certificate)) {
            (Some(claimed), Some(own)) => claimed != own,
            _ => false,
        };
        !is_other_key && certificate.subject().to_string().eq_ignore_ascii_case(&self.issuer)
    }
}

/// Returns `None` if an extension changes the meaning of the list in a way that is not implemented
/// here (RFC 5280, sections 5.2 and 5.3).
fn scope_of(list: &CertificateRevocationList<'_>) -> Option<Vec<u8>> {
    let mut scope = Vec::new();
    let of_entries = list.iter_revoked_certificates().flat_map(|entry| entry.extensions());
    for extension in list.extensions().iter().chain(of_entries) {
        match extension.parsed_extension() {
            // The entries of an indirect list are certificates of other authorities.
            ParsedExtension::IssuingDistributionPoint(it) if it.indirect_crl => return None,
            ParsedExtension::IssuingDistributionPoint(_) => scope = extension.value.to_vec(),
            // A delta list has only the changes since another list.
            _ if extension.oid == oid::OID_X509_EXT_DELTA_CRL_INDICATOR => return None,
            known if extension.critical && (known.unsupported() || known.error().is_some()) => {
                return None;
            }
            // Reasons, dates and identifiers do not change which certificates are revoked.
            _ => {}
        }
    }
    Some(scope)
}

/// Returns whether the public `key`, in DER, has signed `certificate`.
pub(super) fn has_signed(key: &[u8], certificate: &X509Certificate<'_>) -> bool {
    SubjectPublicKeyInfo::from_der(key)
        .is_ok_and(|(_, key)| certificate.verify_signature(Some(&key)).is_ok())
}

fn is_signed_by(list: &CertificateRevocationList<'_>, key: &[u8]) -> bool {
    SubjectPublicKeyInfo::from_der(key).is_ok_and(|(_, key)| list.verify_signature(&key).is_ok())
}

fn key_id(extensions: &[X509Extension<'_>]) -> Option<Vec<u8>> {
    extensions.iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
        _ => None,
    })
}

fn subject_key_id<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    })
}

/// The signatures that `x509-parser` verifies. They include all that the crate `ring` accepts.
const ALGORITHMS: [Oid<'static>; 8] = [
    oid::OID_PKCS1_SHA1WITHRSA,
    oid::OID_PKCS1_SHA256WITHRSA,
    oid::OID_PKCS1_SHA384WITHRSA,
    oid::OID_PKCS1_SHA512WITHRSA,
    oid::OID_PKCS1_RSASSAPSS,
    oid::OID_SIG_ECDSA_WITH_SHA256,
    oid::OID_SIG_ECDSA_WITH_SHA384,
    oid::OID_SIG_ED25519,
];
