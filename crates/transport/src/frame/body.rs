//! The bodies of frames, as `frame.rs` draws them. Each decoder returns `None` for another form.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::take_bytes;

use super::{BATCH_BYTES_MAX, Frame};
use crate::TraceContext;

impl Frame {
    pub(super) fn encode_body(&self, out: &mut BytesMut) {
        match self {
            Self::Hello(body)
            | Self::Message(body)
            | Self::Claims(body)
            | Self::Request { body, .. } => {
                out.put_slice(body);
            }
            Self::Response { status, body, .. } => {
                out.put_u16_le(*status);
                out.put_slice(body);
            }
            Self::Ping { .. } | Self::Cancel { .. } => {}
            Self::TracedRequest { trace, body, .. } => {
                put_trace(trace, out);
                out.put_slice(body);
            }
            Self::Batch(requests) => {
                for (id, budget_ms, body) in requests {
                    out.put_u32_le(u32::try_from(body.len()).expect("a frame is below 4 GiB"));
                    out.put_u64_le(*id);
                    out.put_u32_le(*budget_ms);
                    out.put_slice(body);
                }
            }
            Self::Failure { reason, retry_after_ms, .. } => {
                out.put_u8(*reason);
                out.put_u32_le(*retry_after_ms);
            }
            Self::Credit { bytes, requests } => {
                out.put_u32_le(*bytes);
                out.put_u32_le(*requests);
            }
            Self::Goaway { reason, epoch, text } => {
                out.put_u8(*reason);
                out.put_u64_le(*epoch);
                let end = (0..=TEXT_BYTES_MAX).rfind(|end| text.is_char_boundary(*end));
                out.put_slice(&text.as_bytes()[..end.unwrap_or(0)]);
            }
        }
    }
}

pub(super) fn goaway(mut body: &[u8]) -> Option<Frame> {
    let reason = body.try_get_u8().ok()?;
    let epoch = body.try_get_u64_le().ok()?;
    let text = str::from_utf8(body).ok().filter(|text| text.len() <= TEXT_BYTES_MAX)?;
    Some(Frame::Goaway { reason, epoch, text: text.to_owned() })
}

pub(super) fn batch(mut body: Bytes) -> Option<Frame> {
    if BATCH_BYTES_MAX < body.len() {
        return None;
    }
    let mut requests = Vec::new();
    while !body.is_empty() {
        let length = body.try_get_u32_le().ok()?;
        let id = body.try_get_u64_le().ok()?;
        let budget_ms = body.try_get_u32_le().ok()?;
        requests.push((id, budget_ms, take_bytes(&mut body, length as usize).ok()?));
    }
    Some(Frame::Batch(requests))
}

fn put_trace(trace: &TraceContext, out: &mut BytesMut) {
    out.put_u8(TRACE_VERSION);
    out.put_slice(&trace.trace_id);
    out.put_slice(&trace.span_id);
    out.put_u8(trace.known_flags());
    let length = u16::try_from(trace.state().len());
    out.put_u16_le(length.expect("32 members have at most 16,447 bytes"));
    out.put_slice(trace.state().as_bytes());
}

/// An invalid tracestate is dropped, as in HTTP headers.
pub(super) fn take_trace(body: &mut Bytes) -> Option<TraceContext> {
    body.try_get_u8().ok().filter(|version| *version == TRACE_VERSION)?;
    let trace_id = body.try_get_u128().ok()?.to_be_bytes();
    let span_id = body.try_get_u64().ok()?.to_be_bytes();
    let flags = body.try_get_u8().ok()?;
    let length = body.try_get_u16_le().ok()?;
    let state = take_bytes(body, length.into()).ok()?;
    TraceContext::new(trace_id, span_id, flags, str::from_utf8(&state).unwrap_or_default())
}

const TRACE_VERSION: u8 = 0;
const TEXT_BYTES_MAX: usize = 256;
