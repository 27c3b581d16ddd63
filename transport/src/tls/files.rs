//! Certificates in files, which are read again when they change.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use parking_lot::Mutex;
use thiserror::Error;

use super::error::{explain_own, is_foreign};
use super::identities::Identities;
use super::revocations::Revocations;
use super::{Tls, TlsError, TlsStage, check_name, pem};

/// The files for mutual TLS. Make it with [`TlsConfig::new`], and change single fields.
///
/// An identity is an exact DNS name in a certificate. The name is never resolved, so every
/// authority can issue it, and addresses may change. Wildcards never match.
///
/// | name | right |
/// |---|---|
/// | `n3.DOMAIN` | connects to its peers as node 3 |
/// | `node.DOMAIN` | is trusted by clients; each node with a port for clients has this name too |
/// | `reader.DOMAIN`, `writer.DOMAIN`, `admin.DOMAIN` | see `quorate::Right` |
///
/// Each certificate must allow the authentication of both servers and clients. Members trust each
/// other, so a stolen key of a node must be revoked, or requires a new authority.
/// `docs/operating.md` has the steps.
///
/// # Examples
///
/// ```
/// use quorate_transport::TlsConfig;
///
/// // The program `quorate certs` writes such files.
/// let tls = TlsConfig::new("poll.example", "ca.pem", "n1.pem", "n1.key");
/// assert_eq!(tls.name_of("n1"), "n1.poll.example");
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct TlsConfig {
    /// The domain of all names. Give each cluster its own.
    pub domain: String,
    /// The certificates of the trusted authorities, in PEM.
    pub authorities: PathBuf,
    /// The certificate of this process and its intermediate ones, in PEM.
    pub certificate: PathBuf,
    /// The private key of this process, in PEM.
    pub key: PathBuf,
    /// How far a running cluster has turned TLS on. Clients ignore it. Default: `Require`.
    pub stage: TlsStage,
    /// The time after which the files are read again. Files that are invalid, or do not
    /// match, leave the former ones in use, and appear in the warnings of the status. Default:
    /// 10 s.
    pub reload_interval: Duration,
    /// Maps names in existing certificates to labels. A name is an exact DNS name, an IP address,
    /// or a URI such as a SPIFFE id. A label is `n3` (or `3`), which implies `node`, or `reader`,
    /// `writer` or `admin`. The certificate then counts as if it had `LABEL.DOMAIN`. Clients need
    /// the entries of the nodes. Default: empty.
    ///
    /// **With any entry, only mapped names give rights**, because a shared authority may issue
    /// `admin.DOMAIN` to others. To move a running cluster between both kinds of certificates, map
    /// both meanwhile: also `n3.DOMAIN` to `n3`, and so on.
    ///
    /// The entry `"*" = "all"` lets **every certificate of the authorities act as any node and as
    /// an administrator**. Use it only with an authority that serves this cluster alone. Nodes can
    /// then join without a change of the settings.
    pub identities: BTreeMap<String, String>,
    /// A file of certificate revocation lists, in PEM or DER, of at most 4 MiB. A peer with a
    /// revoked certificate in its chain is refused, and its connections end. Default: none.
    ///
    /// An issuer needs no list, and lists do not expire. The signature of a list is verified if its
    /// issuer is in `authorities` or `certificate`. Other lists are trusted as they are.
    pub revocations: Option<PathBuf>,
}

impl TlsConfig {
    /// Makes a configuration that requires TLS.
    pub fn new(
        domain: impl Into<String>,
        authorities: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        Self {
            domain: domain.into(),
            authorities: authorities.into(),
            certificate: certificate.into(),
            key: key.into(),
            stage: TlsStage::Require,
            reload_interval: Duration::from_secs(10),
            identities: BTreeMap::new(),
            revocations: None,
        }
    }

    /// Returns the name of `label` in the domain, as certificates are compared with it.
    #[must_use]
    pub fn name_of(&self, label: impl fmt::Display) -> String {
        format!("{label}.{}", self.domain.trim().trim_end_matches('.').to_ascii_lowercase())
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    TlsConfig,
    defaults: Self::new(domain, authorities, certificate, key),
    check: quorate_core::settings::always_valid,
    required {
        domain: String,
        authorities: PathBuf,
        certificate: PathBuf,
        key: PathBuf,
    }
    readable { reload_interval: Duration }
    plain {
        stage: TlsStage,
        identities: BTreeMap<String, String>,
        revocations: Option<PathBuf>,
    }
}

/// The certificates in use, and their files. For the entry points of the other crates.
#[doc(hidden)]
pub struct Certificates {
    pub config: TlsConfig,
    /// The names that the own certificate must have. Only a node has some, and acts as a server.
    needed_names: Vec<String>,
    /// Whether the first certificate was from one of the authorities. Later ones then must be too.
    /// A client may instead have another authority than the nodes.
    trusts_itself: bool,
    pub tls: Tls,
    reloads: Mutex<Reloads>,
}

/// Why the files cannot be used. No message quotes a key.
#[doc(hidden)]
#[derive(Debug, Error)]
#[expect(clippy::exhaustive_enums, reason = "each crate converts it into its own error")]
pub enum CertificatesError {
    #[error("the setting `{key}` is invalid: {reason}")]
    Invalid { key: &'static str, reason: String },
    #[error("cannot read {path}: {source}")]
    File { path: PathBuf, source: io::Error },
}

struct Reloads {
    /// The content of the files in use.
    texts: Texts,
    /// Why the present files are not in use.
    error: Option<String>,
    /// Why the present revocation lists are not in use.
    list_error: Option<String>,
    /// Why peers refuse the certificate in use.
    refusal: Option<String>,
}

#[derive(PartialEq)]
struct Texts {
    authorities: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
}

#[doc(hidden)]
impl Certificates {
    /// Reads the files. Blocks.
    pub fn load(config: TlsConfig, needed_names: Vec<String>) -> Result<Self, CertificatesError> {
        let texts = Texts::read(&config)?;
        let tls = texts.parse(&config, &needed_names)?.at_stage(config.stage);
        load_revocations(&config, &tls, &texts.authorities)?;

        // A refusal does not stop the start. Peers may have other authorities, and a node that
        // never dials works with a certificate that is only for servers.
        let is_node = !needed_names.is_empty();
        let trusts_itself = tls.check_own(is_node).is_ok();
        let refusal = find_refusal(&tls, is_node);

        let reloads = Mutex::new(Reloads { texts, error: None, list_error: None, refusal });
        Ok(Self { config, needed_names, trusts_itself, tls, reloads })
    }

    /// Reads the files again. Blocks. Returns whether other certificates are in use now.
    pub fn reload(&self) -> bool {
        let renewed = self.renew_if_changed();
        let authorities = self.reloads.lock().texts.authorities.clone();
        let listed = load_revocations(&self.config, &self.tls, &authorities);
        // Even an unchanged certificate becomes valid, and expires.
        let refusal = find_refusal(&self.tls, !self.needed_names.is_empty());

        let mut reloads = self.reloads.lock();
        reloads.error = renewed.as_ref().err().map(ToString::to_string);
        reloads.list_error = listed.err().map(|error| error.to_string());
        reloads.refusal = refusal;
        renewed.unwrap_or(false)
    }

    /// Returns the time between two reloads.
    pub fn interval(&self) -> Duration {
        self.config.reload_interval.clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// Returns why the files have not replaced the certificates in use, and why peers refuse these.
    pub fn warning(&self) -> Option<String> {
        let reloads = self.reloads.lock();
        let mut problems = Vec::new();
        if let Some(error) = &reloads.error {
            problems.push(format!("the former certificates stay in use, because {error}"));
        }
        if let Some(error) = &reloads.list_error {
            problems.push(format!("the former revocation lists stay in use, because {error}"));
        }
        if let Some(reason) = &reloads.refusal {
            problems.push(format!(
                "peers with the same authorities refuse `tls.certificate`: {reason}"
            ));
        }
        (!problems.is_empty()).then(|| problems.join("; "))
    }

    fn renew_if_changed(&self) -> Result<bool, CertificatesError> {
        let texts = Texts::read(&self.config)?;
        let mut reloads = self.reloads.lock();
        // A renewal makes all connections again.
        if texts == reloads.texts {
            return Ok(false);
        }
        let renewed = texts.parse(&self.config, &self.needed_names)?;
        let chain = renewed.own_chain();
        if chain != self.tls.own_chain()
            && let Err(error) = self.tls.check_revocations(&chain)
        {
            let reason = explain_own(&error);
            return Err(CertificatesError::Invalid { key: "tls.certificate", reason });
        }
        if self.trusts_itself {
            renewed.check_own(!self.needed_names.is_empty()).map_err(|error| {
                let reason =
                    format!("peers with these authorities refuse it: {}", explain_own(&error));
                CertificatesError::Invalid { key: "tls.certificate", reason }
            })?;
        }
        self.tls.renew(renewed);
        reloads.texts = texts;
        Ok(true)
    }
}

/// The output leaves out the texts, which contain the key.
impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Texts {
    fn read(config: &TlsConfig) -> Result<Self, CertificatesError> {
        Ok(Self {
            authorities: read_file("tls.authorities", &config.authorities)?,
            certificate: read_file("tls.certificate", &config.certificate)?,
            key: read_file("tls.key", &config.key)?,
        })
    }

    fn parse(&self, config: &TlsConfig, needed_names: &[String]) -> Result<Tls, CertificatesError> {
        let identities = Identities::parse(config)
            .map_err(|reason| CertificatesError::Invalid { key: "tls.identities", reason })?;
        let tls = Tls::parse_pem(&self.authorities, &self.certificate, &self.key, identities)
            .and_then(|tls| tls.in_domain(&config.domain))
            .map_err(|error| {
                let key = match error {
                    TlsError::Authority(_) => "tls.authorities",
                    TlsError::Key(_) => "tls.key",
                    TlsError::Domain => "tls.domain",
                    _ => "tls.certificate",
                };
                CertificatesError::Invalid { key, reason: error.to_string() }
            })?;
        let names = tls.names();
        if let Some(missing) = needed_names.iter().find(|name| check_name(&names, name).is_err()) {
            let mut reason =
                format!("it lacks the DNS name {missing}, and has [{}]", names.join(", "));
            if !config.identities.is_empty() {
                reason.push_str("; map one of its names to this node in `tls.identities`");
            }
            return Err(CertificatesError::Invalid { key: "tls.certificate", reason });
        }
        Ok(tls)
    }
}

/// Reads the revocation lists, and gives them to `tls` if they are valid.
fn load_revocations(
    config: &TlsConfig,
    tls: &Tls,
    authorities: &[u8],
) -> Result<(), CertificatesError> {
    let Some(path) = &config.revocations else { return Ok(()) };
    let key = "tls.revocations";
    let mut known = pem::certificates(authorities).unwrap_or_default();
    known.extend(tls.own_chain());

    let lists = Revocations::parse(&read_file(key, path)?, &known)
        .map_err(|reason| CertificatesError::Invalid { key, reason: reason.to_owned() })?;
    tls.set_revocations(lists);
    Ok(())
}

/// Returns why peers with the same authorities refuse the certificate of `tls`.
fn find_refusal(tls: &Tls, is_node: bool) -> Option<String> {
    let error =
        tls.check_revocations(&tls.own_chain()).and_then(|()| tls.check_own(is_node)).err()?;
    // A client only needs to trust the authority of the nodes.
    (is_node || !is_foreign(&error)).then(|| explain_own(&error))
}

fn read_file(key: &'static str, path: &Path) -> Result<Vec<u8>, CertificatesError> {
    // An error must not quote a key that was given in place of its path.
    if path.to_string_lossy().contains("-----BEGIN") {
        let reason = "it must be the path of a file, and not its content".to_owned();
        return Err(CertificatesError::Invalid { key, reason });
    }
    let mut text = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut text)) {
        Ok(bytes) if bytes as u64 <= FILE_BYTES_MAX => Ok(text),
        Ok(_) => {
            let source = io::Error::other("it has more than 4 MiB");
            Err(CertificatesError::File { path: path.to_owned(), source })
        }
        Err(source) => Err(CertificatesError::File { path: path.to_owned(), source }),
    }
}

/// The bundle of all public authorities has about 200 kB.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Shorter intervals would keep a thread busy, and longer ones overflow the clock.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
