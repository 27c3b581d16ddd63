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
    /// The certificate of this process is missing, damaged or not the first one. Or it is one that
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

/// Returns the likely cause of an error of rustls, to be appended to its text. May be empty.
pub(crate) fn likely_cause(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        // The signature is bad if two authorities have the same name.
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => "; the certificate of the peer is from an authority that this side does not trust",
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
