//! The dates of a certificate.

use std::time::{Duration, UNIX_EPOCH};

use quorate_transport::pem;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

use super::DAY;

/// The time in which a certificate is valid, in Unix time.
pub(super) struct Validity {
    not_before: Duration,
    not_after: Duration,
}

impl Validity {
    /// Reads the first certificate in a file. Returns `None` if it is damaged.
    pub(super) fn parse(file: &[u8]) -> Option<Self> {
        let certificates = pem::certificates(file).ok()?;
        let (_, first) = parse_x509_certificate(&certificates[0]).ok()?;
        let unix = |time: ASN1Time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0));
        let dates = first.validity();
        Some(Self { not_before: unix(dates.not_before), not_after: unix(dates.not_after) })
    }

    /// Returns the end, as RFC 3339 writes it.
    pub(super) fn last_second(&self) -> String {
        humantime::format_rfc3339_seconds(UNIX_EPOCH + self.not_after).to_string()
    }

    /// Returns why the certificate does not meet an order for `days`. `now` is a Unix time.
    pub(super) fn shortfall(&self, now: Duration, days: u32) -> Option<String> {
        let left = self.not_after.saturating_sub(now);
        // A certificate begins a day before it is issued.
        let lifetime = self.not_after.saturating_sub(self.not_before + DAY);

        if left.is_zero() {
            Some("has expired".to_owned())
        } else if lifetime < DAY * days {
            Some(format!("was issued for less than {days} days"))
        } else if left < lifetime / 3 {
            Some("is in the last third of its lifetime".to_owned())
        } else {
            None
        }
    }
}
