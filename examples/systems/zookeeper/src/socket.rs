//! The I/O of one connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::member::Member;
use crate::server::{Arrival, Input};
use crate::state::ConnectionId;
use crate::wire::{Connect, Password};
use crate::words;

pub(crate) async fn serve(member: Arc<Member>, mut stream: TcpStream) {
    let Ok(Ok(Some(arrival))) = timeout(GREETING_TIME_MAX, greet(&member, &mut stream)).await
    else {
        return;
    };
    let signal = Arc::new(Notify::new());
    let Some(id) = member.server().open(member.now(), &arrival, Arc::clone(&signal)) else {
        return;
    };
    _ = exchange(&member, id, &mut stream, &signal).await;
    member.server().close(id);
}

/// Reads the first frame, or answers a four-letter command. Returns a client that wants a session.
async fn greet(member: &Member, stream: &mut TcpStream) -> io::Result<Option<Arrival>> {
    let mut start = [0; 4];
    stream.read_exact(&mut start).await?;
    if let Some(answer) = words::answer(member, start).await {
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing with unread bytes, such as a line break, could destroy the answer.
        _ = timeout(LINGER, stream.read(&mut [0; 64])).await;
        return Ok(None);
    }
    let Some(connect) = read_connect(stream, u32::from_be_bytes(start)).await? else {
        member.server().count_malformed();
        return Ok(None);
    };
    // An election is short. After it, the client is better off at another server.
    let serving = async {
        while !member.is_serving() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(LEADER_WAIT_MAX, serving).await?;

    let mut new_password = Password::default();
    getrandom::fill(&mut new_password).map_err(|error| io::Error::other(error.to_string()))?;
    let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let wanted = Duration::from_millis(u64::try_from(connect.timeout_ms).unwrap_or_default());
    Ok(Some(Arrival {
        address: stream.peer_addr()?,
        connect,
        timeout: wanted.clamp(member.settings.min_timeout(), member.settings.max_timeout()),
        // Clients take other owners for containers, or for nodes with a ttl.
        new_session: (random >> 1).cast_signed().max(1),
        new_password,
    }))
}

async fn read_connect(stream: &mut TcpStream, length: u32) -> io::Result<Option<Connect>> {
    let mut buffer = [0; CONNECT_BYTES_MAX];
    let Some(frame) = buffer.get_mut(..length as usize) else { return Ok(None) };
    stream.read_exact(frame).await?;
    Ok(Connect::decode(frame).ok())
}

/// Moves bytes between the socket and the server, until one of them ends the connection.
async fn exchange(
    member: &Member,
    id: ConnectionId,
    stream: &mut TcpStream,
    signal: &Notify,
) -> io::Result<()> {
    let (mut reader, mut writer) = stream.split();
    let mut received = Vec::with_capacity(READ_BYTES_MIN);
    let mut unwritten = Bytes::new();
    let mut has_ended = false;
    loop {
        let input = Input { bytes: &received, has_ended, is_writing: !unwritten.is_empty() };
        let Some(output) = member.server().exchange(member.now(), id, input) else {
            return Ok(());
        };
        reset(&mut received);
        if unwritten.is_empty() {
            unwritten = output.bytes;
        }
        if output.must_yield {
            yield_now().await;
            signal.notify_one();
        }
        tokio::select! {
            biased;
            written = writer.write_buf(&mut unwritten), if !unwritten.is_empty() => drop(written?),
            read = reader.read_buf(&mut received), if output.wants_input => has_ended = read? == 0,
            () = signal.notified() => {}
        }
    }
}

/// Empties the buffer of the socket. It grows for a busy client, and shrinks for an idle one.
fn reset(buffer: &mut Vec<u8>) {
    let capacity = buffer.capacity();
    let wanted = match buffer.len() {
        0 => capacity,
        length if length == capacity => READ_BYTES_MAX,
        length if length < READ_BYTES_MIN / 4 => READ_BYTES_MIN,
        _ => capacity,
    };
    if wanted == capacity {
        buffer.clear();
    } else {
        *buffer = Vec::with_capacity(wanted);
    }
}

/// The first frame has 45 bytes.
const CONNECT_BYTES_MAX: usize = 256;

const GREETING_TIME_MAX: Duration = Duration::from_secs(10);
const LEADER_WAIT_MAX: Duration = Duration::from_secs(1);
const LINGER: Duration = Duration::from_secs(1);

const READ_BYTES_MIN: usize = 512;
const READ_BYTES_MAX: usize = 32 << 10;
