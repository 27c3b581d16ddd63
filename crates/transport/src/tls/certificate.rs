//! The fields of an X.509 certificate that rustls checks, but does not show.

use std::fmt;
use std::time::Duration;

use futures_rustls::pki_types::DnsName;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

/// Parses a certificate, and verifies nothing. Returns `None` if it is malformed.
pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    rest.is_empty().then_some(certificate)
}

/// Returns the last second in which a certificate is valid.
pub(super) fn not_after(der: &[u8]) -> Option<Date> {
    Some(Date(parse(der)?.validity.not_after))
}

/// Returns the DNS names among the subject alternative names, in lower case and without wildcards.
pub(super) fn exact_names(der: &[u8]) -> Vec<String> {
    let mut names = Vec::new();
    for name in alternative_names(der) {
        // `DnsName` refuses wildcards.
        if let GeneralName::DNSName(name) = name
            && DnsName::try_from(name).is_ok()
        {
            names.push(name.to_ascii_lowercase());
        }
    }
    names
}

/// Returns the last common name of the subject, which is the most specific one.
#[cfg(feature = "tls")]
pub(super) fn common_name(der: &[u8]) -> Option<String> {
    let certificate = parse(der)?;
    let name = certificate.subject().iter_common_name().last()?;
    name.as_str().ok().map(str::to_owned)
}

/// Returns the subject alternative names. A malformed certificate has none.
pub(super) fn alternative_names(der: &[u8]) -> Vec<GeneralName<'_>> {
    let Some(certificate) = parse(der) else { return Vec::new() };
    match certificate.subject_alternative_name() {
        Ok(Some(extension)) => extension.value.general_names.clone(),
        Ok(None) | Err(_) => Vec::new(),
    }
}

/// A time in a certificate or a revocation list. It is displayed as in RFC 3339.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Date(pub(super) ASN1Time);

impl Date {
    /// Returns the time since 1970, or zero for an earlier date.
    pub(super) fn unix_duration(self) -> Duration {
        Duration::from_secs(self.0.timestamp().try_into().unwrap_or(0))
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.0.to_datetime();
        let (hour, minute, second) = time.to_hms();
        write!(f, "{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
    }
}
