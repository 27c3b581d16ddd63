//! The trace that a request belongs to, and its HTTP headers.

/// A W3C trace context. It joins the requests of one operation across services.
///
/// [`Client::call_in`](crate::rpc::Client::call_in) passes it on unchanged. A service that records
/// spans of its own passes on a [`child`](Self::child). A context with an id of zeros is invalid,
/// and is not passed on.
///
/// ```text
/// traceparent   version - trace id - span id - flags      2, 32, 16 and 2 lower-case hex digits
/// tracestate    key=value,key=value                       at most 32 members
/// ```
///
/// Source: W3C, "Trace Context Level 2" (2024), section 3.
///
/// # Examples
///
/// ```
/// use quorate_transport::TraceContext;
///
/// let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let headers = [("TraceParent", parent), ("tracestate", "shop=7")];
/// let trace = TraceContext::from_headers(headers.into_iter()).ok_or("it is invalid")?;
/// assert_eq!(trace.state(), "shop=7");
/// assert_eq!(trace.to_headers()[0], ("traceparent", parent.to_owned()));
/// # Ok::<(), &str>(())
/// ```
#[doc(alias = "context propagation")]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TraceContext {
    /// The id of the whole trace.
    pub trace_id: [u8; 16],
    /// The id of the span of the caller.
    pub span_id: [u8; 8],
    /// The trace flags. Bit 0 says that the caller records this trace, and bit 1 that the trace id
    /// is random. The other bits are reserved: they are read and sent as 0.
    pub flags: u8,
    /// Valid, and without blanks around its members.
    state: Box<str>,
}

impl TraceContext {
    /// Begins a sampled trace with random ids. A simulation that must replay sets both ids
    /// afterwards.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_transport::TraceContext;
    /// use quorate_transport::rpc::Context;
    ///
    /// let context = Context::from(TraceContext::begin()); // for `Client::call_in`
    /// ```
    #[must_use]
    #[doc(alias = "root")]
    pub fn begin() -> Self {
        let trace_id = (u128::from(random_id()) << 64 | u128::from(random_id())).to_be_bytes();
        let span_id = random_id().to_be_bytes();
        Self { trace_id, span_id, flags: KNOWN_FLAGS, state: Box::default() }
    }

    /// Reads the headers of an HTTP request, given as names and values. Names match in any case.
    ///
    /// Returns `None` unless there is exactly one `traceparent`, and it is valid. An invalid
    /// `tracestate` is dropped. Of a valid one, the first 32 keys are kept, each with its first
    /// value, which is the newest.
    pub fn from_headers<'a>(headers: impl Iterator<Item = (&'a str, &'a str)>) -> Option<Self> {
        let headers: Vec<_> = headers.collect();
        let values = |name| -> Vec<&str> {
            headers.iter().filter(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1).collect()
        };
        let [parent] = values(PARENT)[..] else { return None };
        let mut fields = parent.trim_matches(BLANKS).split('-');
        let [version] = from_hex(fields.next()?)?;
        let trace_id = from_hex(fields.next()?)?;
        let span_id = from_hex(fields.next()?)?;
        let [flags] = from_hex(fields.next()?)?;
        // Only later versions may have further fields.
        if version == 0xff || (version == 0 && fields.next().is_some()) {
            return None;
        }
        Self::new(trace_id, span_id, flags, &values(STATE).join(","))
    }

    /// Returns `None` if an id is zero. Drops an invalid `state`.
    pub(crate) fn new(
        trace_id: [u8; 16],
        span_id: [u8; 8],
        flags: u8,
        state: &str,
    ) -> Option<Self> {
        let state = normalize(state).unwrap_or_default().into();
        let flags = flags & KNOWN_FLAGS;
        Some(Self { trace_id, span_id, flags, state }).filter(Self::is_valid)
    }

    /// Returns the context of a new span in the same trace, with a random `span_id`.
    #[must_use]
    pub fn child(&self) -> Self {
        Self { span_id: random_id().to_be_bytes(), ..self.clone() }
    }

    /// Returns the headers `traceparent` and `tracestate`. Do not send a header whose value is
    /// empty.
    #[must_use]
    pub fn to_headers(&self) -> [(&'static str, String); 2] {
        let trace_id = u128::from_be_bytes(self.trace_id);
        let span_id = u64::from_be_bytes(self.span_id);
        let parent = format!("00-{trace_id:032x}-{span_id:016x}-{:02x}", self.known_flags());
        [(PARENT, parent), (STATE, self.state().to_owned())]
    }

    /// Returns the `tracestate`, which has the data of tracing systems. It may be empty.
    #[must_use]
    pub fn state(&self) -> &str {
        &self.state
    }

    pub(crate) const fn known_flags(&self) -> u8 {
        self.flags & KNOWN_FLAGS
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.trace_id != [0; 16] && self.span_id != [0; 8]
    }
}

/// Returns a number above 0.
#[expect(clippy::disallowed_methods, reason = "an id must differ between processes")]
fn random_id() -> u64 {
    quorate_core::system::random().max(1)
}

/// Reads exactly `N` bytes, at most 16, from lower-case hex digits.
fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let is_digit = |it: u8| matches!(it, b'0'..=b'9' | b'a'..=b'f');
    if text.len() != 2 * N || !text.bytes().all(is_digit) {
        return None;
    }
    u128::from_str_radix(text, 16).ok()?.to_be_bytes().last_chunk().copied()
}

/// Returns the first members of a `tracestate` without blanks, or `None` if one of them is invalid.
fn normalize(state: &str) -> Option<String> {
    let mut keys = Vec::new();
    let mut members = Vec::new();
    for member in state.split(',').map(|member| member.trim_matches(BLANKS)) {
        if members.len() == MEMBERS_MAX {
            break;
        }
        if member.is_empty() {
            continue;
        }
        let (key, value) = member.split_once('=')?;
        if !is_key(key) || !is_value(value) {
            return None;
        }
        if !keys.contains(&key) {
            keys.push(key);
            members.push(member);
        }
    }
    Some(members.join(","))
}

fn is_key(key: &str) -> bool {
    let is_first = |it: char| matches!(it, 'a'..='z' | '0'..='9');
    let is_allowed = |it: char| is_first(it) || matches!(it, '_' | '-' | '*' | '/' | '@');
    key.len() <= 256 && key.starts_with(is_first) && key.chars().all(is_allowed)
}

fn is_value(value: &str) -> bool {
    let is_allowed = |it: u8| matches!(it, b' '..=b'~') && it != b'=';
    (1..=256).contains(&value.len()) && value.bytes().all(is_allowed)
}

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";
const BLANKS: [char; 2] = [' ', '\t'];
const MEMBERS_MAX: usize = 32;

/// The flags `sampled` and `random-trace-id`.
const KNOWN_FLAGS: u8 = 0b11;
