//! The mistakes in the settings of TLS, and the likely causes of a failed handshake.

use std::error::Error;
use std::io;

use futures_rustls::rustls::{self, AlertDescription, CertificateError, InvalidMessage};
use thiserror::Error;

/// Why PEM texts or a domain cannot be used. Each variant names the argument to correct. No error
/// quotes any part of the arguments.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The authority has no certificate, or an invalid one.
    #[error("cannot use the certificate of the authority: {0}")]
    Authority(Box<dyn Error + Send + Sync>),
    /// The certificate of this process is missing, corrupt or not the first one. Or it is one that
    /// every peer would refuse: it has expired, is valid only in more than an hour, has X.509
    /// version 1, or is that of an authority.
    #[error("cannot use the certificate: {0}")]
    Certificate(Box<dyn Error + Send + Sync>),
    /// The private key is missing, encrypted or invalid, or it belongs to another certificate.
    #[error("cannot use the private key with this certificate: {0}")]
    Key(Box<dyn Error + Send + Sync>),
    /// The domain is no DNS name, or leaves no room for the names of nodes below it.
    #[error(
        "cannot use the domain: write a DNS name of at most 231 characters, such as \
         `orders.internal`, without a wildcard, a port, spaces, or a dot at either end"
    )]
    Domain,
}

/// Returns the text of a failed handshake, with its likely cause.
pub(crate) fn explain(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()).and_then(flaw_of_issuer) {
        Some(flaw) => format!("invalid peer certificate: {flaw}"),
        None => format!("{error}{}", likely_cause(error)),
    }
}

/// Returns the reason and the remedy, if a certificate was issued in a way that is refused for
/// both clients and servers.
pub(super) fn flaw_of_issuer(error: &rustls::Error) -> Option<&'static str> {
    if is_kind(error, "UnsupportedSignatureAlgorithm") {
        Some(
            "its chain has a signature that cannot be checked, such as by a P-521 key, by ECDSA \
             with SHA-512, or with SHA-1; let an authority with a key of RSA, P-256 or P-384 sign \
             it with SHA-256 or SHA-384",
        )
    } else if is_kind(error, "NameConstraintViolation") {
        Some(
            "one of its names breaks a name constraint of its authority, as each URI does under a \
             constraint on URIs; issue it with only permitted DNS names",
        )
    } else {
        None
    }
}

/// Returns why peers refuse the certificate of this process, with the remedy. The text never has
/// the present time, because each change of a warning is logged.
#[cfg(feature = "tls")]
pub(super) fn explain_own(error: &rustls::Error) -> String {
    let reason = if let Some(flaw) = flaw_of_issuer(error) {
        flaw
    } else if is_foreign(error) {
        "it is from none of `tls.authorities`; add its authority there, or append the intermediate \
         certificates to it"
    } else if is_kind(error, "InvalidPurpose") {
        "its extended key usage lacks clientAuth or serverAuth; issue one that is valid for \
         clients and for servers"
    } else if is_kind(error, "Revoked") {
        "it is revoked by `tls.revocations`; issue another one, with a new key"
    } else if is_kind(error, "Expired") {
        "it has expired; renew it"
    } else if is_kind(error, "NotValidYet") {
        "it is not valid yet; wait, or check the clock of this machine"
    } else {
        return format!("{error}; issue another one");
    };
    reason.to_owned()
}

/// Returns whether a certificate is from none of the trusted authorities.
pub(super) const fn is_foreign(error: &rustls::Error) -> bool {
    // The signature is bad if two authorities have the same name.
    matches!(
        error,
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature
        )
    )
}

/// Compares by name, because the variants differ among the versions 0.23 of rustls, and some
/// belong to a type that it does not export.
fn is_kind(error: &rustls::Error, name: &str) -> bool {
    let rustls::Error::InvalidCertificate(error) = error else { return false };
    match error {
        CertificateError::Other(other) => format!("{:?}", other.0).starts_with(name),
        _ => format!("{error:?}").starts_with(name),
    }
}

/// Returns the likely cause of an error of rustls, to be appended to its text. May be empty.
fn likely_cause(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error) if is_foreign(error) => {
            "; the certificate of the peer is from an authority that this side does not trust"
        }
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => "; the peer has the wrong certificate, or the address is that of another process",
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "; the peer does not use TLS, and this side requires it"
        }
        Some(rustls::Error::AlertReceived(alert)) => likely_cause_of_alert(*alert),
        _ => "",
    }
}

const fn likely_cause_of_alert(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "; the certificate of this side is from an authority that the peer does not trust"
        }
        AlertDescription::CertificateRequired => "; the peer requires a certificate",
        AlertDescription::BadCertificate => {
            "; the certificate of this side may lack the name that the peer expects"
        }
        AlertDescription::CertificateExpired => {
            "; by the clock of the peer, the certificate of this side is not valid"
        }
        AlertDescription::UnsupportedCertificate => {
            "; the certificate of a node must be valid for clients and for servers"
        }
        _ => "",
    }
}
