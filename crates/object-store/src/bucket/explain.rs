//! Turns the errors of `object_store` into ours.
//!
//! Their text has the whole answer of the server, in which S3 repeats the access key and the
//! session token. So only the status and the error code are kept. `object_store` has them only as
//! text.

use std::error::Error as StdError;
use std::iter;

use object_store::Error as StoreError;

use crate::Error;

pub(crate) fn explain(error: StoreError) -> Error {
    if is_bucket_missing(&error) {
        return Error::NoBucket;
    }

    let text = error.to_string();
    let status = word_after(&text, "status code: ");
    // The second form is that of one key in a request that deletes many.
    let code = word_after(&text, "<Code>").or_else(|| word_after(&text, "(code: "));
    let reason = match (code, status) {
        (Some(code), _) => code.to_owned(),
        (None, Some(status)) => format!("HTTP status {status}"),
        (None, None) => root_cause(&error),
    };

    let is_denied = matches!(status, Some("401" | "403"))
        || matches!(code, Some("AccessDenied" | "ExpiredToken" | "InvalidToken"))
        || matches!(
            error,
            StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. }
        );
    let is_unsupported = status == Some("501")
        || matches!(error, StoreError::NotImplemented { .. } | StoreError::NotSupported { .. });
    let is_misaddressed = text.contains("redirect without LOCATION")
        || matches!(code, Some("AuthorizationHeaderMalformed" | "InvalidBucketName" | "NoSuchKey"));

    if text.contains("/latest/api/token") || text.contains("/latest/meta-data/") {
        Error::unavailable(
            "AWS_ACCESS_KEY_ID is not set, and the metadata service of the machine gives no key",
        )
    } else if is_denied {
        Error::Denied { reason }
    } else if is_unsupported {
        Error::Unsupported { reason: "does not implement a request" }
    } else if is_misaddressed {
        Error::invalid(format!("check the bucket, its region and the endpoint: {reason}"))
    } else if reason.contains("invalid peer certificate") {
        Error::invalid(format!("{reason}: check the endpoint, or set AWS_CA_BUNDLE"))
    } else if matches!(error, StoreError::InvalidPath { .. }) {
        Error::invalid(format!(
            "move a foreign object out of the prefix: {}",
            reason.escape_debug()
        ))
    } else {
        Error::Unavailable { reason }
    }
}

/// A missing bucket has the same status as a missing object.
pub(crate) fn is_bucket_missing(error: &StoreError) -> bool {
    matches!(word_after(&error.to_string(), "<Code>"), Some("NoSuchBucket" | "ContainerNotFound"))
}

fn word_after<'a>(text: &'a str, mark: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(mark)?;
    let word = rest.split(|character: char| !character.is_ascii_alphanumeric()).next()?;
    (1..=CODE_BYTES_MAX).contains(&word.len()).then_some(word)
}

/// Returns a text such as "Connection refused". The outer errors may quote a signed URL.
pub(super) fn root_cause(error: &(dyn StdError + 'static)) -> String {
    let root = iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
    // A body or a query would begin with one of these.
    let text = root.to_string();
    text.split(['<', '{', '?', '\n']).next().unwrap_or_default().to_owned()
}

/// The longest code of S3 has about 50 letters.
const CODE_BYTES_MAX: usize = 64;
