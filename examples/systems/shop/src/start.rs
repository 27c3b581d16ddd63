//! Runs the part of the program that the arguments choose.

use std::env;
use std::io::{self, IsTerminal as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, ExitCode, Stdio};
use std::thread;

use quorate_systems::{Failure, bind, run_on, say};

use crate::arguments::{Arguments, Part};
use crate::console::{self, Console, Options};
use crate::{demo, process, proxy};

/// Runs the program until it ends or is interrupted.
pub fn run(arguments: &Arguments) -> ExitCode {
    // The shop has more processes than a machine has cores, so each one takes a single thread.
    run_on(1, async |mut interrupt| {
        let program = async {
            match &arguments.part {
                Some(Part::Child) => process::run().await,
                Some(Part::Proxy(arguments)) => proxy::run_alone(arguments).await,
                None if arguments.demo => run_demo(arguments).await,
                None => serve(arguments).await,
            }
        };
        tokio::select! {
            result = program => result,
            () = interrupt.wait() => {
                if arguments.demo { Err("the demo was interrupted".into()) } else { Ok(()) }
            }
        }
    })
}

async fn serve(arguments: &Arguments) -> Result<(), Failure> {
    let page = bind(arguments.page)?;
    let url = format!("http://{}", page.local_addr()?);
    let console = Console::start(options(arguments, arguments.listen)?).await?;
    let shop = console.address();
    say(format_args!("shop http://{shop}"));
    say(format_args!("page {url}"));
    say(format_args!("logs {}", console.logs().display()));
    say(format_args!("Try `curl http://{shop}/products/7`. Ctrl-C ends all processes."));
    if !arguments.no_browser && io::stdout().is_terminal() {
        open_browser(url);
    }
    console::serve(page, &console).await
}

async fn run_demo(arguments: &Arguments) -> Result<(), Failure> {
    let any_port = (Ipv4Addr::LOCALHOST, 0).into();
    demo::run(&Console::start(options(arguments, any_port)?).await?).await
}

fn options(arguments: &Arguments, listen: SocketAddr) -> Result<Options, Failure> {
    Ok(Options {
        program: env::current_exe()?,
        listen,
        data: arguments.data.clone(),
        rate: arguments.rate,
        zipkin: arguments.zipkin.clone(),
    })
}

/// A failure does not matter, because the address is printed.
fn open_browser(url: String) {
    let opener = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    _ = thread::Builder::new().spawn(move || {
        let mut command = Command::new(opener);
        command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status()
    });
}
