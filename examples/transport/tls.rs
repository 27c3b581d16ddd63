//! Mutual TLS: wrong certificates are refused, and a running server gets a new one.
//!
//! ```text
//! cargo example transport_tls --features tls
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_transport::rpc::{Client, Config, Request, RequestError, Server};
use quorate_transport::{Tls, Tokio};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;
type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority() -> Result<Authority> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
}

/// Makes the three PEM texts that a real process reads from files.
fn tls(trusted: &Authority, signer: &Authority, host: &str, last_year: i32) -> Result<Tls> {
    let mut params = CertificateParams::new([host.to_owned()])?;
    params.not_after = rcgen::date_time_ymd(last_year, 12, 31);
    let key = KeyPair::generate()?;
    let certificate = params.signed_by(&key, signer)?.pem();
    let key = key.serialize_pem();
    Ok(Tls::from_pem(trusted.pem().as_bytes(), certificate.as_bytes(), key.as_bytes())?)
}

fn config(tls: &Tls) -> Config {
    let mut config = Config::default();
    config.tls = Some(tls.clone());
    config
}

/// Calls the server on a new connection, and returns whether it has answered.
async fn call(name: &str, server: &Server, tls: &Tls) -> Result<bool> {
    let client = Client::with_config(Tokio, server.address(), config(tls));
    match client.call("hello", Duration::from_secs(20)).await {
        Ok(response) => println!("{name}: {}", response.body.escape_ascii()),
        Err(error @ RequestError::NotSent(_)) => println!("{name}: {error}"),
        Err(error) => return Err(error.into()),
    }
    Ok(client.stats().responses == 1)
}

#[tokio::main]
async fn main() -> Result {
    let ours = authority()?;
    let service = async |request: Request| {
        let bytes = request.certificate.map_or(0, |certificate| certificate.len());
        format!("the server has verified a certificate of {bytes} bytes")
    };
    let expired = tls(&ours, &ours, "127.0.0.1", 2020).expect_err("it has expired");
    println!("an old certificate: {expired}");

    let server_tls = tls(&ours, &ours, "former.internal", 3000)?;
    let server = Server::with_config(Tokio, "127.0.0.1:0".parse()?, service, config(&server_tls))?;

    let member = tls(&ours, &ours, "shop.internal", 3000)?;
    assert!(!call("the server has another name", &server, &member).await?);

    server_tls.renew(tls(&ours, &ours, "127.0.0.1", 3000)?);
    assert!(call("the server is renewed", &server, &member).await?);

    // The impostor claims the same name, but another authority has signed it.
    let impostor = tls(&ours, &authority()?, "shop.internal", 3000)?;
    assert!(!call("an impostor calls", &server, &impostor).await?);
    Ok(())
}
