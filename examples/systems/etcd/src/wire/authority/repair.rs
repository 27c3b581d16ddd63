//! Turns the authority `http://host` into `httpx--host`, which is valid and is never read. Both
//! have one length, also as Huffman codes, so the frame and the table of HPACK keep their sizes.
//!
//! Source: RFC 9113, section 4.1, and RFC 7541, section 6 and appendix B.

/// The fate of the first bytes that a connection has not passed on yet.
pub(super) enum Step {
    /// The preface or the frame is incomplete.
    Wait,
    /// So many bytes come before the first headers.
    Pass(usize),
    /// These and all later bytes pass.
    Done,
}

/// Examines the preface if the connection `is_at_start`, and otherwise a frame.
pub(super) fn examine(bytes: &mut [u8], is_at_start: bool) -> Step {
    if is_at_start {
        if bytes.starts_with(PREFACE) {
            return Step::Pass(PREFACE.len());
        }
        return if PREFACE.starts_with(bytes) { Step::Wait } else { Step::Done };
    }
    let Some((head, rest)) = bytes.split_first_chunk_mut::<HEAD_BYTES>() else { return Step::Wait };
    let [high, middle, low, kind, flags, ..] = *head;
    let length = u32::from_be_bytes([0, high, middle, low]) as usize;
    if length > FRAME_BYTES_MAX {
        return Step::Done;
    }
    let Some(payload) = rest.get_mut(..length) else { return Step::Wait };
    if kind != HEADERS {
        return Step::Pass(HEAD_BYTES + length);
    }
    if flags == END_HEADERS
        && let Some(start) = find_authority(payload).and_then(<[u8]>::first_chunk_mut)
    {
        *start = without_scheme(u64::from_be_bytes(*start)).to_be_bytes();
    }
    Step::Done
}

/// Returns the Huffman code of the authority. Knows only the forms that Go writes before it.
fn find_authority(mut fields: &mut [u8]) -> Option<&mut [u8]> {
    loop {
        fields = match fields {
            // A field from the table.
            [0x80..=0xfe, rest @ ..] => rest,
            // The name `:authority`, and a short value in Huffman code.
            [0x41, length @ 0x80..=0xfe, rest @ ..] => {
                return rest.get_mut(..usize::from(*length - 0x80));
            }
            // Another name from the table, and such a value.
            [0x42..=0x7e, length @ 0x80..=0xfe, rest @ ..] => {
                rest.get_mut(usize::from(*length - 0x80)..)?
            }
            _ => return None,
        };
    }
}

fn without_scheme(start: u64) -> u64 {
    for (scheme, bits) in SCHEMES {
        let shift = u64::BITS - bits;
        if start >> shift == scheme {
            return start ^ (SEPARATOR ^ REPLACEMENT) << shift;
        }
    }
    start
}

/// The Huffman codes of `http://` and `https://`, with their lengths in bits.
const SCHEMES: [(u64, u32); 2] = [(0x13a_535d_c618, 41), (0x274a_6b45_c618, 46)];

/// The codes of `://` and of `x--`. Both have 19 bits.
const SEPARATOR: u64 = 0x5_c618;
const REPLACEMENT: u64 = 0x7_9596;

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const END_HEADERS: u8 = 4;

/// The first frames of the Go client are much shorter.
const FRAME_BYTES_MAX: usize = 4096;
