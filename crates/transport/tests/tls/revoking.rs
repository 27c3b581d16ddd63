//! Revocation lists: the files that hold them, their authorities, and their renewal.

use std::fs;

use quorate_transport::Certificates;
use rcgen::{
    CertificateParams, CertificateRevocationList, CertificateRevocationListParams,
    CrlDistributionPoint, CrlIssuingDistributionPoint, DnType, DnValue, Issuer, RevokedCertParams,
    SigningKey, date_time_ymd,
};

use super::Authority;
use super::loading::{intermediate, utf16};
use super::mapped::{Files, ONE, TWO, load};
use crate::calls::{PATIENCE, echo, simulate};

fn list_with(
    issuer: &Issuer<'_, impl SigningKey>,
    serial: u64,
    change: impl FnOnce(&mut CertificateRevocationListParams),
) -> CertificateRevocationList {
    let date = date_time_ymd(2020, 1, 1);
    let mut params = CertificateRevocationListParams {
        this_update: date,
        next_update: date_time_ymd(4000, 1, 1),
        crl_number: 5.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: date,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    change(&mut params);
    params.signed_by(issuer).expect("the parameters are valid")
}

fn pem_with(
    authority: &Authority,
    serial: u64,
    change: impl FnOnce(&mut CertificateRevocationListParams),
) -> String {
    list_with(&authority.0, serial, change).pem().expect("the list is valid")
}

pub(super) fn pem(authority: &Authority, serial: u64) -> String {
    pem_with(authority, serial, |_| {})
}

fn der(authority: &Authority, serial: u64) -> Vec<u8> {
    list_with(&authority.0, serial, |_| {}).der().to_vec()
}

/// Replaces the file of lists, and returns the warning.
fn publish(to: &Certificates, lists: impl AsRef<[u8]>) -> String {
    fs::write(to.config.revocations.as_ref().expect("it is set"), lists).expect("there is room");
    to.reload();
    to.warning().unwrap_or_default()
}

/// Returns a process with the settings of `like`, started on `lists`.
fn restart(like: &Certificates, lists: impl AsRef<[u8]>) -> Result<Certificates, String> {
    fs::write(like.config.revocations.as_ref().expect("it is set"), lists).expect("there is room");
    Certificates::load(like.config.clone(), Vec::new()).map_err(|error| error.to_string())
}

fn admits(server: &Certificates, client: &Certificates) -> bool {
    let mut is_answered = false;
    simulate(async |place| {
        let server = place.with(|it| it.tls = Some(server.tls.clone())).server(echo);
        let client = place.with(|it| it.tls = Some(client.tls.clone())).client(server.address());
        is_answered = client.call("tea", PATIENCE).await.is_ok();
    });
    is_answered
}

/// Returns a client that shows the certificate of its `issuer` after its own.
fn client_of(files: &Files, issuer: &Authority, serial: u64) -> Certificates {
    let config = files.config(issuer, TWO, serial);
    let own = fs::read_to_string(&config.certificate).expect("it was written");
    fs::write(&config.certificate, own + &issuer.0.pem()).expect("there is room");
    load(config)
}

#[test]
fn a_revoked_peer_is_shut_out_by_servers_and_by_clients() {
    let files = Files::new();
    for (side, serial) in [(0, 2), (1, 1)] {
        let both = [files.issue(ONE, 1), files.issue(TWO, 2)];
        simulate(async |place| {
            let server = place.with(|it| it.tls = Some(both[0].tls.clone())).server(echo);
            let dial =
                || place.with(|it| it.tls = Some(both[1].tls.clone())).client(server.address());
            let open = dial();
            assert!(open.call("tea", PATIENCE).await.is_ok());

            let lists = pem(&files.authority, 99) + &pem(&files.authority, serial);
            assert_eq!(publish(&both[side], lists), "");
            assert!(open.call("tea", PATIENCE).await.is_err());
            assert!(dial().call("tea", PATIENCE).await.is_err());

            assert_eq!(publish(&both[side], pem(&files.authority, 99)), "");
            assert!(dial().call("tea", PATIENCE).await.is_ok());
        });
    }
}

#[test]
fn every_list_of_a_joined_file_counts() {
    let files = Files::new();
    let issuer = intermediate(&files.authority, |_| {});
    let server = files.issue(ONE, 1);
    let revoked = client_of(&files, &issuer, 2);
    let other = client_of(&files, &issuer, 3);
    let first = pem(&files.authority, 99);
    let second = pem(&issuer, 2);
    let both = format!("{first}{second}");

    let joined: [Vec<u8>; 9] = [
        format!("{}{}", first.trim_end(), second.trim_end()).into(),
        format!("\u{feff}{first}\u{feff}{second}").into(),
        format!("{first}  {}", second.replace('\n', "\n  ")).into(),
        format!("{first}# the list of the intermediate\nissuer=CN = caf\u{e9}\n{second}").into(),
        format!("{}\u{1a}", both.replace('\n', "\r\n")).into(),
        both.replace('\n', " ").into(),
        utf16(&both, u16::to_be_bytes),
        [utf16(&first, u16::to_le_bytes), utf16(&second, u16::to_le_bytes)].concat(),
        [der(&files.authority, 99), der(&issuer, 2), b"\n".into()].concat(),
    ];
    for (index, file) in joined.iter().enumerate() {
        let reloaded = restart(&server, &first).unwrap();
        publish(&reloaded, file);
        for server in [reloaded, restart(&server, file).unwrap()] {
            assert!(!admits(&server, &revoked) && admits(&server, &other), "file {index}");
            assert_eq!(server.warning(), None, "file {index}");
        }
    }
}

#[test]
fn a_file_with_an_unusable_part_is_refused_at_the_start_and_at_a_reload() {
    let files = Files::new();
    let server = files.issue(ONE, 1);
    let revoked = files.issue(TWO, 2);
    let first = pem(&files.authority, 99);
    let second = pem(&files.authority, 2);
    let binary = der(&files.authority, 2);
    let wide = |text| utf16(text, u16::to_le_bytes);
    let after_first = |rest: &str| format!("{first}{rest}").into_bytes();
    // The object identifier of the CRL number becomes that of the delta indicator.
    let mut delta = binary.clone();
    let at = delta.windows(5).position(|it| it == [6, 3, 0x55, 0x1d, 20]).expect("it is numbered");
    delta[at + 4] = 27;
    publish(&server, &second);

    let refused: [(Vec<u8>, &str); 18] = [
        (delta, "a delta"),
        (Vec::new(), "is empty"),
        ([first.as_bytes(), &binary].concat(), "several encodings"),
        ([&binary, first.as_bytes()].concat(), "several encodings"),
        ([first.as_bytes(), &wide(&second)].concat(), "several encodings"),
        ([&wide(&first), second.as_bytes()].concat(), "several encodings"),
        ([&wide(&first), second.trim_end().as_bytes()].concat(), "several encodings"),
        ([wide(&first), utf16(&second, u16::to_be_bytes)].concat(), "several encodings"),
        ([wide(&first), binary.clone()].concat(), "several encodings"),
        ([&binary, &binary[..100]].concat(), "cut off"),
        (format!("{}\n{first}", &second[..100]).into(), "line 1 has no line `-----END`"),
        (after_first(&second[1..]), "outside of a block"),
        (after_first(&second.replace("-----", "\u{2014}")), "outside of a block"),
        (after_first(&format!("# no final line end{second}")), "other text before"),
        (after_first(&format!("#{second}")), "other text before"),
        (after_first(&second.replace("X509 CRL", "CRL")), "unknown label"),
        (after_first(&files.authority.0.pem()), "a certificate, which would have no effect"),
        (after_first(&files.authority.0.pem().replace("CERTIFICATE", "X509 CRL")), "list 2 is not"),
    ];
    let cut = (1..second.trim_end().len()).map(|end| (after_first(&second[..end]), "cut off"));
    for (index, (file, reason)) in refused.into_iter().chain(cut).enumerate() {
        let error = restart(&server, &file).expect_err(reason);
        assert!(error.contains("`tls.revocations`") && error.contains(reason), "{index}: {error}");
        assert!(publish(&server, file).ends_with(&error), "{index}");
    }
    assert!(!admits(&server, &revoked));
}

#[test]
fn a_list_loads_despite_the_own_certificate_and_outlasts_bad_files() {
    let files = Files::new();
    let own = files.issue(ONE, 1);
    fs::write(&own.config.key, "").unwrap();
    assert!(publish(&own, der(&files.authority, 1)).contains("it is revoked"));

    for (bad, reason) in [
        (String::new(), "lists stay"),
        (files.authority.0.pem(), "lists stay"),
        (pem(&Authority::new(), 99), "stays in use"),
    ] {
        let warning = publish(&own, bad);
        assert!(warning.contains(reason) && warning.contains("it is revoked"), "{warning}");
    }
}

#[test]
fn a_list_belongs_to_the_key_that_verifies_it_however_it_spells_the_name() {
    let files = Files::new();
    let server = files.issue(ONE, 1);
    let client = files.issue(TWO, 2);
    for name in ["root", "ROOT", "another name"] {
        let mut params = CertificateParams::default();
        let name = DnValue::PrintableString(name.try_into().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        let list = list_with(&Issuer::new(params, files.authority.0.key()), 2, |_| {});

        let server = restart(&server, list.der()).unwrap();
        assert!(!admits(&server, &client));
        assert_eq!(server.warning(), None);
    }
}

#[test]
fn a_list_with_a_broken_signature_is_refused() {
    let files = Files::new();
    let mut list = der(&files.authority, 2);
    *list.last_mut().unwrap() ^= 1;
    let error = restart(&files.issue(ONE, 1), list).unwrap_err();
    assert!(error.contains("`CN=root` is not signed by the authority"), "{error}");
}

#[test]
fn a_list_does_not_affect_another_authority_of_the_same_name() {
    let files = Files::new();
    let other = Authority::new();
    let own = files.issue(ONE, 1);
    fs::write(&own.config.authorities, files.authority.0.pem() + &other.0.pem()).unwrap();
    assert_eq!(publish(&own, pem(&files.authority, 99) + &pem(&other, 1)), "");
}

#[test]
fn a_list_of_an_unknown_authority_is_a_warning_until_a_peer_shows_its_key() {
    let files = Files::new();
    let [issuer, namesake] = [(); 2].map(|()| intermediate(&files.authority, |_| {}));
    let server = restart(&files.issue(ONE, 1), pem(&issuer, 2)).unwrap();
    let is_pending = || server.warning().is_some_and(|it| it.contains("has not applied yet"));
    assert!(is_pending());

    assert!(admits(&server, &client_of(&files, &namesake, 2)));
    assert!(is_pending());

    assert!(admits(&server, &client_of(&files, &issuer, 3)));
    assert_eq!(server.warning(), None);
    assert!(!admits(&server, &client_of(&files, &issuer, 2)));
    assert_eq!(publish(&server, pem_with(&issuer, 2, |it| it.crl_number = 6.into())), "");
}

#[test]
fn a_revoked_authority_is_refused_even_if_it_is_trusted_and_not_shown() {
    let files = Files::new();
    let issuer = intermediate(&files.authority, |it| it.serial_number = Some(7.into()));
    let lower = intermediate(&issuer, |it| it.distinguished_name.push(DnType::CommonName, "lower"));
    let server = files.issue(ONE, 1);
    let authorities = [&lower, &files.authority, &issuer].map(|it| it.0.pem()).concat();
    for authority in [&issuer, &lower] {
        let client = load(files.config(authority, TWO, 2));
        fs::write(&server.config.authorities, &authorities).unwrap();
        assert_eq!(publish(&server, pem(&files.authority, 99)), "");
        assert!(admits(&server, &client));

        assert_eq!(publish(&server, pem(&files.authority, 7)), "");
        assert!(!admits(&server, &client));
    }
}

#[test]
fn the_list_of_an_intermediate_stays_before_and_after_a_peer_has_shown_its_key() {
    let files = Files::new();
    let [issuer, twin] = [(); 2].map(|()| intermediate(&files.authority, |_| {}));
    let client = client_of(&files, &issuer, 2);
    let list = |authority, serial| {
        pem_with(authority, serial, |it| {
            it.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![1]);
        })
    };
    let server = restart(&files.issue(ONE, 1), list(&issuer, 2)).unwrap();
    for file in [pem(&files.authority, 99), list(&twin, 99)] {
        publish(&server, file);
        assert!(!admits(&server, &client));
        assert!(server.warning().unwrap().contains("lacks the list"));
    }

    // The other lists of such a file apply nevertheless.
    assert!(publish(&server, pem(&files.authority, 3)).contains("lacks the list"));
    assert!(!admits(&server, &files.issue(TWO, 3)));
}

#[test]
fn no_error_quotes_a_key_that_is_given_in_place_of_its_path() {
    let files = Files::new();
    let mut config = files.config(&files.authority, ONE, 1);
    let key = fs::read_to_string(&config.key).unwrap();
    let lines: Vec<_> = key.lines().filter(|line| !line.starts_with('-')).collect();
    for value in [key.clone(), lines.concat(), lines[0].to_owned(), lines.concat().repeat(3)] {
        config.key = value.into();
        let error = Certificates::load(config.clone(), Vec::new()).unwrap_err().to_string();
        assert!(error.contains("not its content") && !error.contains(lines[0]), "{error}");
    }
}

#[test]
fn an_older_or_missing_list_does_not_replace_the_one_in_use() {
    let files = Files::new();
    let issuer = intermediate(&files.authority, |_| {});
    let server = files.issue(ONE, 1);
    for authority in [&files.authority, &issuer] {
        let client = client_of(&files, authority, 2);
        let server = restart(&server, pem(authority, 2)).unwrap();
        assert!(!admits(&server, &client));

        let lower = pem_with(authority, 99, |it| {
            it.crl_number = 4.into();
            it.this_update = date_time_ymd(2021, 1, 1);
        });
        let earlier = pem_with(authority, 99, |it| it.this_update = date_time_ymd(2019, 1, 1));
        let foreign = pem(&Authority::new(), 99);
        for (file, reason) in [(lower, "is older"), (earlier, "is older"), (foreign, "lacks")] {
            let warning = publish(&server, file);
            assert!(warning.contains("stays in use") && warning.contains(reason), "{warning}");
            assert!(!admits(&server, &client));
        }

        // As numbers, 256 is above 5, although its first byte is below.
        assert_eq!(publish(&server, pem_with(authority, 99, |it| it.crl_number = 256.into())), "");
        assert!(admits(&server, &client));
    }
}

#[test]
fn a_list_may_go_with_its_authority_or_after_it() {
    let files = Files::new();
    let old = Authority::new();
    let kept = pem(&files.authority, 99);
    let both = format!("{kept}{}", pem(&old, 2));
    let server = files.issue(ONE, 1);
    for goes_later in [false, true] {
        fs::write(&server.config.authorities, files.authority.0.pem() + &old.0.pem()).unwrap();
        assert_eq!(publish(&server, &both), "");
        assert!(publish(&server, &kept).contains("lacks the list"));

        fs::write(&server.config.authorities, files.authority.0.pem()).unwrap();
        if goes_later {
            assert_eq!(publish(&server, &both), "");
        }
        assert_eq!(publish(&server, &kept), "");
    }
}

#[test]
fn lists_of_different_distribution_points_have_their_own_numbers() {
    let files = Files::new();
    let shard = |uri: &str, number: u64| {
        pem_with(&files.authority, 99, |it| {
            let distribution_point = CrlDistributionPoint { uris: vec![uri.to_owned()] };
            it.issuing_distribution_point =
                Some(CrlIssuingDistributionPoint { distribution_point, scope: None });
            it.crl_number = number.into();
        })
    };
    let server = restart(&files.issue(ONE, 1), shard("urn:a", 9) + &shard("urn:b", 2)).unwrap();
    assert_eq!(publish(&server, shard("urn:a", 9) + &shard("urn:b", 3)), "");
    assert!(publish(&server, shard("urn:a", 10) + &shard("urn:b", 2)).contains("is older"));
    assert!(publish(&server, shard("urn:a", 10)).contains("lacks"));
}

#[test]
fn an_expired_list_applies_and_is_a_warning_until_a_newer_one_follows() {
    let files = Files::new();
    let expired = pem_with(&files.authority, 2, |it| it.next_update = date_time_ymd(2021, 2, 3));
    let server = restart(&files.issue(ONE, 1), &expired).unwrap();
    assert!(server.warning().unwrap().contains("expired at 2021-02-03T00:00:00Z"));
    assert!(!admits(&server, &files.issue(TWO, 2)));

    let newer = pem_with(&files.authority, 2, |it| it.crl_number = 6.into());
    assert_eq!(publish(&server, expired + &newer), "");
}

#[test]
fn a_list_among_the_authorities_is_refused() {
    let files = Files::new();
    let config = files.config(&files.authority, ONE, 1);
    fs::write(&config.authorities, files.authority.0.pem() + &pem(&files.authority, 2)).unwrap();
    let error = Certificates::load(config, Vec::new()).unwrap_err().to_string();
    assert!(error.contains("a revocation list, which would have no effect"), "{error}");
}
