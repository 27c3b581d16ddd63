//! Serves the line protocol.
//!
//! Each connection carries one request, as a line of words. The answer is `ok` and a result, or
//! `error` and a reason.
//!
//! | request | result |
//! |---|---|
//! | `put KEY VALUE`, `delete KEY`, `fill` | none |
//! | `contents` | an object in JSON |
//! | `use-up-handles` | the report once writes lack a file handle |
//! | any other | see [`Adapter::answer`] |

use std::fs::File;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::adapter::{Adapter, Result, write_filler};
use crate::arguments::Arguments;

/// Starts the entry point, and answers requests until the process is killed.
pub(crate) async fn serve<A: Adapter>(arguments: &Arguments) -> Result {
    let adapter = Rc::new(A::start(arguments).await?);
    let listener = TcpListener::bind(&arguments.client).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::task::spawn_local(serve_connection(Rc::clone(&adapter), stream));
    }
}

async fn serve_connection(adapter: Rc<impl Adapter>, mut stream: TcpStream) -> std::io::Result<()> {
    let mut line = String::new();
    BufReader::new(&mut stream).read_line(&mut line).await?;

    let words: Vec<&str> = line.split_whitespace().collect();
    let answer = match answer(&*adapter, &words).await {
        Ok(result) => format!("ok {result}"),
        Err(error) => format!("error {error}"),
    };
    stream.write_all(answer.as_bytes()).await
}

async fn answer(adapter: &impl Adapter, words: &[&str]) -> Result<String> {
    match *words {
        ["put", key, value] => adapter.write(key, Some(value)).await?,
        ["delete", key] => adapter.write(key, None).await?,
        ["fill"] => adapter.fill().await?,
        ["contents"] => return Ok(serde_json::to_string(&adapter.contents().await?)?),
        ["use-up-handles"] => return write_without_handles(adapter).await,
        _ => return answer_other(adapter, words).await,
    }
    Ok(String::new())
}

async fn answer_other(adapter: &impl Adapter, words: &[&str]) -> Result<String> {
    #[cfg(feature = "unreleased")]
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
