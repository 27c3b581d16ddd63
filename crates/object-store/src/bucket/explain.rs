//! Turns the errors of `object_store` into ours.
//!
//! Their text has the whole answer of the server, in which S3 repeats the access key and the
//! session token. So only the status and the error code are kept. `object_store` has them only as
//! text.

use std::error::Error as StdError;
use std::iter;

use object_store::Error as StoreError;

use crate::Error;

/// The parts of an HTTP error that have no secret.
pub(crate) struct Answer {
    status: Option<String>,
    code: Option<String>,
}

pub(crate) fn explain(error: StoreError) -> Error {
    let text = error.to_string();
    if text.contains("/latest/api/token") || text.contains("/latest/meta-data/") {
        return Error::unavailable(
            "AWS_ACCESS_KEY_ID is not set, and the metadata service of the machine gives no key",
        );
    }
    if let Some(explained) = Answer::of(&error).explain() {
        return explained;
    }

    let reason = root_cause(&error);
    match error {
        StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. } => {
            Error::Denied { reason }
        }
        StoreError::NotImplemented { .. } | StoreError::NotSupported { .. } => NOT_IMPLEMENTED,
        StoreError::InvalidPath { .. } => Error::invalid(format!(
            "move a foreign object out of the prefix: {}",
            reason.escape_debug()
        )),
        _ if text.contains("redirect without LOCATION") => misaddressed(&reason),
        _ if reason.contains("invalid peer certificate") => {
            Error::invalid(format!("{reason}: check the endpoint, or set AWS_CA_BUNDLE"))
        }
        _ => Error::Unavailable { reason },
    }
}

/// Returns whether the store itself says that an object does not exist. A proxy in front of it, or
/// a missing bucket, causes the same status.
pub(crate) fn proves_absence(error: &StoreError) -> bool {
    let Answer { status, code } = Answer::of(error);
    let is_without_http = status.is_none();
    matches!(error, StoreError::NotFound { .. })
        && (is_without_http || matches!(code.as_deref(), Some("NoSuchKey" | "BlobNotFound")))
}

impl Answer {
    pub(crate) fn of(error: &StoreError) -> Self {
        // The outer errors quote the key, which may look like an answer.
        let text = root_of(error).to_string();
        // The second form is that of one key in a request that deletes many.
        let code = word_after(&text, "<Code>").or_else(|| word_after(&text, "(code: "));
        Self { status: word_after(&text, "status code: "), code }
    }

    #[cfg(feature = "s3")]
    pub(super) fn new(status: u16, body: &str) -> Self {
        Self { status: Some(status.to_string()), code: word_after(body, "<Code>") }
    }

    pub(crate) fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// Returns whether the answer may stand for a missing object. Amazon denies the read of a
    /// missing key unless the right to list covers it, and some servers send no code.
    pub(super) fn may_hide_absence(&self) -> bool {
        matches!(
            (self.status.as_deref(), self.code()),
            (_, Some("AccessDenied")) | (Some("404"), None)
        )
    }

    /// Returns `None` if no server has answered. Only the code of the store makes an error
    /// permanent, because proxies and firewalls send any status during an outage.
    pub(super) fn explain(&self) -> Option<Error> {
        let Some(code) = self.code() else {
            return match self.status.as_deref()? {
                "501" => Some(NOT_IMPLEMENTED),
                status => Some(Error::unavailable(format!("HTTP status {status}"))),
            };
        };

        Some(match code {
            "NoSuchBucket" | "ContainerNotFound" => Error::NoBucket,
            "NotImplemented" => NOT_IMPLEMENTED,
            "RequestTimeTooSkewed" => Error::invalid(
                "the clocks of this machine and of the store differ by 15 minutes or more \
                 (RequestTimeTooSkewed): set the wrong clock",
            ),
            code if DENIED.contains(&code) => Error::Denied { reason: code.to_owned() },
            code if MISADDRESSED.contains(&code) => misaddressed(code),
            code if REFUSED.contains(&code) => Error::invalid(format!(
                "the store refuses this kind of request ({code}): check the bucket's settings for \
                 locks, encryption and storage classes, and the options of the URL"
            )),
            code => Error::unavailable(code),
        })
    }
}

fn misaddressed(reason: &str) -> Error {
    Error::invalid(format!("check the bucket, its region and the endpoint: {reason}"))
}

fn word_after(text: &str, mark: &str) -> Option<String> {
    let (_, rest) = text.split_once(mark)?;
    let word = rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '.').next()?;
    (1..=CODE_BYTES_MAX).contains(&word.len()).then(|| word.to_owned())
}

/// Returns a text such as "Connection refused". The outer errors may quote a signed URL.
pub(super) fn root_cause(error: &(dyn StdError + 'static)) -> String {
    // A body or a query would begin with one of these.
    let text = root_of(error).to_string();
    text.split(['<', '{', '?', '\n']).next().unwrap_or_default().to_owned()
}

fn root_of<'a>(error: &'a (dyn StdError + 'static)) -> &'a (dyn StdError + 'static) {
    iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error)
}

/// The codes for wrong credentials and missing rights, of S3 and then of Azure.
const DENIED: &[&str] = &[
    "AccessDenied",
    "AccountProblem",
    "AllAccessDisabled",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidSecurity",
    "InvalidToken",
    "InvalidTokenId",
    "KMS.AccessDeniedException",
    "SignatureDoesNotMatch",
    "AuthenticationFailed",
    "AuthorizationFailure",
    "AuthorizationPermissionMismatch",
];

/// A list gets `NoSuchKey` if the endpoint includes the bucket.
const MISADDRESSED: &[&str] = &[
    "AuthorizationHeaderMalformed",
    "IllegalLocationConstraintException",
    "InvalidBucketName",
    "NoSuchKey",
    "PermanentRedirect",
];

/// The codes for a request that fails in the same way each time. Others with the status 400, such
/// as `RequestTimeout` and `BadDigest`, come from the network.
const REFUSED: &[&str] = &[
    "EntityTooLarge",
    "EntityTooSmall",
    "InvalidArgument",
    "InvalidEncryptionAlgorithmError",
    "InvalidObjectState",
    "InvalidRequest",
    "InvalidStorageClass",
    "KMS.DisabledException",
    "KMS.NotFoundException",
    "KeyTooLongError",
    "MethodNotAllowed",
    "XMinioInvalidObjectName",
];

const NOT_IMPLEMENTED: Error = Error::Unsupported { reason: "does not implement a request" };

/// The longest code of S3 has about 50 letters.
const CODE_BYTES_MAX: usize = 64;
