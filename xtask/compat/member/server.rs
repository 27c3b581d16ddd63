//! Serves the line protocol.
//!
//! Each connection carries one request, as a line of words. The answer is `ok` and a result, or
//! `error` and a reason. A request that begins with `at PART` is for that part, and any other for
//! the first one.
//!
//! | request | result |
//! |---|---|
//! | `put KEY VALUE`, `delete KEY`, `fill`, `resume` | none |
//! | `contents` | an object in JSON |
//! | `use-up-handles` | the report once writes lack a file handle |
//! | any other | see [`Adapter::answer`] |

use std::any::Any;
use std::fs::File;
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::adapter::{Adapter, Result, write_filler};

/// A running entry point.
pub(crate) struct Part {
    pub(crate) name: String,
    pub(crate) service: Box<dyn Service>,
}

/// An [`Adapter`] without its type.
pub(crate) trait Service: Any {
    fn serve<'a>(&'a self, words: &'a [&str]) -> LocalBoxFuture<'a, Result<String>>;
}

impl<A: Adapter> Service for A {
    fn serve<'a>(&'a self, words: &'a [&str]) -> LocalBoxFuture<'a, Result<String>> {
        Box::pin(answer(self, words))
    }
}

/// Ends [`serve`], so that the handles are dropped.
pub(crate) static END: Notify = Notify::const_new();

/// Answers requests until [`END`].
pub(crate) async fn serve(address: &str, parts: Rc<[Part]>) -> Result {
    let listener = TcpListener::bind(address).await?;
    loop {
        let (stream, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            () = END.notified() => return Ok(()),
        };
        tokio::task::spawn_local(serve_connection(Rc::clone(&parts), stream));
    }
}

async fn serve_connection(parts: Rc<[Part]>, mut stream: TcpStream) -> std::io::Result<()> {
    let mut line = String::new();
    BufReader::new(&mut stream).read_line(&mut line).await?;

    let words: Vec<&str> = line.split_whitespace().collect();
    let answer = match route(&parts, &words).await {
        Ok(result) => format!("ok {result}"),
        Err(error) => format!("error {error}"),
    };
    stream.write_all(answer.as_bytes()).await
}

async fn route(parts: &[Part], words: &[&str]) -> Result<String> {
    let (part, words) = match words {
        ["at", name, rest @ ..] => (parts.iter().find(|part| part.name == *name), rest),
        _ => (parts.first(), words),
    };
    let part = part.ok_or("there is no such part")?;
    part.service.serve(words).await
}

async fn answer(adapter: &impl Adapter, words: &[&str]) -> Result<String> {
    match *words {
        ["put", key, value] => adapter.write(key, Some(value)).await?,
        ["delete", key] => adapter.write(key, None).await?,
        ["fill"] => adapter.fill().await?,
        ["resume"] => adapter.resume().await?,
        ["contents"] => return Ok(serde_json::to_string(&adapter.contents().await?)?),
        ["use-up-handles"] => return write_without_handles(adapter).await,
        _ => return answer_other(adapter, words).await,
    }
    Ok(String::new())
}

async fn answer_other(adapter: &impl Adapter, words: &[&str]) -> Result<String> {
    if let Some(answer) = crate::host::answer(words).await? {
        return Ok(answer);
    }
    adapter.answer(words).await
}

/// Holds all file handles of the process, and writes until the report names them. One request does
/// all of this, because no further connection can be accepted meanwhile.
async fn write_without_handles(adapter: &impl Adapter) -> Result<String> {
    let file = File::open(std::env::current_exe()?)?;
    let mut held = Vec::new();
    let mut failures = 0;
    for _ in 0..WRITES_MAX {
        held.extend(std::iter::from_fn(|| file.try_clone().ok()));
        let write = write_filler(adapter, 200_000);
        if !matches!(tokio::time::timeout(Duration::from_secs(1), write).await, Ok(Ok(()))) {
            failures += 1;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }

        let report = answer_other(adapter, &["report"]).await?;
        if report.contains("file handles") || failures > FAILURES_MAX {
            return Ok(report);
        }
    }
    Err("no write has needed a file handle".into())
}

/// So many writes fill a small disk, and thereby several segments.
const WRITES_MAX: usize = 150;
const FAILURES_MAX: usize = 10;
