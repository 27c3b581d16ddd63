//! Builds a client for S3 from the environment and the query of a URL.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::{BackoffConfig, Certificate, ClientOptions, RetryConfig};
use quorate_transport::pem;
use url::Url;

use super::Retries;
use crate::Error;
use crate::bucket::explain::root_cause;

/// Returns the store, and the settings of its HTTP client.
#[expect(deprecated, reason = "ring lacks post-quantum keys, but builds without cmake")]
pub(super) fn connect(
    bucket: &str,
    url: &Url,
    retries: Retries,
) -> Result<(AmazonS3, ClientOptions), Error> {
    if !bucket.bytes().all(is_name_byte) {
        return Err(Error::invalid("the name of a bucket has only letters, digits and `-._`"));
    }

    // reqwest takes the provider of the process. This fails if the program has chosen one.
    _ = rustls::crypto::ring::default_provider().install_default();

    let (retry, mut options) = retry_settings(retries, trusted_authorities()?);
    let mut builder = AmazonS3Builder::new().with_retry(retry);
    // Amazon demands a checksum in a bucket with Object Lock.
    let mut checksum = "sha256".to_owned();
    for (key, value) in settings(url)? {
        // `object_store` panics at values that fit no URL or header.
        check(key, &value)?;
        if matches!(key, Key::Endpoint | Key::S3Endpoint) && value.starts_with("http://") {
            options = options.with_allow_http(true);
        }
        match key {
            Key::Client(key) => options = options.with_config(key, value),
            Key::Checksum => checksum = value,
            key => builder = builder.with_config(key, value),
        }
    }
    if checksum != "none" {
        builder = builder.with_config(Key::Checksum, checksum);
    }
    builder = builder.with_bucket_name(bucket);

    if builder.get_config_value(&Key::AccessKeyId).is_none() {
        // All requests wait while one fetches the credentials of a role, so that needs a timeout.
        let source = build(builder.clone(), options.clone().with_timeout(CREDENTIALS_TIMEOUT))?;
        builder = builder.with_credentials(Arc::clone(source.credentials()));
    }
    Ok((build(builder, options.clone())?, options))
}

fn build(builder: AmazonS3Builder, options: ClientOptions) -> Result<AmazonS3, Error> {
    builder.with_client_options(options).build().map_err(|error| {
        // A value that cannot be parsed is quoted, and may be a misplaced secret.
        let text = root_cause(&error);
        let unquoted = Vec::from_iter(text.split('"').step_by(2)).join("a value");
        Error::invalid(format!("check the URL and the variables AWS_* and SSL_CERT_*: {unquoted}"))
    })
}

fn retry_settings(retries: Retries, options: ClientOptions) -> (RetryConfig, ClientOptions) {
    match retries {
        Retries::ByCores => {
            let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
            (retry, options.with_timeout_disabled())
        }
        Retries::ByObjectStore => {
            let init_backoff = Duration::from_millis(250);
            let backoff = BackoffConfig { init_backoff, ..BackoffConfig::default() };
            let retry_timeout = 2 * TRANSFER_TIMEOUT;
            let retry = RetryConfig { backoff, retry_timeout, ..RetryConfig::default() };
            (retry, options.with_timeout(TRANSFER_TIMEOUT))
        }
    }
}

/// Adds the certificates in the file `AWS_CA_BUNDLE`, which `object_store` does not read.
fn trusted_authorities() -> Result<ClientOptions, Error> {
    let Some(path) = env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Ok(ClientOptions::new());
    };

    let file = fs::read(path)
        .map_err(|error| Error::invalid(format!("cannot read AWS_CA_BUNDLE: {error}")))?;
    let invalid = |reason: &dyn Display| {
        Error::invalid(format!("AWS_CA_BUNDLE must name a file of certificates in PEM: {reason}"))
    };

    let mut options = ClientOptions::new();
    for der in pem::certificates(&file).map_err(|error| invalid(&error))? {
        let certificate = Certificate::from_der(&der).map_err(|error| invalid(&error))?;
        options = options.with_root_certificate(certificate);
    }
    Ok(options)
}

/// Returns the variables, and after them the options of the query.
fn settings(url: &Url) -> Result<Vec<(Key, String)>, Error> {
    let mut options = Vec::new();
    // Secret keys often have a `+`, which the rules for forms would turn into a space.
    let query = url.query().unwrap_or_default().replace('+', "%2B");
    for (position, (name, value)) in url::form_urlencoded::parse(query.as_bytes()).enumerate() {
        let key = name.to_ascii_lowercase().parse().map_err(|_| {
            let number = position + 1;
            Error::invalid(format!(
                "option {number} of the URL is unknown: use `endpoint`, `region`"
            ))
        })?;
        options.push((key, value.into_owned()));
    }
    let has_option = |wanted| options.iter().any(|(key, _)| *key == wanted);

    let mut settings = Vec::new();
    for (name, value) in env::vars_os() {
        let name = name.to_string_lossy().to_ascii_lowercase();
        let Some(key) = name.parse().ok().filter(|_| name.starts_with("aws_")) else { continue };

        // These variables would win over an option of the URL, or spoil it.
        let is_overridden = (key == Key::S3Endpoint && has_option(Key::Endpoint))
            || (key == Key::Token && has_option(Key::AccessKeyId));
        // A value from a file often ends with a line break.
        let value = value.to_string_lossy().trim_start_matches('\u{feff}').trim().to_owned();
        if !value.is_empty() && !is_overridden {
            settings.push((key, value));
        }
    }

    settings.extend(options);
    Ok(settings)
}

fn check(key: Key, value: &str) -> Result<(), Error> {
    let is_printable = value.bytes().all(|byte| byte.is_ascii_graphic());
    let rule = match key {
        Key::Endpoint | Key::S3Endpoint if !is_printable || !is_endpoint(value) => {
            "must look like `https://host:port`, without a user or a query"
        }
        Key::Region | Key::DefaultRegion if !value.bytes().all(is_name_byte) => {
            "must look like `eu-west-1`"
        }
        Key::AccessKeyId | Key::Token if !is_printable => "must be ASCII, without spaces",
        _ => return Ok(()),
    };
    Err(Error::invalid(format!("`{}` {rule}", key.as_ref())))
}

fn is_endpoint(value: &str) -> bool {
    let Some(address) = value.strip_prefix("https://").or_else(|| value.strip_prefix("http://"))
    else {
        return false;
    };
    let is_allowed = |byte| is_name_byte(byte) || b":/[]".contains(&byte);
    address.bytes().all(is_allowed) && !address.starts_with('/') && Url::parse(value).is_ok()
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._".contains(&byte)
}

/// The time for one part of a backup: 8 MiB at 70 KiB/s. The option `timeout` changes it.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(120);

/// With the default ttl, a leader outlasts one request for credentials that gets no answer.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(4);
