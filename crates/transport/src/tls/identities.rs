//! Maps the names in existing certificates to nodes and rights. `TlsConfig::identities` has the
//! rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use futures_rustls::pki_types::{CertificateDer, DnsName, ServerName, UnixTime};
use futures_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use futures_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use futures_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use futures_rustls::rustls::server::ParsedCertificate;
use futures_rustls::rustls::{self, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_parser::extensions::GeneralName;

use super::certificate::{alternative_names, exact_names};
use super::domain::ANY_NAME;
use super::files::TlsConfig;
use super::member_name::MemberName;

#[derive(Debug)]
pub(super) struct Identities {
    /// The domain, after a dot.
    suffix: String,
    labels: BTreeMap<Name, Vec<String>>,
    /// Whether every certificate has all rights.
    trusts_all: bool,
    /// If there are any, a peer needs one of these names, and a node also that of its host.
    members: Vec<MemberName>,
}

/// The kinds stay apart, so that a URI with the text of a host is not that host.
#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Name {
    Dns(String),
    Ip(Vec<u8>),
    Uri(Vec<u8>),
}

/// Verifies a server without its name. `Tls::handshake` checks the mapped names.
#[derive(Debug)]
pub(super) struct ChainVerifier {
    pub(super) roots: Arc<RootCertStore>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Identities {
    /// Returns `None` if nothing is mapped. The error is the reason.
    pub(super) fn parse(config: &TlsConfig) -> Result<Option<Self>, String> {
        let mut labels = BTreeMap::new();
        let mut trusts_all = false;
        let mut members = Vec::new();
        for (text, label) in &config.identities {
            if text == ANY_NAME && label == "all" {
                trusts_all = true;
                continue;
            }
            if label == "member" {
                let invalid = || format!("`{text}` is no host, and no common name such as CN=db");
                members.push(MemberName::parse(text).ok_or_else(invalid)?);
                continue;
            }
            let name = Name::parse(text).ok_or_else(|| {
                format!("`{text}` is no exact DNS name, IP address or URI; list each name in full")
            })?;
            let implied = implied_labels(label).ok_or_else(|| {
                format!(
                    "`{text}` has the label `{label}`; write one like n3, node, reader, writer or \
                     admin"
                )
            })?;
            if labels.insert(name, implied).is_some() {
                return Err(format!("`{text}` is there in two spellings; remove one"));
            }
        }

        if !members.is_empty() {
            if members.len() < config.identities.len() {
                return Err("the label `member` excludes all other labels".to_owned());
            }
            // The handshake refuses all other certificates.
            trusts_all = true;
        }

        let suffix = config.name_of("");
        Ok((!config.identities.is_empty()).then_some(Self { suffix, labels, trusts_all, members }))
    }

    pub(super) fn members(&self) -> &[MemberName] {
        &self.members
    }

    /// Returns the mapped names of a certificate, and its DNS names outside the domain.
    pub(super) fn names(&self, der: &[u8]) -> Vec<String> {
        if self.trusts_all {
            // Services compare the names of rights exactly, so spell these out.
            let suffix = &self.suffix;
            return vec![format!("node{suffix}"), format!("admin{suffix}"), ANY_NAME.to_owned()];
        }

        let mut hosts = exact_names(der);
        let mut found: Vec<_> = hosts.iter().cloned().map(Name::Dns).collect();
        for name in alternative_names(der) {
            match name {
                GeneralName::URI(uri) => found.push(Name::Uri(uri.into())),
                GeneralName::IPAddress(ip) => found.push(Name::Ip(ip.to_vec())),
                _ => {}
            }
        }

        let labels: BTreeSet<_> =
            found.iter().filter_map(|it| self.labels.get(it)).flatten().collect();
        hosts.retain(|host| !host.ends_with(&self.suffix));
        labels.into_iter().map(|label| self.name_of(label)).chain(hosts).collect()
    }

    fn name_of(&self, label: &str) -> String {
        if label == ANY_NAME { label.to_owned() } else { format!("{label}{}", self.suffix) }
    }
}

impl Name {
    fn parse(text: &str) -> Option<Self> {
        if !text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'*') {
            return None;
        }
        if let Ok(ip) = text.parse() {
            return Some(Self::Ip(match ip {
                IpAddr::V4(ip) => ip.octets().to_vec(),
                IpAddr::V6(ip) => ip.octets().to_vec(),
            }));
        }
        if let Some((scheme, rest)) = text.split_once(':') {
            let is_port = rest.bytes().all(|byte| byte.is_ascii_digit());
            let is_uri = scheme.starts_with(char::is_alphabetic) && !is_port;
            return is_uri.then(|| Self::Uri(text.into()));
        }
        DnsName::try_from(text).ok()?;
        Some(Self::Dns(text.trim_end_matches('.').to_ascii_lowercase()))
    }
}

fn implied_labels(label: &str) -> Option<Vec<String>> {
    if matches!(label, "reader" | "writer" | "admin") {
        return Some(vec![label.to_owned()]);
    }
    if label == "node" {
        return Some(vec![label.to_owned(), ANY_NAME.to_owned()]);
    }
    let digits = label.strip_prefix('n').unwrap_or(label);
    let node: u64 = digits.parse().ok()?;
    (node.to_string() == digits).then(|| vec![format!("n{node}"), "node".to_owned()])
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let own = ParsedCertificate::try_from(own)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&own, &self.roots, issuers, now, algorithms)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, own, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, own, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
