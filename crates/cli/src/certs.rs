//! The command `certs`: an authority, and the certificates that it issues.
//!
//! The name of the authority derives from its key. A later run therefore needs only the key to
//! issue further certificates, and two authorities in one bundle never share a name.

mod validity;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate::internal::Place;
use quorate::quorate_core::Disk as _;
use quorate::{NodeId, Right};
use quorate_transport::pem::{self, PemError};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber, date_time_ymd,
};
use serde_json::json;
use thiserror::Error;
use validity::Validity;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use crate::arguments::Order;
use crate::report::{Outcome, Report};

/// Why no certificates, or only some, were issued. Each existing file is unchanged or renewed.
#[derive(Debug, Error)]
enum CertsError {
    #[error("cannot use {path}")]
    File { path: PathBuf, source: io::Error },
    #[error("cannot use {path}")]
    Content { path: PathBuf, source: PemError },
    #[error(
        "{found} exists without {missing}: bring that file back, or delete both to replace them"
    )]
    Half { found: PathBuf, missing: PathBuf },
    #[error(
        "{directory} has no ca.pem and ca.key that this command has issued together: use another \
         directory"
    )]
    ForeignAuthority { directory: PathBuf },
    #[error(
        "{path} is not from the authority beside it, or is for another domain: check `--domain`, \
         delete the file and its key, or use another directory"
    )]
    ForeignCertificate { path: PathBuf },
    #[error("{path} has no usable key: delete it and its certificate to replace them")]
    Key { path: PathBuf },
    #[error("cannot make a certificate")]
    Issue(#[from] rcgen::Error),
}

/// The two files of a certificate.
struct Pair {
    certificate: PathBuf,
    key: PathBuf,
}

/// The owner of a certificate.
struct Holder {
    files: Pair,
    /// The DNS names, the own one first.
    names: Vec<String>,
}

pub(crate) fn run(order: &Order) -> Outcome {
    let authority_files = Pair::new(&order.out, "ca");
    let has_authority = authority_files.exists()?;
    let key = if has_authority { authority_files.read_authority(&order.out)? } else { new_key()? };

    // All existing files are checked before the first one is written.
    let mut missing = Vec::new();
    let mut outdated = Vec::new();
    let mut kept = Vec::new();
    for holder in holders(order) {
        if !holder.files.exists()? {
            missing.push(holder);
        } else if !holder.is_issued_by(&key)? {
            return Err(CertsError::ForeignCertificate { path: holder.files.certificate }.into());
        } else if order.renew {
            outdated.push((holder.files.read_key()?, holder));
        } else {
            kept.push(holder.files.certificate);
        }
    }

    Place::from(&order.out).create().map_err(failed(&order.out))?;
    let authority = authority_params(&key);
    let mut issued = Vec::new();
    if !has_authority {
        authority_files.write(&authority.self_signed(&key)?.pem(), &key)?;
        issued.push(authority_files.certificate);
    }
    let issuer = Issuer::new(authority, key);
    for Holder { files, names } in missing {
        let key = new_key()?;
        let certificate = holder_params(names, order.days)?.signed_by(&key, &issuer)?;
        files.write(&certificate.pem(), &key)?;
        issued.push(files.certificate);
    }

    // The key stays, so neither a crash nor a running node finds files that do not match.
    let mut renewed = Vec::new();
    for (key, Holder { files, names }) in outdated {
        let mut params = holder_params(names, order.days)?;
        // By default, rcgen derives the serial number from the key, and would repeat it.
        params.serial_number = Some(new_serial_number()?);
        files.replace_certificate(&params.signed_by(&key, &issuer)?.pem())?;
        renewed.push(files.certificate);
    }

    report(&issued, &renewed, &kept, order.days)
}

impl Pair {
    fn new(directory: &Path, name: &str) -> Self {
        let path = |extension| directory.join(format!("{name}.{extension}"));
        Self { certificate: path("pem"), key: path("key") }
    }

    fn exists(&self) -> Result<bool, CertsError> {
        let exists = |path: &Path| path.try_exists().map_err(failed(path));
        let half = |found: &Path, missing: &Path| {
            Err(CertsError::Half { found: found.to_owned(), missing: missing.to_owned() })
        };
        match (exists(&self.certificate)?, exists(&self.key)?) {
            (true, false) => half(&self.certificate, &self.key),
            (false, true) => half(&self.key, &self.certificate),
            (both, _) => Ok(both),
        }
    }

    fn read_authority(&self, directory: &Path) -> Result<KeyPair, CertsError> {
        let key = self.read_key()?;
        if !self.has_certificate(|it| is_issued_by(it, &key))? {
            return Err(CertsError::ForeignAuthority { directory: directory.to_owned() });
        }
        Ok(key)
    }

    fn read_key(&self) -> Result<KeyPair, CertsError> {
        let der = pem::private_key(&read(&self.key)?).map_err(unusable(&self.key))?;
        KeyPair::try_from(&der).map_err(|_| CertsError::Key { path: self.key.clone() })
    }

    /// Returns whether one certificate in the file passes `test`.
    fn has_certificate(
        &self,
        test: impl Fn(&X509Certificate<'_>) -> bool,
    ) -> Result<bool, CertsError> {
        let path = &self.certificate;
        let all = pem::certificates(&read(path)?).map_err(unusable(path))?;
        Ok(all.iter().any(|der| parse_x509_certificate(der).is_ok_and(|(_, it)| test(&it))))
    }

    fn write(&self, certificate: &str, key: &KeyPair) -> Result<(), CertsError> {
        create(&self.key, &key.serialize_pem(), 0o600)?;
        create(&self.certificate, certificate, 0o644)?;
        sync_name(&self.certificate)
    }

    /// Replaces the certificate in one step. A link to it stays a link.
    fn replace_certificate(&self, certificate: &str) -> Result<(), CertsError> {
        let path = fs::canonicalize(&self.certificate).map_err(failed(&self.certificate))?;
        let partial = path.with_extension("pem.partial");
        // An interrupted run may have left this file.
        _ = fs::remove_file(&partial);

        create(&partial, certificate, 0o644)?;
        fs::rename(&partial, &path).map_err(failed(&path))?;
        sync_name(&path)
    }
}

impl Holder {
    fn is_issued_by(&self, authority: &KeyPair) -> Result<bool, CertsError> {
        let own_name = GeneralName::DNSName(&self.names[0]);
        self.files.has_certificate(|certificate| {
            let names = certificate.subject_alternative_name().ok().flatten();
            is_issued_by(certificate, authority)
                && names.is_some_and(|names| names.value.general_names.contains(&own_name))
        })
    }
}

fn is_issued_by(certificate: &X509Certificate<'_>, authority: &KeyPair) -> bool {
    let name = name_of(authority);
    certificate.issuer().iter_common_name().any(|it| it.as_str() == Ok(&name))
}

fn holders(order: &Order) -> Vec<Holder> {
    let holder = |label: String, shared: Option<&str>| {
        let labels = [label.as_str()].into_iter().chain(shared);
        let names = labels.map(|label| format!("{label}.{}", order.domain)).collect();
        Holder { files: Pair::new(&order.out, &label), names }
    };
    let nodes: BTreeSet<&NodeId> = order.nodes.iter().collect();
    let nodes = nodes.into_iter().map(|node| holder(node.to_string(), Some("node")));
    let nodes = nodes.chain(order.nodes.is_empty().then(|| {
        let names = ["any-node", "node", "*"].map(|label| format!("{label}.{}", order.domain));
        Holder { files: Pair::new(&order.out, "node"), names: names.into() }
    }));
    let rights = [Right::Reader, Right::Writer, Right::Admin];
    nodes.chain(rights.map(|right| holder(right.to_string(), None))).collect()
}

/// The default of rcgen is P-384, whose handshakes take several times as long.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Returns 16 random bytes. A new key is the only source of them that rcgen offers.
fn new_serial_number() -> Result<SerialNumber, rcgen::Error> {
    let bytes: Vec<u8> = new_key()?.public_key_raw().iter().rev().take(16).copied().collect();
    Ok(bytes.into())
}

fn name_of(authority: &KeyPair) -> String {
    let bytes = authority.public_key_raw().iter().rev().take(8);
    format!("quorate authority {}", bytes.map(|byte| format!("{byte:02x}")).collect::<String>())
}

fn authority_params(key: &KeyPair) -> CertificateParams {
    let mut params = params_for(CertificateParams::default(), &name_of(key), AUTHORITY_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn holder_params(names: Vec<String>, days: u32) -> Result<CertificateParams, rcgen::Error> {
    // A common name has at most 64 characters, and gives no right.
    let common_name: String = names[0].chars().take(64).collect();
    let mut params = params_for(CertificateParams::new(names)?, &common_name, days);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn params_for(mut params: CertificateParams, common_name: &str, days: u32) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + unix_time();
    // The clock of another machine may be behind.
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

#[expect(clippy::disallowed_methods, reason = "certificates expire in real time")]
fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn read(path: &Path) -> Result<Vec<u8>, CertsError> {
    fs::read(path).map_err(failed(path))
}

/// Writes a new file. `mode` has its permissions on Unix.
fn create(path: &Path, text: &str, mode: u32) -> Result<(), CertsError> {
    let mut options = File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    _ = mode;
    let mut file = options.open(path).map_err(failed(path))?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(failed(path))
}

/// Syncs the directory of `file`, so that a power failure cannot undo what the report says.
fn sync_name(file: &Path) -> Result<(), CertsError> {
    let directory = file.parent().unwrap_or(file);
    Place::from(directory).open().and_then(|it| it.sync_dir()).map_err(failed(directory))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> CertsError {
    |source| CertsError::File { path: path.to_owned(), source }
}

fn unusable(path: &Path) -> impl FnOnce(PemError) -> CertsError {
    |source| CertsError::Content { path: path.to_owned(), source }
}

/// Lists the certificates with their dates, and warns of those that do not last for `days`.
fn report(issued: &[PathBuf], renewed: &[PathBuf], kept: &[PathBuf], days: u32) -> Outcome {
    let mut json = json!({});
    let mut lines = Vec::new();
    let mut expires_at = BTreeMap::new();
    let mut warnings = Vec::new();

    for (action, paths) in [("kept", kept), ("renewed", renewed), ("issued", issued)] {
        json[action] = paths.iter().map(|path| path.display().to_string()).collect();
        for path in paths {
            let name = path.display();
            let Some(validity) = Validity::parse(&read(path)?) else {
                lines.push(format!("{action} {name}"));
                warnings.push(format!("{name} is corrupt: {REMEDY}"));
                continue;
            };

            lines.push(format!("{action} {name} (valid until {})", validity.last_second()));
            expires_at.insert(name.to_string(), validity.last_second());
            if let Some(shortfall) = validity.shortfall(unix_time(), days) {
                warnings.push(format!("{name} {shortfall}: {REMEDY}"));
            }
        }
    }

    lines.push("Each process needs ca.pem, its certificate and its key. None needs ca.key".into());
    lines.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    json["expires_at"] = json!(expires_at);
    json["warnings"] = json!(warnings);
    Ok(Report::good(lines.join("\n"), json))
}

const REMEDY: &str = "run this command with --renew to replace it";

const AUTHORITY_DAYS: u32 = 3652;

const DAY: Duration = Duration::from_secs(24 * 3600);
