//! Certificates in files, which are read again when they change.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use futures_rustls::pki_types::{CertificateDer, UnixTime};
use parking_lot::Mutex;
use thiserror::Error;

use super::error::{explain_own, is_foreign};
use super::identities::Identities;
use super::revocations::{Revocations, RevocationsError};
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
/// Each file is DER, or PEM in UTF-8 or in UTF-16 with a byte-order mark. Files of one encoding may
/// be joined with `cat`, and PEM may have comments between its blocks. A file is used whole or
/// refused.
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
    /// The certificates of the trusted authorities.
    pub authorities: PathBuf,
    /// The certificate of this process and its intermediate ones.
    pub certificate: PathBuf,
    /// The private key of this process.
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
    /// The label `node` lets a name act as any node, and gives it no right of a client. Use it if
    /// all nodes share one name, as the pods of a `StatefulSet` share their SPIFFE id.
    ///
    /// **With any entry, only mapped names give rights**, because a shared authority may issue
    /// `admin.DOMAIN` to others. To move a running cluster between both kinds of certificates, map
    /// both meanwhile: also `n3.DOMAIN` to `n3`, and so on.
    ///
    /// The entry `"*" = "all"` lets **every certificate of the authorities act as any node and as
    /// an administrator**. Use it only with an authority that serves this cluster alone. Nodes can
    /// then join without a change of the settings.
    ///
    /// The label `member` is like `all`, but **a node's certificate must also be valid for the host
    /// in its address**. A caller whose address is unknown is checked as soon as it has one. The
    /// name is `*`, a common name such as `CN=db`, or a host that the certificate must be valid
    /// for, where wildcards count. Certificates that match no entry are refused, and other labels
    /// are an error.
    pub identities: BTreeMap<String, String>,
    /// A file of certificate revocation lists, of at most 4 MiB. A peer with a revoked certificate
    /// in its chain is refused, and its connections end. Default: none.
    ///
    /// An authority needs no list. A list belongs to the authority whose key verifies it. If that
    /// key is in neither `authorities` nor `certificate`, it is looked for in the chain of each
    /// peer, and the list is a warning until it is found. An expired list still applies, and is a
    /// warning too.
    ///
    /// A running process keeps a list, with a warning, if the file lacks it or has an older one.
    /// The list goes with its authority, or at a restart.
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
    /// The input of the revocation lists in use.
    lists: Option<ListInput>,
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

/// The file of revocation lists, and the certificates that may have signed them.
#[derive(PartialEq)]
struct ListInput {
    file: Vec<u8>,
    authorities: Vec<CertificateDer<'static>>,
    own_chain: Vec<CertificateDer<'static>>,
}

#[doc(hidden)]
impl Certificates {
    /// Reads the files. Blocks.
    pub fn load(config: TlsConfig, needed_names: Vec<String>) -> Result<Self, CertificatesError> {
        let texts = Texts::read(&config)?;
        let tls = texts.parse(&config, &needed_names)?.at_stage(config.stage);
        let lists = ListInput::read(&config, &tls, &texts.authorities)?;
        if let Some(lists) = &lists {
            lists.apply(&tls)?;
        }

        // A refusal does not stop the start. Peers may have other authorities, and a node that
        // never dials works with a certificate that is only for servers.
        let is_node = !needed_names.is_empty();
        let trusts_itself = tls.check_own(is_node).is_ok();
        let refusal = find_refusal(&tls, is_node);

        let reloads = Mutex::new(Reloads { texts, lists, error: None, list_error: None, refusal });
        Ok(Self { config, needed_names, trusts_itself, tls, reloads })
    }

    /// Reads the files again. Blocks. Returns whether other certificates are in use now.
    pub fn reload(&self) -> bool {
        let renewed = self.renew_if_changed();
        let listed = self.apply_lists_if_changed();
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

    /// Returns why the files have not replaced the certificates in use, why peers refuse these, and
    /// which revocation lists need attention.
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
        let now = Duration::from_secs(UnixTime::now().as_secs());
        problems.extend(self.tls.revocations().warnings(now));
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

    fn apply_lists_if_changed(&self) -> Result<(), CertificatesError> {
        let authorities = self.reloads.lock().texts.authorities.clone();
        let lists = ListInput::read(&self.config, &self.tls, &authorities)?;
        let mut reloads = self.reloads.lock();
        if let Some(changed) = lists.filter(|lists| reloads.lists.as_ref() != Some(lists)) {
            changed.apply(&self.tls)?;
            reloads.lists = Some(changed);
        }
        Ok(())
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

impl ListInput {
    /// Returns `None` if `config` names no file of lists.
    fn read(
        config: &TlsConfig,
        tls: &Tls,
        authorities: &[u8],
    ) -> Result<Option<Self>, CertificatesError> {
        let Some(path) = &config.revocations else { return Ok(None) };
        Ok(Some(Self {
            file: read_file("tls.revocations", path)?,
            // `tls` was made from these, so they are valid.
            authorities: pem::certificates(authorities).unwrap_or_default(),
            own_chain: tls.own_chain(),
        }))
    }

    /// Gives the lists to `tls`, if they are valid.
    fn apply(&self, tls: &Tls) -> Result<(), CertificatesError> {
        let invalid = |error: RevocationsError| CertificatesError::Invalid {
            key: "tls.revocations",
            reason: error.to_string(),
        };
        let mut lists =
            Revocations::parse(&self.file, &self.authorities, &self.own_chain).map_err(invalid)?;
        lists.succeed(&tls.revocations());
        lists.revoke_authorities(&self.authorities);
        tls.set_revocations(lists);
        Ok(())
    }
}

/// Returns why peers with the same authorities refuse the certificate of `tls`.
fn find_refusal(tls: &Tls, is_node: bool) -> Option<String> {
    let error =
        tls.check_revocations(&tls.own_chain()).and_then(|()| tls.check_own(is_node)).err()?;
    // A client only needs to trust the authority of the nodes.
    (is_node || !is_foreign(&error)).then(|| explain_own(&error))
}

fn read_file(key: &'static str, path: &Path) -> Result<Vec<u8>, CertificatesError> {
    let mut text = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut text)) {
        Ok(bytes) if bytes as u64 <= FILE_BYTES_MAX => Ok(text),
        Ok(_) => {
            let source = io::Error::other("it has more than 4 MiB");
            Err(CertificatesError::File { path: path.to_owned(), source })
        }
        Err(error) if pem::may_be_content(path) => {
            let reason = format!("it must be the path of a file, and not its content: {error}");
            Err(CertificatesError::Invalid { key, reason })
        }
        Err(source) => Err(CertificatesError::File { path: path.to_owned(), source }),
    }
}

/// The bundle of all public authorities has about 200 kB.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Shorter intervals would keep a thread busy, and longer ones overflow the clock.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
