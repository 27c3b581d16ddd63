//! Sagas of three steps on DBOS, which `dbos.cjs` runs.

use std::cell::RefCell;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use sqlx::PgPool;

use super::load::nanoseconds_each;
use super::sagas::CALLERS;
use super::{Result, tables};
use crate::check::check;

/// One process for all rounds, so that Node.js keeps its optimized code.
pub struct Dbos {
    node: RefCell<Child>,
    pool: PgPool,
}

impl Dbos {
    pub fn start(url: &str, pool: &PgPool, warm_up_time: Duration) -> Result<Self> {
        let modules = env::var_os("DBOS_MODULES")
            .ok_or("DBOS_MODULES is not set: run `cargo xtask peers`, which installs DBOS")?;
        let manifest = fs::read(Path::new(&modules).join("@dbos-inc/dbos-sdk/package.json"))?;
        let manifest: serde_json::Value = serde_json::from_slice(&manifest)?;
        check("the version of DBOS", manifest["version"].as_str(), Some(VERSION))?;

        let node = Command::new("node")
            .args(["--no-deprecation", SCRIPT, url])
            .env("NODE_PATH", modules)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let dbos = Self { node: RefCell::new(node), pool: pool.clone() };
        dbos.repeat(CALLERS, warm_up_time)?;
        Ok(dbos)
    }

    /// Returns the nanoseconds for a saga.
    pub async fn run(&self, callers: usize, time: Duration) -> Result<f64> {
        // The pool of DBOS closes idle connections, which this load opens again.
        self.repeat(callers, Duration::from_millis(300))?;
        sqlx::raw_sql(RESET).execute(&self.pool).await?;

        let start = Instant::now();
        let count = self.repeat(callers, time)?;
        let each = nanoseconds_each(start, count);
        assert_eq!(tables::count(&self.pool, DONE).await?, count);
        assert_eq!(tables::count(&self.pool, "dbos.operation_outputs").await?, 3 * count);
        Ok(each)
    }

    /// Blocks while the callers run sagas, and returns the number of sagas.
    fn repeat(&self, callers: usize, time: Duration) -> Result<i64> {
        let mut node = self.node.borrow_mut();
        let input = node.stdin.as_mut().expect("the input is a pipe");
        writeln!(input, "{callers} {}", time.as_millis())?;

        let mut line = String::new();
        BufReader::new(node.stdout.as_mut().expect("the output is a pipe")).read_line(&mut line)?;
        Ok(line.trim().parse().map_err(|_| format!("DBOS has printed {line:?}, and no count"))?)
    }
}

impl Drop for Dbos {
    fn drop(&mut self) {
        let node = self.node.get_mut();
        _ = node.kill();
        _ = node.wait();
    }
}

/// `examples/systems/clients` installs this version.
pub const VERSION: &str = "5.3.0";

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/postgres/dbos.cjs");

const DONE: &str = "dbos.workflow_status where status = 'SUCCESS'";
const RESET: &str = "
    truncate dbos.workflow_status, dbos.workflow_input, dbos.workflow_output,
        dbos.operation_outputs cascade";
