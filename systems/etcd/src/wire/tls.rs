//! TLS for the port for clients. No error quotes the content of a file.

use std::path::Path;
use std::sync::Arc;

use quorate_systems::{Failure, report};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::Arguments;

/// Returns `None` if the arguments name no certificate.
pub(crate) fn acceptor(arguments: &Arguments) -> Result<Option<TlsAcceptor>, Failure> {
    let (Some(cert_file), Some(key_file)) = (&arguments.cert_file, &arguments.key_file) else {
        return Ok(None);
    };
    #[expect(deprecated, reason = "the crates use `ring` too, which builds without cmake")]
    let provider = Arc::new(ring::default_provider());
    let mut verifier = WebPkiClientVerifier::no_client_auth();
    if let Some(file) = &arguments.trusted_ca_file {
        let mut authorities = RootCertStore::empty();
        for certificate in read_pem(file, "certificate")? {
            authorities.add(certificate).map_err(|error| format!("{}: {error}", file.display()))?;
        }
        let mut keys = authorities.roots.iter().map(|root| &root.subject_public_key_info);
        if keys.any(|key| key.windows(P_521.len()).any(|bytes| bytes == P_521)) {
            report(format_args!(
                "{} has an authority with a P-521 key, whose clients cannot connect: use a key of \
                 RSA, P-256 or P-384",
                file.display()
            ));
        }

        let provider = Arc::clone(&provider);
        verifier =
            WebPkiClientVerifier::builder_with_provider(authorities.into(), provider).build()?;
    }
    let chain = read_pem(cert_file, "certificate")?;
    let key = read_pem(key_file, "unencrypted private key")?.remove(0);
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier);
    let mut config = config.with_single_cert(chain, key).map_err(|error| {
        format!("cannot use {} with {}: {error}", cert_file.display(), key_file.display())
    })?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Some(TlsAcceptor::from(Arc::new(config))))
}

/// Returns the items of one kind in `file`, at least one.
fn read_pem<T: PemObject>(file: &Path, kind: &str) -> Result<Vec<T>, Failure> {
    let name = file.display();
    let mut bytes = std::fs::read(file).map_err(|error| format!("cannot read {name}: {error}"))?;
    // PEM is ASCII, so this removes byte order marks, and the padding of UTF-16.
    bytes.retain(|byte| byte.is_ascii() && *byte != 0);
    let lines: Vec<&[u8]> =
        bytes.split(|byte| b"\r\n".contains(byte)).map(<[u8]>::trim_ascii).collect();
    match T::pem_slice_iter(&lines.join(&b'\n')).collect::<Result<Vec<T>, _>>() {
        Ok(items) if !items.is_empty() => Ok(items),
        _ => Err(format!("{name} has no {kind} in the format PEM").into()),
    }
}

/// The object identifier 1.3.132.0.35 in DER. `ring` lacks this curve.
const P_521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];
