//! The dates of a certificate.
//!
//! Source: Cooper et al., "Internet X.509 Public Key Infrastructure Certificate and CRL Profile"
//! (RFC 5280, 2008), section 4.1.

use std::time::Duration;

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{DateTime, Decode as _, Reader as _, SliceReader, Tag, Tagged as _};

use super::DAY;

/// The time in which a certificate is valid.
pub(super) struct Validity {
    not_before: DateTime,
    pub(super) not_after: DateTime,
}

impl Validity {
    /// Reads the first certificate in a PEM text. Returns `None` if it is damaged.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let blocks = pem::parse_many(text).ok()?;
        let block = blocks.iter().find(|block| block.tag() == "CERTIFICATE")?;

        let signed = item(AnyRef::from_der(block.contents()).ok()?, 0)?;
        let dates = item(signed, VALIDITY_INDEX)?;
        Some(Self { not_before: date(item(dates, 0)?)?, not_after: date(item(dates, 1)?)? })
    }

    /// Returns why the certificate does not meet an order for `days`. `now` is a Unix time.
    pub(super) fn shortfall(&self, now: Duration, days: u32) -> Option<String> {
        let end = self.not_after.unix_duration();
        let left = end.saturating_sub(now);
        // A certificate begins a day before it is issued.
        let lifetime = end.saturating_sub(self.not_before.unix_duration() + DAY);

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

fn item(sequence: AnyRef<'_>, index: usize) -> Option<AnyRef<'_>> {
    let mut reader = SliceReader::new(sequence.value()).ok()?;
    std::iter::from_fn(|| reader.decode().ok()).nth(index)
}

fn date(field: AnyRef<'_>) -> Option<DateTime> {
    if field.tag() == Tag::UtcTime {
        Some(field.decode_as::<UtcTime>().ok()?.to_date_time())
    } else {
        Some(field.decode_as::<GeneralizedTime>().ok()?.to_date_time())
    }
}

/// The dates follow the version, the serial number, the algorithm and the issuer.
const VALIDITY_INDEX: usize = 4;
