//! Certificates that are valid, missing, expired or of another host, in virtual time.

mod domains;
mod ending;
mod loading;
mod mapped;
mod refused;
mod renewing;
mod revoking;
mod stages;

use std::sync::Arc;
use std::time::Duration;

use futures_rustls::pki_types::{PrivateKeyDer, UnixTime};
use futures_rustls::rustls::server::WebPkiClientVerifier;
use futures_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use quorate_core::{NodeId, Transport as _};
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::rpc::{Cause, Client, Request, RequestError, Stats};
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Tls, TlsError};
use rcgen::{BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::calls::{PATIENCE, echo, simulate};
use crate::spy::Spy;

pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

/// The address of the only node of `simulate`.
const HOST: &str = "10.0.0.1";

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, "root");
        let key = KeyPair::generate().expect("there are random numbers");
        Self(CertifiedIssuer::self_signed(params, key).expect("the parameters are valid"))
    }

    pub(crate) fn issue(&self, host: &str) -> Tls {
        self.trusting(&self.sign(host, 4000))
    }

    fn sign(&self, host: &str, last_year: i32) -> (Certificate, KeyPair) {
        self.sign_with(host, |params| params.not_after = rcgen::date_time_ymd(last_year, 1, 1))
    }

    fn sign_with(
        &self,
        host: &str,
        change: impl FnOnce(&mut CertificateParams),
    ) -> (Certificate, KeyPair) {
        let mut params = CertificateParams::new([host.to_owned()]).expect("the host is valid");
        change(&mut params);
        let key = KeyPair::generate().expect("there are random numbers");
        (params.signed_by(&key, &self.0).expect("the parameters are valid"), key)
    }

    /// Returns the settings of a process that trusts this authority, and shows `own`.
    fn trusting(&self, own: &(Certificate, KeyPair)) -> Tls {
        let texts = [self.0.pem(), own.0.pem(), own.1.serialize_pem()];
        from_pem(&texts).expect("the texts are valid")
    }

    /// Like `trusting`, without the checks of `from_pem`.
    #[cfg(feature = "rustls-0_23")]
    fn configured(&self, own: &(Certificate, KeyPair)) -> Tls {
        let (client, server) = self.configurations(own);
        Tls::from_rustls_0_23(client, server)
    }

    #[expect(deprecated, reason = "`builder` takes the only provider, which is ring")]
    fn configurations(
        &self,
        own: &(Certificate, KeyPair),
    ) -> (Arc<ClientConfig>, Arc<ServerConfig>) {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).expect("the certificate is valid");
        let chain = || vec![own.0.der().clone()];
        let key = || PrivateKeyDer::Pkcs8(own.1.serialize_der().into());
        let client = ClientConfig::builder().with_root_certificates(roots.clone());
        let client = client.with_client_auth_cert(chain(), key()).expect("the key fits");
        let clients = WebPkiClientVerifier::builder(roots.into()).build().expect("there is a root");
        let server = ServerConfig::builder().with_client_cert_verifier(clients);
        (client.into(), server.with_single_cert(chain(), key()).expect("the key fits").into())
    }
}

/// Makes a certificate expire after `time`, by the wall clock.
fn valid_for(time: Duration) -> impl FnOnce(&mut CertificateParams) {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(UnixTime::now().as_secs());
    move |params| params.not_after = now + time
}

fn from_pem(texts: &[impl AsRef<[u8]>; 3]) -> Result<Tls, TlsError> {
    Tls::from_pem(texts[0].as_ref(), texts[1].as_ref(), texts[2].as_ref())
}

#[test]
fn a_service_sees_the_certificate_of_its_client() {
    let authority = Authority::new();
    let own = authority.sign("any.name", 4000);
    simulate(async |place| {
        let service = async |request: Request| request.certificate.unwrap_or_default();
        let server = place.with(|it| it.tls = Some(authority.issue(HOST))).server(service);
        let place = place.with(|it| it.tls = Some(authority.trusting(&own)));
        let response = place.client(server.address()).call("", PATIENCE).await;
        assert_eq!(response.expect("both certificates are valid").body, own.0.der()[..]);
    });
}

#[test]
fn a_wrong_certificate_is_refused_and_counted() {
    let authority = Authority::new();
    let good = Some(authority.issue(HOST));
    #[cfg(feature = "rustls-0_23")]
    let expired = Some(authority.configured(&authority.sign(HOST, 2001)));
    let foreign = Some(authority.trusting(&Authority::new().sign(HOST, 4000)));
    // The side that gets the wrong certificate refuses it. Its alert may be lost when it closes.
    let wrong_servers = [
        (Some(authority.issue("10.0.0.2")), "not valid for name"),
        #[cfg(feature = "rustls-0_23")]
        (expired.clone(), "expired"),
        (foreign.clone(), "invalid peer certificate"),
    ];
    for (server, reason) in wrong_servers {
        let (error, client, _) = refusal(server, good.clone());
        assert!(error.contains(reason) && client.refused == 1, "{error}: {client:?}");
    }
    let wrong_clients = [
        #[cfg(feature = "rustls-0_23")]
        expired,
        foreign,
        None,
    ];
    for client in wrong_clients {
        let (error, _, server) = refusal(good.clone(), client);
        assert_eq!(server.refused, 1, "{error}");
    }
    assert_eq!(refusal(None, good.clone()).2.bad_frames, 1);
    let (error, ..) = refusal(good, None);
    assert!(error.ends_with("the peer may expect TLS"), "{error}");
}

/// Makes a call that must fail. Returns the reason, and the counters of the client and the server.
fn refusal(server: Option<Tls>, client: Option<Tls>) -> (String, Stats, Stats) {
    let mut result = Default::default();
    simulate(async |place| {
        let server = place.with(|it| it.tls = server).server(echo);
        let client = place.with(|it| it.tls = client).client(server.address());
        let outcome = client.call("tea", PATIENCE).await;
        let Err(RequestError::NotSent(Cause::Unreachable(error))) = outcome else {
            panic!("{outcome:?}");
        };
        place.sleep(100).await;
        assert_eq!(server.stats().connections, 0);
        result = (error.to_string(), client.stats(), server.stats());
    });
    result
}

#[cfg(feature = "rustls-0_23")]
#[test]
#[expect(deprecated, reason = "`builder` takes the only provider, which is ring")]
fn a_client_without_a_certificate_is_refused_unless_the_server_allows_it() {
    let authority = Authority::new();
    let mut roots = RootCertStore::empty();
    roots.add(authority.0.der().clone()).expect("the certificate is valid");
    let (certificate, key) = authority.sign(HOST, 4000);
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let server = ServerConfig::builder().with_no_client_auth();
    let server = server.with_single_cert(vec![certificate.into()], key).expect("the key fits");
    let anonymous = Tls::from_rustls_0_23(client.into(), server.into());
    for (tls, is_allowed) in [(authority.issue(HOST), false), (anonymous.clone(), true)] {
        simulate(async |place| {
            let server = place.with(|it| it.tls = Some(tls)).server(echo);
            let client = place.with(|it| it.tls = Some(anonymous.clone())).client(server.address());
            assert_eq!(client.call("tea", PATIENCE).await.is_ok(), is_allowed);
            assert_eq!(server.stats().refused, u64::from(!is_allowed));
        });
    }
}

#[test]
fn a_renewed_certificate_counts_for_new_connections() {
    let [old, new] = [(); 2].map(|()| Authority::new());
    let tls = old.issue(HOST);
    simulate(async |place| {
        let server = place.with(|it| it.tls = Some(tls.clone())).server(echo);
        let client = |of: &Authority| {
            place.with(|it| it.tls = Some(of.issue(HOST))).client(server.address())
        };
        let open = client(&old);
        assert!(open.call("tea", PATIENCE).await.is_ok());
        tls.renew(new.issue(HOST));
        tls.renew(tls.clone());
        assert!(open.call("tea", PATIENCE).await.is_err(), "its authority was removed");
        assert!(client(&new).call("tea", PATIENCE).await.is_ok());
        assert!(client(&old).call("tea", PATIENCE).await.is_err());
    });
    assert!(tls == tls.clone() && tls != old.issue(HOST));
}

/// Node 1 dials node 2. The certificate of node 3 is valid in the cluster, but not for them.
#[test]
fn nodes_check_the_host_of_each_other() {
    let authority = Authority::new();
    for (hosts, refusing) in [([1, 2], None), ([3, 2], Some(1)), ([1, 3], Some(0))] {
        let time = VirtualTime::new();
        let network = Network::new(&time, 2, 7, &Knobs::calm());
        let address = |node: u8| ([10, 0, 0, node], 7000).into();
        let nodes = [1, 2].map(|node: u8| {
            let peers = [1, 2].map(|node: u8| (NodeId(node.into()), address(node))).into();
            let mut config = tcp::Config::new(NodeId(node.into()), address(node), peers, 1);
            config.tls = Some(authority.issue(&format!("10.0.0.{}", hosts[usize::from(node) - 1])));
            Tcp::start(network.runtime(config.node), config).expect("the port is free")
        });
        time.run(nodes[0].send(NodeId(2), "hello".into()));
        time.advance(Duration::from_secs(1));
        assert_eq!(nodes[1].stats().received, u64::from(refusing.is_none()), "{hosts:?}");
        assert!(refusing.is_none_or(|index: usize| 0 < nodes[index].stats().refused), "{hosts:?}");
    }
}

#[test]
fn a_certificate_is_checked_for_the_host_in_each_form_of_an_address() {
    let authority = Authority::new();
    for (written, _, name) in crate::addresses::FORMS {
        for (name, is_valid) in [(name, true), ("other", false)] {
            let tls = Some(authority.issue(name));
            simulate(async |place| {
                let place = place.with(|it| it.tls = tls.clone());
                let server = place.server(echo);
                let spy = Spy::new(place.runtime.clone());
                spy.state.lock().target = Some(server.address());
                let client = Client::with_config(spy, written, place.config.clone());
                assert_eq!(client.call("tea", PATIENCE).await.is_ok(), is_valid, "{written}");

                // The node that accepts knows the other one by this address.
                let [one, two] = [(1, tls), (2, Some(authority.issue(HOST)))].map(|(id, tls)| {
                    let mut config = tcp::Config::new(NodeId(id), ([0; 4], 0).into(), [].into(), 1);
                    config.tls = tls;
                    Tcp::start(place.runtime.clone(), config).expect("there are free ports")
                });
                two.set_peer(NodeId(1), format!("10.0.0.9:7100, {written}"));
                one.set_peer(NodeId(2), two.local_address());
                place.sleep(30).await;
                assert_eq!(two.stats().sessions, u64::from(is_valid), "{written}");
            });
        }
    }
}

/// Checks the events that a subscriber of this thread adds to `lines`, and removes them.
#[cfg(feature = "tracing")]
pub(crate) fn assert_refusals_have_events(lines: &parking_lot::Mutex<Vec<String>>) {
    let authority = Authority::new();
    let foreign = domains::in_domain(authority.trusting(&Authority::new().sign_labels(&["n1"])));
    let cases = [
        (Some(authority.member(&["n3"])), "cannot accept the peer: the certificate lacks the name"),
        (Some(foreign), "an authority that this side does not trust"),
        (None, "the peer does not use TLS"),
    ];
    let earlier = std::mem::take(&mut *lines.lock());
    for (dialer, reason) in cases {
        domains::dial(dialer, Some(authority.member(&["n2"])));
        let lines = std::mem::take(&mut *lines.lock());
        let is_event =
            |it: &String| it.starts_with("WARN connection refused") && it.contains(reason);
        assert!(lines.iter().any(is_event), "{lines:?}");
    }
    *lines.lock() = earlier;
}
