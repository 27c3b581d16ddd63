//! Cases for a [`Runtime`]: tasks run, connections carry bytes in order, and ports are exclusive.

use std::any::Any;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{FutureExt as _, try_join};
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use quorate_core::Runtime;

use super::{Checked, Report, done, ensure, expect, wait};
use crate::VirtualRuntime;

/// Checks the tasks and sockets of a runtime, on `127.0.0.1`. `make` returns a runtime for each
/// case. [`timer::check`](super::timer::check) has further cases for a real clock.
///
/// The kit blocks the current thread, so a real runtime needs threads of its own. Enter a tokio
/// runtime before the call: `let _guard = runtime.enter()`. A [`VirtualRuntime`] is checked in its
/// virtual time.
pub fn check<R: Runtime>(mut make: impl FnMut() -> R) -> Report {
    let mut report = Report::new("runtime");
    report.run("a_task_runs_and_can_sleep", || run(&make(), a_task_runs_and_can_sleep));
    report.run("bytes_arrive_in_order", || run(&make(), bytes_arrive_in_order));
    report.run("a_port_has_one_listener", || run(&make(), a_port_has_one_listener));
    report.run("a_dropped_accept_loses_nothing", || run(&make(), a_dropped_accept_loses_nothing));
    report
}

fn run<R: Runtime>(runtime: &R, case: impl AsyncFnOnce(&R) -> Checked) -> Checked {
    match (runtime as &dyn Any).downcast_ref::<VirtualRuntime>() {
        Some(simulated) => simulated.time().run(case(runtime)),
        None => wait("the case", case(runtime))?,
    }
}

async fn a_task_runs_and_can_sleep<R: Runtime>(runtime: &R) -> Checked {
    let (sender, woke_at) = oneshot::channel();
    let at = runtime.now() + Duration::from_millis(5);
    let clone = runtime.clone();
    runtime.spawn(async move {
        clone.sleep_until(at).await;
        _ = sender.send(clone.now());
    });
    let woke_at = done("the task", woke_at.await)?;
    ensure(at <= woke_at, || format!("a sleep until {at} ended at {woke_at}"))
}

/// The bytes do not fit into the buffers of the sockets.
async fn bytes_arrive_in_order<R: Runtime>(runtime: &R) -> Checked {
    let (listener, address) = done("listen", runtime.listen(ANY_PORT))?;
    let (mut dialed, mut accepted) = done("connect", pair(runtime, &listener, address).await)?;
    let sent: Vec<u8> = (0..=250).cycle().take(1 << 20).collect();
    let mut received = vec![0; sent.len()];
    let write = async {
        dialed.write_all(&sent).await?;
        dialed.flush().await?;
        drop(dialed);
        Ok(())
    };
    done("the transfer", try_join(write, accepted.read_exact(&mut received)).await)?;
    ensure(sent == received, || "the received bytes differ from the sent ones".to_owned())?;
    expect("the bytes after the last one", done("read", accepted.read(&mut [0]).await)?, 0)
}

async fn a_port_has_one_listener<R: Runtime>(runtime: &R) -> Checked {
    let (listener, address) = done("listen", runtime.listen(ANY_PORT))?;
    ensure(address.port() != 0, || "the address of a listener has the port 0".to_owned())?;
    let second = runtime.listen(address).err().map(|error| error.kind());
    expect("the error for a port in use", second, Some(io::ErrorKind::AddrInUse))?;
    // A restarted server must not wait until its old connections have timed out.
    drop(done("connect", pair(runtime, &listener, address).await)?.1);
    drop(listener);
    let is_refused = runtime.connect(&address.to_string()).await.is_err();
    ensure(is_refused, || "a dropped listener still accepts connections".to_owned())?;
    done("listen at the port of a dropped listener", runtime.listen(address)).map(drop)
}

async fn a_dropped_accept_loses_nothing<R: Runtime>(runtime: &R) -> Checked {
    let (listener, address) = done("listen", runtime.listen(ANY_PORT))?;
    let is_waiting = runtime.accept(&listener).now_or_never().is_none();
    ensure(is_waiting, || "accept ended without a connection".to_owned())?;
    done("connect", pair(runtime, &listener, address).await).map(drop)
}

/// Returns both ends of a new connection.
async fn pair<R: Runtime>(
    runtime: &R,
    listener: &R::Listener,
    address: SocketAddr,
) -> io::Result<(R::Stream, R::Stream)> {
    let dialed = runtime.connect(&address.to_string()).await?;
    Ok((dialed, runtime.accept(listener).await?.0))
}

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
