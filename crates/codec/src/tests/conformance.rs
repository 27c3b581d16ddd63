//! The bytes of stored values, and the fingerprints that nodes compare.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::net::IpAddr;

use super::*;

#[test]
fn each_form_keeps_its_bytes() {
    let value = (vec![7_u8], Bytes::from_static(&[8]), IpAddr::from([192, 0, 2, 1]));
    let cases: [(Form, &[u8]); 4] = [
        (Form::Compact, b"\x93\xc4\x01\x07\xc4\x01\x08\x81\xa2V4\x94\xcc\xc0\x00\x02\x01"),
        (Form::Arrays, b"\x93\x91\x07\xc4\x01\x08\x81\xa2V4\x94\xcc\xc0\x00\x02\x01"),
        (Form::Readable, b"\xc1\x02\x93\x91\x07\xc4\x01\x08\xa9192.0.2.1"),
        (Form::ReadableArrays, b"\xc1\x03\x93\x91\x07\x91\x08\xa9192.0.2.1"),
    ];
    for (form, stored) in cases {
        let spool = encode_state(value.clone(), form, Bytes::new().into()).unwrap();
        assert_eq!(spool.read_at(0, usize::MAX).unwrap(), stored, "{form:?}");
        assert_eq!(decode_state(stored, no_migration).ok().as_ref(), Some(&value), "{form:?}");
        if !form.is_human_readable() {
            let prefixed = [&[0xc1, form as u8], stored].concat();
            assert_eq!(decode_state(&prefixed, no_migration).ok().as_ref(), Some(&value));
        }
    }
}

#[test]
fn a_unit_struct_is_nil_only_in_the_last_form() {
    let value = (PhantomData::<u8>, Bytes::from_static(&[8]));
    let cases: [(Form, &[u8]); 2] = [
        (Form::ReadableArrays, b"\xc1\x03\x92\x90\x91\x08"),
        (Form::LikeJson, b"\xc1\x06\x92\xc0\x91\x08"),
    ];
    for (form, stored) in cases {
        let spool = encode_state(value.clone(), form, Spool::default()).unwrap();
        assert_eq!(spool.read_at(0, usize::MAX).unwrap(), stored, "{form:?}");
        assert_eq!(decode_state(stored, no_migration).ok().as_ref(), Some(&value), "{form:?}");
    }
}

#[test]
fn each_kind_of_value_keeps_its_fingerprint() {
    #[derive(Serialize)]
    struct Struct {
        field: u8,
    }
    #[derive(Serialize)]
    struct Newtype(u8);

    let cases = [
        (fingerprint(&None::<u8>), 0xa706_dd2f_4d19_7e6f),
        (fingerprint(&Some(1_u8)), 0x0cae_fdf5_d13d_7aec),
        (fingerprint(&()), 0x6468_4c4f_0fd7_84b4),
        (fingerprint(&true), 0xbca4_02f6_74dd_d08d),
        (fingerprint(&-2_i8), 0x7bff_ca50_39d9_12b7),
        (fingerprint(&-2_i16), 0x243e_ddf5_a574_9a06),
        (fingerprint(&-2_i32), 0x44ef_97f3_becb_af55),
        (fingerprint(&-2_i64), 0x46a6_c8e5_6922_a525),
        (fingerprint(&-2_i128), 0x5d28_4ce9_412e_99a3),
        (fingerprint(&2_u8), 0x6ec9_c8ad_e732_e79b),
        (fingerprint(&2_u16), 0x47f9_bf7d_42cf_ea88),
        (fingerprint(&2_u32), 0x39c6_03df_0700_d30d),
        (fingerprint(&2_u64), 0x1f6f_6c8d_ecc1_3e92),
        (fingerprint(&(2_u128 << 64 | 3)), 0x2dff_27a4_7be9_cea6),
        (fingerprint(&0.5_f32), 0x2e26_c634_c0db_1f9b),
        (fingerprint(&0.5_f64), 0x61ea_dc55_7b9e_caf9),
        (fingerprint(&'a'), 0xbb92_d11a_4b86_525c),
        (fingerprint(&"a"), 0x3969_b96e_23be_0d2c),
        (fingerprint(&Bytes::from("a")), 0x1d8b_8622_9889_5725),
        (fingerprint(&vec![1_u16, 2]), 0xbf7e_1242_c730_259c),
        (fingerprint(&(1_u16, 2_u16)), 0xacb9_50ce_ab90_0cac),
        (fingerprint(&BTreeMap::from([(1_u8, 2_u8)])), 0x9064_3d96_dfb1_4473),
        (fingerprint(&Struct { field: 1 }), 0x5271_361d_a2c2_2cee),
        (fingerprint(&Newtype(1)), 0x4268_e92a_537b_439e),
        (fingerprint(&Ok::<u8, u8>(1)), 0x051c_4a42_01cb_d17b),
    ];
    let (found, stored): (Vec<_>, Vec<_>) =
        cases.into_iter().map(|(found, stored)| (found.unwrap(), stored)).unzip();
    assert_eq!(found, stored);
}

#[test]
fn whole_and_partial_blocks_of_bytes_keep_their_hash() {
    let bytes = Vec::from_iter(1..=33);
    let cases =
        [(15, 0x10b6_9a9f_6da5_1e67), (16, 0xcdce_be7c_94fe_79eb), (33, 0xe3a9_6ab2_00d6_22c3)];
    for (length, stored) in cases {
        assert_eq!(hash_bytes(&bytes[..length]), stored, "{length}");
    }
}
