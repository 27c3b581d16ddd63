//! A pool with mutual TLS.

use quorate_pool::quorate_transport::Tls;
use quorate_pool::{Call, Certainty as _, Config};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::site::Site;

/// Returns a certificate from a new authority. It names no IP address.
fn issue() -> Result<Tls, Box<dyn std::error::Error>> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "root");
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    let key = KeyPair::generate()?;
    let own =
        CertificateParams::new(["node.cache.test".to_owned()])?.signed_by(&key, &authority)?;
    let [authority, own, key] = [authority.pem(), own.pem(), key.serialize_pem()];
    let tls = Tls::from_pem(authority.as_bytes(), own.as_bytes(), key.as_bytes())?;
    Ok(tls.in_domain("cache.test")?)
}

#[test]
fn only_members_with_a_trusted_certificate_get_calls() {
    let mut config = Config::default();
    config.rpc.tls = Some(issue().unwrap());
    let mut site = Site::calm(config);
    site.server_config.tls = Some(issue().unwrap());
    site.restart(1);
    site.restart(2);
    for key in 0..20 {
        assert_eq!(site.call(Call::new("get").key([key])).unwrap(), 3);
    }
    assert_eq!(*site.runs.lock()[0].names, ["node.cache.test"]);
    site.evict(3);
    let error = site.call(Call::new("get")).unwrap_err();
    assert!(error.is_definite() && error.to_string().contains("certificate"), "{error}");
}
