//! The commands of the module `frame`, and the text of a frame.

use bytes::Bytes;
use quorate_core::Instant;
use quorate_transport::{Decoder, Frame, FrameError, Hello, HelloError};

use super::{Arguments, Interpreter, Result, unknown};

/// One byte stream.
pub(super) struct Stream {
    decoder: Decoder,
    /// The first error. The stream is dead after it.
    error: Option<&'static str>,
}

impl Default for Stream {
    fn default() -> Self {
        Self { decoder: Decoder::new(131_072), error: None }
    }
}

impl Interpreter for Stream {
    fn execute(&mut self, _: Instant, verb: &str, args: &mut Arguments<'_>) -> Result {
        let mut lines = Vec::new();
        match verb {
            "at" => return Ok(String::new()),
            "decode" => {
                while let Some(hex) = args.next_pos() {
                    self.decoder.buffer().extend_from_slice(&from_hex(hex)?);
                }
                while self.error.is_none() {
                    match self
                        .decoder
                        .next_frame()
                        .map_err(kind)
                        .and_then(|it| it.map(|it| describe(&it)).transpose())
                    {
                        Ok(Some(line)) => lines.push(line),
                        Ok(None) => break,
                        Err(error) => self.error = Some(error),
                    }
                }
            }
            "end" => {
                self.error = self.error.or_else(|| self.decoder.finish().err().map(kind));
                lines.extend(self.error.is_none().then(|| "ok".to_owned()));
            }
            _ => return unknown(verb),
        }
        lines.extend(self.error.map(|error| format!("error {error}")));
        Ok(if lines.is_empty() { "more".into() } else { lines.join("\n") })
    }
}

/// Returns the kind of a frame and all its values, or the kind of the error in a hello.
pub(super) fn describe(frame: &Frame) -> std::result::Result<String, &'static str> {
    Ok(match frame {
        Frame::Hello(body) => {
            let hello = Hello::decode(body.clone()).map_err(|error| match error {
                HelloError::Release01 => "release 0.1",
                HelloError::Version { .. } => "version",
                _ => "hello",
            });
            let Hello { node, cluster, epoch, max_frame_bytes } = hello?;
            // `Hello` has no fields for the limits.
            let limit = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| body[at + byte]));
            format!(
                "hello node={} cluster={cluster} epoch={epoch} max_frame_bytes={max_frame_bytes} \
                 max_requests={} window_bytes={}",
                node.0,
                limit(36),
                limit(40)
            )
        }
        Frame::Message(body) => format!("message {}", quoted(body)),
        Frame::Request { id, budget_ms, body } => request(*id, *budget_ms, body),
        Frame::TracedRequest { id, budget_ms, trace, body } => {
            let [(_, parent), (_, state)] = trace.to_headers();
            format!("{} trace={parent} state={state:?}", request(*id, *budget_ms, body))
        }
        Frame::Batch(all) => {
            let all: Vec<_> = all.iter().map(|(id, ms, body)| request(*id, *ms, body)).collect();
            format!("batch {}", all.join(", "))
        }
        Frame::Response { id, status, body } => {
            format!("response id={id} status={status} {}", quoted(body))
        }
        Frame::Failure { id, reason, retry_after_ms } => {
            format!("failure id={id} reason={reason} retry_after={retry_after_ms}")
        }
        Frame::Cancel { id } => format!("cancel id={id}"),
        Frame::Credit { bytes, requests } => format!("credit bytes={bytes} requests={requests}"),
        Frame::Ping { id } => format!("ping id={id}"),
        Frame::Goaway { reason, epoch, text } => {
            format!("goaway reason={reason} epoch={epoch} {text:?}")
        }
        _ => return Err("kind"),
    })
}

fn request(id: u64, budget_ms: u32, body: &Bytes) -> String {
    format!("request id={id} budget={budget_ms} {}", quoted(body))
}

pub(super) fn quoted(body: &[u8]) -> String {
    format!("\"{}\"", body.escape_ascii())
}

const fn kind(error: FrameError) -> &'static str {
    match error {
        FrameError::Length { .. } => "length",
        FrameError::Checksum { .. } => "checksum",
        FrameError::Unknown { field, .. } => field,
        FrameError::Torn { .. } => "torn",
        _ => "body",
    }
}

pub(super) fn from_hex(hex: &str) -> Result<Vec<u8>> {
    let byte = |at| Ok(u8::from_str_radix(hex.get(at..at + 2).ok_or("half a byte")?, 16)?);
    (0..hex.len()).step_by(2).map(byte).collect()
}
