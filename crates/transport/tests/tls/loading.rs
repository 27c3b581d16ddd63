//! PEM texts as people save them, and the mistakes that are named when they are loaded.

use std::time::Duration;

use quorate_transport::TlsError;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::{Authority, HOST, from_pem, valid_for};
use crate::calls::{PATIENCE, echo, simulate};

/// The authority, the chain and the key of a process. The authority that counts is the second one,
/// and the chain has an intermediate certificate, so a block that is skipped makes the call fail.
fn texts() -> [String; 3] {
    let root = Authority::new();
    let intermediate = intermediate(&root, |_| {});
    let (certificate, key) = intermediate.sign(HOST, 4000);
    [
        Authority::new().0.pem() + &root.0.pem(),
        certificate.pem() + &intermediate.0.pem(),
        key.serialize_pem(),
    ]
}

pub(super) fn intermediate(
    root: &Authority,
    change: impl FnOnce(&mut CertificateParams),
) -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "intermediate");
    change(&mut params);
    let key = KeyPair::generate().expect("there are random numbers");
    Authority(CertifiedIssuer::signed_by(params, key, &root.0).expect("the parameters are valid"))
}

/// Returns whether a process with these texts can call itself.
fn works(texts: &[impl AsRef<[u8]>; 3]) -> bool {
    let tls = from_pem(texts).expect("the texts can be loaded");
    let mut is_answered = false;
    simulate(async |place| {
        let place = place.with(|it| it.tls = Some(tls));
        let server = place.server(echo);
        is_answered = place.client(server.address()).call("tea", PATIENCE).await.is_ok();
    });
    is_answered
}

type Edit = fn(&String) -> String;

const LAYOUTS: [Edit; 9] = [
    |text| format!("\u{feff}{}", text.replace('\n', "\r\n")),
    |text| text.replace('\n', "\r"),
    |text| format!("\n\n{}", text.replace('\n', " \n\n")),
    |text| format!("# a comment\n  {}", text.replace('\n', "\n  ")),
    |text| text.trim_end().to_owned(),
    |text| text.replace('\n', " "),
    |text| text.replace('\n', ""),
    |text| text.replace("-----\n-----", "----------"),
    |text| text.replace("-----BEGIN", "Bag Attributes\n  name: caf\u{e9}\n\u{feff}-----BEGIN"),
];

/// A parser that skips what it does not recognize would lose blocks of these.
const REFUSED_LAYOUTS: [(Edit, &str); 6] = [
    (|text| text.replace(' ', "\n"), "has encoded data outside of a block"),
    (|text| text.replace('\n', "\\n"), "`\\n` in place of its line ends"),
    (|text| text.replace('\n', "\\\\r\\\\n"), "`\\n` in place of its line ends"),
    (|text| format!("\nexport PEM='{text}'"), "line 2 has other text before"),
    (|text| format!("; {}", text.replace('\n', "")), "line 1 has other text before"),
    (|text| text.replace("", "\0"), "UTF-16 without a byte-order mark"),
];

pub(super) fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect()
}

#[test]
fn texts_work_in_every_layout() {
    let texts = texts();
    for (index, edit) in LAYOUTS.iter().enumerate() {
        assert!(works(&texts.each_ref().map(edit)), "layout {index}");
    }
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        assert!(works(&texts.each_ref().map(|text| utf16(text, to_bytes))));
    }
    let parameters =
        "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    let combined = format!("{parameters}{}{}", texts[2], texts[1]);
    assert!(works(&[&texts[0], &combined, &combined]));
}

#[test]
fn certificates_and_keys_work_in_der() {
    let root = Authority::new();
    let issuer = intermediate(&root, |_| {});
    let (own, key) = issuer.sign(HOST, 4000);
    let authorities = [&**Authority::new().0.der(), root.0.der()].concat();
    assert!(works(&[authorities, [&**own.der(), issuer.0.der()].concat(), key.serialize_der()]));
}

#[test]
fn a_layout_that_is_no_pem_is_named_in_each_argument() {
    let texts = texts();
    for (edit, reason) in REFUSED_LAYOUTS {
        for index in 0..3 {
            let mut texts = texts.clone();
            texts[index] = edit(&texts[index]);
            let error = from_pem(&texts).expect_err(reason).to_string();
            assert!(error.contains(reason), "{index}: {error}");
        }
    }
}

#[test]
fn an_authority_that_is_commented_out_is_not_trusted() {
    let [authority, chain, key] = texts();
    let other = Authority::new().0.pem();
    let one_per_line = authority.replace('\n', "").replace("----------", "-----\n# -----");
    for comment in [one_per_line, authority.replace('\n', "\n# ")] {
        assert!(!works(&[&format!("{other}# {comment}\n"), &chain, &key]));
    }

    // `cat` may have appended the second block to a comment without a line end.
    let joined = format!("{other}# {}\n", authority.replace('\n', ""));
    assert!(matches!(from_pem(&[joined, chain, key]), Err(TlsError::Authority(_))));
}

/// The key is damaged in several ways, and passed as each argument.
#[test]
fn no_error_quotes_a_key() {
    let texts = texts();
    let key = &texts[2];
    let mut damaged = vec![key.replace("PRIVATE KEY", "CERTIFICATE"), key.replace("-----", "")];
    for layout in [key.clone(), key.replace('\n', " "), key.replace('\n', "\\n")] {
        let is_in_marker = |at: &usize| *at < 30 || at + 30 > layout.len();
        for at in (0..layout.len()).filter(|at| is_in_marker(at) || at % 20 == 0) {
            damaged.push(layout[..at].to_owned());
            damaged.push(format!("{}{}", &layout[..at], &layout[at + 1..]));
        }
    }
    let body: String = key.lines().filter(|line| !line.starts_with('-')).collect();
    let mut messages = std::collections::BTreeSet::new();
    for text in &damaged {
        for index in 0..3 {
            let mut texts = texts.each_ref();
            texts[index] = text;
            messages.extend(from_pem(&texts).err().map(|error| format!("{error} {error:?}")));
        }
    }
    assert!(messages.len() > 5, "{messages:?}");
    for message in messages {
        for piece in body.as_bytes().windows(6) {
            // Rustls quotes lines as lists of numbers.
            let numbers = format!("{piece:?}").replace(['[', ']'], "");
            let is_quoted = message.contains(&*String::from_utf8_lossy(piece));
            assert!(!is_quoted && !message.contains(&numbers), "{message}");
        }
    }
}

#[test]
fn a_wrong_text_is_named_with_its_argument() {
    let texts = texts();
    let [_, chain, key] = &texts;
    let junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let headers = "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n";
    let other_key = KeyPair::generate().expect("there are random numbers");
    let for_certificates: [(Vec<u8>, &str); 10] = [
        (" \n".into(), "the text is empty"),
        ("/etc/tls/db.pem".into(), "not its path"),
        (junk.into(), "certificate 1 of 1 is not a valid X.509"),
        (format!("{chain}{junk}").into(), "certificate 3 of 3 is not a valid X.509"),
        (chain[..chain.len() - 50].into(), "may be cut off"),
        (chain.replacen("MII", "M?I", 1).into(), "not valid base64"),
        (key.clone().into(), "has a private key instead"),
        (chain.replace("CERTIFICATE", "CERTIFICATE REQUEST").into(), "signing request"),
        (Authority::new().0.der()[..200].to_vec(), "convert each part to PEM"),
        (base64(chain.as_bytes()).into(), "base64 once more"),
    ];
    let for_keys: [(Vec<u8>, &str); 9] = [
        (sequence(&[&[2, 1, 3], &sequence(&[])[..]].concat()), "PKCS #12"),
        ("".into(), "the text is empty"),
        (chain.clone().into(), "has a certificate instead"),
        (other_key.public_key_pem().into(), "has a public key instead"),
        (other_key.serialize_der()[..50].to_vec(), "convert each part to PEM"),
        (other_key.serialize_pem().into(), "belongs to another certificate"),
        (junk.replace("CERTIFICATE", "PRIVATE KEY").into(), "none of RSA"),
        (key.replace("PRIVATE", "ENCRYPTED PRIVATE").into(), "the key is encrypted"),
        (key.replacen("KEY-----\n", headers, 1).into(), "the key is encrypted"),
    ];
    for (index, cases) in [&for_certificates[..], &for_certificates, &for_keys].iter().enumerate() {
        for (wrong, reason) in *cases {
            let mut texts = texts.each_ref().map(String::as_bytes);
            texts[index] = wrong;
            let error = from_pem(&texts).expect_err(reason);
            let named = match error {
                TlsError::Authority(_) => 0,
                TlsError::Certificate(_) => 1,
                _ => 2,
            };
            assert!(named == index && error.to_string().contains(reason), "{index}: {error}");
        }
    }
}

#[test]
fn a_chain_that_every_peer_would_refuse_is_named() {
    let root = Authority::new();
    let good = intermediate(&root, |_| {});
    let expired = intermediate(&root, |it| it.not_after = rcgen::date_time_ymd(2001, 2, 3));
    let (own, key) = good.sign(HOST, 4000);
    let later = root.sign_with(HOST, |it| it.not_before = rcgen::date_time_ymd(3000, 1, 1));
    let old = root.sign(HOST, 2001);
    let cases = [
        (
            good.0.pem() + &own.pem(),
            &key,
            "2 of 2 belongs to the key, so the chain is in the wrong",
        ),
        (old.0.pem(), &old.1, "1 of 1 expired at 2001-01-01T00:00:00Z"),
        (later.0.pem(), &later.1, "1 of 1 is not valid before 3000-01-01T00:00:00Z"),
        (own.pem() + &expired.0.pem(), &key, "2 of 2 expired at 2001-02-03T00:00:00Z"),
        (version_1(own.der()) + &good.0.pem(), &key, "1 of 2 has X.509 version 1"),
        (own.pem() + &version_1(good.0.der()), &key, "2 of 2 has X.509 version 1"),
        (root.0.pem(), root.0.key(), "1 of 1 is that of an authority"),
    ];
    for (chain, key, reason) in cases {
        let error = from_pem(&[root.0.pem(), chain, key.serialize_pem()]).expect_err(reason);
        let message = error.to_string();
        assert!(matches!(error, TlsError::Certificate(_)) && message.contains(reason), "{message}");
    }
}

#[test]
fn flaws_that_peers_ignore_are_no_errors() {
    let root = Authority::new();
    let good = intermediate(&root, |_| {});
    let expired = intermediate(&root, |it| it.not_after = rcgen::date_time_ymd(2001, 2, 3));
    let (own, key) = good.sign(HOST, 4000);
    let needless = [expired.0.pem(), version_1(root.0.der())].concat();
    assert!(works(&[root.0.pem(), own.pem() + &needless + &good.0.pem(), key.serialize_pem()]));
    assert!(works(&[version_1(root.0.der()), own.pem() + &good.0.pem(), key.serialize_pem()]));

    // The clock of the authority is five minutes ahead.
    let early = root.sign_with(HOST, |params| {
        valid_for(Duration::from_secs(300))(params);
        params.not_before = params.not_after;
    });
    from_pem(&[root.0.pem(), early.0.pem(), early.1.serialize_pem()]).expect("it is valid soon");
}

/// Returns the certificate without its version and its extensions. Its signature is then wrong.
fn version_1(der: &[u8]) -> String {
    let mut parts = items(der);
    let signed = sequence(&items(parts[0])[1..7].concat());
    parts[0] = &signed;
    let body = base64(&sequence(&parts.concat()));
    format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
}

fn items(sequence: &[u8]) -> Vec<&[u8]> {
    use der::{Decode as _, Reader as _};

    let content = der::asn1::AnyRef::from_der(sequence).expect("it is valid").value();
    let mut reader = der::SliceReader::new(content).expect("it is short");
    std::iter::from_fn(|| reader.tlv_bytes().ok()).collect()
}

fn sequence(content: &[u8]) -> Vec<u8> {
    use der::Encode as _;

    let sequence = der::asn1::AnyRef::new(der::Tag::Sequence, content).expect("it is short");
    sequence.encode_to_slice(&mut [0; 2000]).expect("it is short").to_vec()
}

fn base64(bytes: &[u8]) -> String {
    let digits: Vec<char> =
        ('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['+', '/']).collect();
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let bits = (0..3).fold(0, |bits, at| bits << 8 | usize::from(*chunk.get(at).unwrap_or(&0)));
        for at in 0..4 {
            text.push(if at <= chunk.len() { digits[bits >> (18 - 6 * at) & 63] } else { '=' });
        }
    }
    text
}

#[test]
fn only_the_features_that_warn_of_it_turn_on_a_provider() {
    for (feature, has_ring) in [("rustls-0_23-no-provider", false), ("tls", true)] {
        let output = std::process::Command::new(env!("CARGO"))
            .args(["tree", "--offline", "--edges", "normal", "--prefix", "none"])
            .args(["--package", env!("CARGO_PKG_NAME"), "--features", feature])
            .output()
            .expect("cargo can be started");
        let tree = String::from_utf8_lossy(&output.stdout);
        let has = |name: &str| tree.lines().any(|line| line.starts_with(name));
        assert!(has("rustls v0.23"), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!((has("ring "), has("aws-lc")), (has_ring, false), "{feature}");
    }
}
