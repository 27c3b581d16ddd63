//! Reads any bytes as PEM texts and as an address. No error may quote a secret among them.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_core::NodeId;
use quorate_sim::{Knobs, Network, VirtualTime};
use quorate_transport::Tls;
use quorate_transport::tcp::{Config, Tcp};

fuzz_target!(|text: &[u8]| {
    // With a key, the certificates are read to their end.
    let key = format!("\n-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----\n");
    let with_key = [text, key.as_bytes()].concat();
    let in_text = [text, SECRET.as_bytes(), text].concat();
    for [authority, certificate] in [[text, text], [AUTHORITY, text], [&in_text, &with_key]] {
        if let Err(error) = Tls::from_pem(authority, certificate, &with_key) {
            assert!(!format!("{error} {error:?}").contains(SECRET));
        }
    }

    let runtime = Network::new(&VirtualTime::new(), 1, 0, &Knobs::calm()).runtime(NodeId(1));
    let config = Config::new(NodeId(1), ([0; 4], 0).into(), [].into(), 1);
    let node = Tcp::start(runtime.clone(), config).expect("there are free ports");
    let address = String::from_utf8_lossy(text);
    _ = node.try_set_peer(NodeId(2), &address);
    let error = node.try_set_peer(NodeId(2), format!("ada:{SECRET}@{address}"));
    assert!(error.is_err_and(|it| address.contains(SECRET) || !it.to_string().contains(SECRET)));
    runtime.crash();
});

const AUTHORITY: &[u8] = include_bytes!("../seeds/transport_texts/authority");
const SECRET: &str = "opensesame00";
