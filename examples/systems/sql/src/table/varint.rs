//! Numbers with seven bits in each byte, the lowest first, and texts that begin with one.

pub(super) fn put_varint(output: &mut Vec<u8>, mut number: u128) {
    while number >= 0x80 {
        output.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    output.push(number.to_le_bytes()[0]);
}

pub(super) fn take_varint<T: TryFrom<u128>>(input: &mut &[u8]) -> Option<T> {
    let mut number = 0;
    for index in 0..BYTES_MAX {
        let byte = input.split_off_first()?;
        number |= u128::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return number.try_into().ok();
        }
    }
    None
}

/// Writes 0 for no bytes, and otherwise their count plus one.
pub(super) fn put_bytes(output: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(output, bytes.map_or(0, |bytes| bytes.len() as u128 + 1));
    output.extend(bytes.unwrap_or_default());
}

pub(super) fn put_text(output: &mut Vec<u8>, text: Option<&str>) {
    put_bytes(output, text.map(str::as_bytes));
}

/// The outer `None` means that the input is invalid.
pub(super) fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match take_varint::<usize>(input)?.checked_sub(1) {
        Some(length) => input.split_off(..length).map(Some),
        None => Some(None),
    }
}

pub(super) fn take_text<'a>(input: &mut &'a [u8]) -> Option<Option<&'a str>> {
    take_bytes(input)?.map(str::from_utf8).transpose().ok()
}

/// Enough for 64 bits, and for null.
const BYTES_MAX: u32 = 10;
