//! The certificate revocation lists of a process.
//!
//! They are not given to rustls. It reads only the first list of an issuer, compares names as
//! bytes, and refuses all certificates of a second authority with the same name.
//!
//! Source: Cooper et al., "Internet X.509 Public Key Infrastructure Certificate and CRL Profile"
//! (RFC 5280, 2008), sections 5 and 6.3.

mod list;

use std::sync::Arc;
use std::time::Duration;

use futures_rustls::pki_types::CertificateDer;
use thiserror::Error;
use x509_parser::certificate::X509Certificate;

use super::certificate;
use super::pem::{self, PemError};
use list::{List, has_signed};

/// The lists of one file.
///
/// # Invariants
///
/// A list revokes only certificates that were signed by the key that has signed the list. Names do
/// not count: tools spell one name in several ways, and two authorities may share a name.
#[derive(Default)]
pub(super) struct Revocations {
    /// The lists of the file, and those in `kept`.
    lists: Vec<Arc<List>>,
    /// The former lists that have no successor in the file.
    kept: Vec<(Arc<List>, Gap)>,
    /// The public keys of the trusted authorities, and of the chain of this process.
    known_keys: Vec<Vec<u8>>,
    /// The keys that earlier files have known, and that the operator has removed since.
    removed_keys: Vec<Vec<u8>>,
    /// The public keys of the trusted authorities that are revoked, or below a revoked one. A peer
    /// need not show their certificates, so its chain alone would pass.
    revoked_keys: Vec<Vec<u8>>,
}

/// Why a file of lists is refused. Lists count from 1.
#[derive(Debug, Error)]
pub(super) enum RevocationsError {
    #[error(transparent)]
    File(#[from] PemError),
    #[error("list {position} is not a valid X.509 revocation list; fetch it again")]
    Malformed { position: usize },
    #[error(
        "the list of `{issuer}` is not signed by the authority of that name, or has an RSA-PSS \
         salt of another size than its hash; fetch it again, or remove it"
    )]
    NotSigned { issuer: String },
    #[error(
        "the signature of the list of `{issuer}` cannot be checked; sign it with RSA, Ed25519, or \
         ECDSA with SHA-256 or SHA-384"
    )]
    Algorithm { issuer: String },
    #[error(
        "the list of `{issuer}` is indirect or a delta, or has an unknown critical extension; let \
         each authority issue a complete list"
    )]
    Unsupported { issuer: String },
}

/// Why a file does not replace a former list.
#[derive(Debug, Error)]
enum Gap {
    #[error("the file's list is older than the one in use: fetch the newest one, or restart")]
    Older,
    #[error("the file lacks the list: add it again, or restart to go without it")]
    Missing,
}

impl Revocations {
    /// Reads the lists, and finds their signers among `authorities` and `own_chain`.
    pub(super) fn parse(
        file: &[u8],
        authorities: &[CertificateDer<'static>],
        own_chain: &[CertificateDer<'static>],
    ) -> Result<Self, RevocationsError> {
        let known = authorities.iter().chain(own_chain);
        let known: Vec<_> = known.filter_map(|der| certificate::parse(der)).collect();
        let mut lists = Vec::new();
        for (position, der) in (1..).zip(pem::revocation_lists(file)?) {
            lists.push(Arc::new(List::parse(der, position, &known)?));
        }

        let known_keys = known.iter().map(|it| it.public_key().raw.to_vec()).collect();
        Ok(Self { lists, known_keys, ..Self::default() })
    }

    /// Prepares these lists to replace `former`. An outdated or half-written file would admit
    /// revoked peers again, so each former list without a successor is kept.
    pub(super) fn succeed(&mut self, former: &Self) {
        for list in &self.lists {
            for old in &former.lists {
                list.inherit_signer(old);
                old.inherit_signer(list);
            }
        }
        self.removed_keys = [&former.removed_keys[..], &former.known_keys].concat();
        self.removed_keys.retain(|key| !self.known_keys.contains(key));

        for old in former.newest() {
            if let Some(gap) = self.gap_for(old) {
                self.lists.push(Arc::clone(old));
                self.kept.push((Arc::clone(old), gap));
            }
        }
    }

    /// Notes which of the trusted `authorities` are revoked, or below a revoked one.
    pub(super) fn revoke_authorities(&mut self, authorities: &[CertificateDer<'_>]) {
        let mut valid: Vec<_> =
            authorities.iter().filter_map(|it| certificate::parse(it)).collect();
        while let Some(at) = valid.iter().position(|authority| self.has(authority, &[])) {
            self.revoked_keys.push(valid.swap_remove(at).public_key().raw.to_vec());
        }
    }

    /// Returns whether a certificate of `chain` is revoked.
    pub(super) fn has_any(&self, chain: &[CertificateDer<'_>]) -> bool {
        if self.lists.is_empty() {
            return false;
        }
        let parsed: Option<Vec<_>> = chain.iter().map(|der| certificate::parse(der)).collect();
        // A certificate that cannot be looked up must not pass.
        let Some(chain) = parsed else { return true };

        for list in &self.lists {
            list.find_signer(&chain);
        }
        chain.iter().any(|certificate| self.has(certificate, &chain))
    }

    /// Describes the lists that are kept, expired or not applied yet. `now` is a Unix time.
    pub(super) fn warnings(&self, now: Duration) -> Vec<String> {
        let mut warnings = Vec::new();
        for list in self.newest() {
            let name = format!("the list of `{}` in `tls.revocations`", list.issuer);
            match self.kept.iter().find(|(kept, _)| Arc::ptr_eq(kept, list)) {
                // The operator may have removed the list of a wrong authority, as advised below.
                Some((_, Gap::Missing)) if !list.has_signer() => continue,
                Some((_, gap)) => warnings.push(format!("{name} stays in use, because {gap}")),
                None => {}
            }
            if !list.has_signer() {
                warnings.push(format!(
                    "{name} has not applied yet, because neither `tls.authorities` nor a peer has \
                     shown the key that signed it: check that it is the right list"
                ));
            }
            if let Some(date) = list.next_update.filter(|date| date.unix_duration() < now) {
                warnings.push(format!(
                    "{name} expired at {date}, and may lack later revocations: fetch a new one"
                ));
            }
        }
        warnings
    }

    fn gap_for(&self, old: &List) -> Option<Gap> {
        // The list of a removed authority may go with it, or later.
        if self.removed_keys.iter().any(|key| old.signer() == Some(key)) {
            return None;
        }

        match self.newest().find(|list| list.has_same_authority_and_scope(old)) {
            Some(list) => list.is_older_than(old).then_some(Gap::Older),
            None => (!old.is_empty()).then_some(Gap::Missing),
        }
    }

    fn has(&self, certificate: &X509Certificate<'_>, chain: &[X509Certificate<'_>]) -> bool {
        self.lists.iter().any(|list| list.revokes(certificate, chain))
            || self.revoked_keys.iter().any(|key| has_signed(key, certificate))
    }

    /// Returns the lists that no other one in the file supersedes.
    fn newest(&self) -> impl Iterator<Item = &Arc<List>> {
        self.lists.iter().filter(|list| !self.lists.iter().any(|other| list.is_older_than(other)))
    }
}

/// Reads `file` with and without its `authority`, and looks both up as certificates.
#[cfg(fuzzing)]
pub fn fuzz_revocations(file: &[u8], authority: &[u8]) {
    let chain = [authority, file].map(|der| CertificateDer::from(der.to_vec()));
    for known in [&chain[..1], &[]] {
        let parse = || Revocations::parse(file, known, &[]);
        if let (Ok(mut lists), Ok(former)) = (parse(), parse()) {
            lists.succeed(&former);
            assert!(lists.kept.is_empty());
            lists.revoke_authorities(known);
            std::hint::black_box((lists.has_any(&chain), lists.has_any(&chain[..1])));
            std::hint::black_box(lists.warnings(Duration::MAX));
        }
    }
}
