//! Mutual TLS between proxies. A certificate names a service, and each sidecar admits one service.

use std::io;
use std::sync::Arc;

use quorate_systems::Failure;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, PKCS_ECDSA_P256_SHA256,
};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use crate::plan::Tier;

/// Signs the certificates of one run of the shop. Its key is never stored.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

/// The texts of a proxy, in PEM.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Identity {
    authority: String,
    certificate: String,
    key: String,
}

#[derive(Clone)]
pub(super) struct Connector {
    connector: TlsConnector,
    callee: ServerName<'static>,
}

#[derive(Clone)]
pub(super) struct Acceptor {
    acceptor: TlsAcceptor,
    caller: ServerName<'static>,
}

impl Authority {
    pub(crate) fn new() -> Result<Self, Failure> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "shop");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        Ok(Self(CertifiedIssuer::self_signed(params, new_key()?)?))
    }

    pub(crate) fn issue(&self, proxy: Tier) -> Result<Identity, Failure> {
        let mut params = CertificateParams::new([service_of(proxy).to_owned()])?;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = new_key()?;
        let certificate = params.signed_by(&key, &self.0)?.pem();
        Ok(Identity { authority: self.0.pem(), certificate, key: key.serialize_pem() })
    }
}

impl Identity {
    /// Returns a connector that accepts only the service of `callee`.
    pub(super) fn connector(&self, callee: Tier) -> Result<Connector, Failure> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(self.roots()?)
            .with_client_auth_cert(self.chain()?, self.key()?)?;
        Ok(Connector { connector: Arc::new(config).into(), callee: service_of(callee).try_into()? })
    }

    /// Returns an acceptor that admits only the service of `caller`.
    pub(super) fn acceptor(&self, caller: Tier) -> Result<Acceptor, Failure> {
        let roots = self.roots()?.into();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build()?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain()?, self.key()?)?;
        Ok(Acceptor { acceptor: Arc::new(config).into(), caller: service_of(caller).try_into()? })
    }

    fn roots(&self) -> Result<RootCertStore, Failure> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.authority.as_bytes())?)?;
        Ok(roots)
    }

    fn chain(&self) -> Result<Vec<CertificateDer<'static>>, Failure> {
        Ok(vec![CertificateDer::from_pem_slice(self.certificate.as_bytes())?])
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, Failure> {
        // The error of the parser may quote the key.
        Ok(PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(|_| "the key is no PEM")?)
    }
}

impl Connector {
    pub(super) async fn connect(
        &self,
        stream: TcpStream,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        self.connector.connect(self.callee.clone(), stream).await
    }
}

impl Acceptor {
    pub(super) async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<server::TlsStream<TcpStream>, Failure> {
        let stream = self.acceptor.accept(stream).await?;
        // The handshake proves only that the caller is some proxy of this shop.
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let certificate = certificate.ok_or("the caller has no certificate")?;
        verify_server_name(&ParsedCertificate::try_from(certificate)?, &self.caller)?;
        Ok(stream)
    }
}

/// The default of rcgen is P-384, with which a burst of handshakes overloads a machine.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

#[expect(deprecated, reason = "ring lacks post-quantum keys, but builds without cmake")]
fn provider() -> Arc<CryptoProvider> {
    // The provider's first choice is P-384 too.
    let kx_groups = vec![ring::kx_group::X25519];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}

/// The canary is a release of the application, and has its name.
const fn service_of(proxy: Tier) -> &'static str {
    match proxy {
        Tier::Balancer => "balancer.shop.internal",
        Tier::RecommenderSidecar => "recommender.shop.internal",
        _ => "app.shop.internal",
    }
}
