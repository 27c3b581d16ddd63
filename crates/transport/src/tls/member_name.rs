//! The names to which `TlsConfig::identities` gives the label `member`.

use futures_rustls::pki_types::{CertificateDer, DnsName, ServerName};
use futures_rustls::rustls::client::verify_server_name;
use futures_rustls::rustls::server::ParsedCertificate;
use x509_parser::extensions::GeneralName;

use super::certificate::{alternative_names, common_name};
use super::domain::ANY_NAME;

#[derive(Debug)]
pub(super) enum MemberName {
    Any,
    Common(String),
    /// Matches each certificate that is valid for this host, also by a wildcard.
    Host(ServerName<'static>),
    /// Matches only a certificate with this very wildcard.
    Wildcard(String),
}

impl MemberName {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text == ANY_NAME {
            Some(Self::Any)
        } else if let Some(name) = text.strip_prefix("CN=") {
            (!name.is_empty()).then(|| Self::Common(name.to_owned()))
        } else if let Some(parent) = text.strip_prefix("*.") {
            DnsName::try_from(parent).is_ok().then(|| Self::Wildcard(text.to_owned()))
        } else {
            ServerName::try_from(text.to_owned()).ok().map(Self::Host)
        }
    }

    pub(super) fn matches(&self, der: &CertificateDer<'_>) -> bool {
        match self {
            Self::Any => true,
            Self::Common(name) => common_name(der).as_ref() == Some(name),
            Self::Host(host) => {
                let certificate = ParsedCertificate::try_from(der);
                certificate.and_then(|it| verify_server_name(&it, host)).is_ok()
            }
            Self::Wildcard(wildcard) => alternative_names(der).iter().any(|name| {
                matches!(name, GeneralName::DNSName(name) if name.eq_ignore_ascii_case(wildcard))
            }),
        }
    }
}
