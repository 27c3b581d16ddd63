//! The start and the end of a program: its runtime, signals, output and exit code.

use std::error::Error;
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use quorate_harness::{end_with_parent, open_files};
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Arguments;
use crate::logging::Log;

/// An error that ends the program. Only a person reads it.
pub type Failure = Box<dyn Error + Send + Sync>;

/// Ctrl-C, a closed terminal, or the request of a supervisor to stop.
#[derive(Debug)]
pub struct Interrupt {
    interrupt: Signal,
    terminate: Signal,
    /// The terminal was closed. Without a terminal it is `None`, so that `nohup` keeps working.
    hangup: Option<Signal>,
}

impl Interrupt {
    /// Waits for a signal. One that came before this call counts too.
    pub async fn wait(&mut self) {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        tokio::select! {
            Some(()) = hangup => {}
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Runs `serve` on a new runtime, or `demo` if the arguments ask for it. A failure becomes one
/// line, and the exit code 1.
pub fn run(
    arguments: &Arguments,
    demo: impl AsyncFnOnce() -> Result<(), Failure>,
    serve: impl AsyncFnOnce(Interrupt) -> Result<(), Failure>,
) -> ExitCode {
    let program = async |mut interrupt: Interrupt| {
        if arguments.child {
            end_with_parent();
        }
        if !arguments.demo {
            let _log = Log::start(arguments.log_level())?;
            return serve(interrupt).await;
        }
        tokio::select! {
            result = demo() => result,
            () = interrupt.wait() => Err("the demo was interrupted".into()),
        }
    };
    // The states and the logs have threads of their own, which get the other cores.
    let workers = thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2));
    run_on(workers, program)
}

/// Like [`run`], for a program with other arguments, on a runtime with `workers` threads.
pub fn run_on(
    workers: usize,
    program: impl AsyncFnOnce(Interrupt) -> Result<(), Failure>,
) -> ExitCode {
    match try_run(workers, program) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            report(format_args!("error: {}", with_causes(&*failure)));
            ExitCode::FAILURE
        }
    }
}

/// Prints a line. Unlike `println`, it does not panic if the reader has closed its pipe.
pub fn say(line: impl Display) {
    _ = writeln!(io::stdout(), "{line}");
}

/// Like [`say`], on the standard error.
pub fn report(line: impl Display) {
    _ = writeln!(io::stderr(), "{line}");
}

/// Returns the message of `error`, followed by those of its causes.
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}

fn try_run(
    workers: usize,
    program: impl AsyncFnOnce(Interrupt) -> Result<(), Failure>,
) -> Result<(), Failure> {
    // Each client needs a file descriptor. If the limit stays, fewer clients are accepted.
    open_files::raise_limit();

    // A single thread runs its tasks in their order, so many answers share one write to a socket.
    let mut builder =
        if workers == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    let runtime = builder.worker_threads(workers).enable_all().build()?;
    let result = runtime.block_on(async {
        let interrupt = signal(SignalKind::interrupt())?;
        let terminate = signal(SignalKind::terminate())?;
        let hangup =
            io::stdout().is_terminal().then(|| signal(SignalKind::hangup())).transpose()?;
        program(Interrupt { interrupt, terminate, hangup }).await
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}
