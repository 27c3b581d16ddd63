//! Guarded requests with new keys. The public functions return nanoseconds for a request.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use quorate_harness::postgres::Server;
use quorate_postgres::{Answer, Call, Database, Error};
use tempfile::NamedTempFile;

use super::Result;
use super::load::{nanoseconds_each, random_below, repeat};
use super::tables::Tables;

pub async fn ours(tables: &Tables, time: Duration) -> Result<f64> {
    tables.reset().await?;
    let keys_before = tables.count(ANSWERED).await?;
    let database = tables.database.clone();
    let start = Instant::now();
    let count = repeat(CLIENTS, time, move |_| charge(database.clone())).await?;
    let each = nanoseconds_each(start, count);
    assert_eq!(tables.count("charges").await?, count);
    assert_eq!(tables.count(ANSWERED).await? - keys_before, count);
    Ok(each)
}

pub async fn pgbench(server: &Server, tables: &Tables, time: Duration) -> Result<f64> {
    tables.reset().await?;
    let script = NamedTempFile::new()?;
    fs::write(&script, tables.sql(SCRIPT))?;
    let output = Command::new(server.program("pgbench"))
        .args(["--no-vacuum", "--protocol=prepared"])
        .arg(format!("--client={CLIENTS}"))
        .arg(format!("--jobs={}", thread::available_parallelism()?))
        .arg(format!("--time={}", time.as_secs()))
        .arg(format!("--define=fingerprint={}", "f".repeat(32)))
        .arg(format!("--file={}", script.path().display()))
        .arg(server.url("postgres"))
        .env("LC_ALL", "C")
        .output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report = String::from_utf8(output.stdout)?;
    let count: i64 = word_after(&report, "actually processed: ")?.parse()?;
    assert_eq!(tables.count("charges").await?, count);
    assert_eq!(tables.count(ANSWERED).await?, count);
    Ok(1e9 / word_after(&report, "tps = ")?.parse::<f64>()?)
}

async fn charge(database: Database) -> Result<()> {
    let call = Call::new("ada", random_below(1 << 63).to_string(), "100 cents");
    let mut tx = database.pool().begin().await?;
    let guarded = database.guard(&mut tx, &call, async |tx| {
        sqlx::query("insert into charges values ($1)").bind(100_i64).execute(&mut **tx).await?;
        Ok::<_, Error>(Answer::Done("charged".into()))
    });
    assert_eq!(guarded.await?, Answer::Done("charged".into()));
    Ok(tx.commit().await?)
}

fn word_after<'a>(report: &'a str, label: &str) -> Result<&'a str> {
    let word = report.rsplit_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    word.ok_or_else(|| format!("the report of pgbench lacks `{label}`: {report}").into())
}

pub const CLIENTS: usize = 16;

const ANSWERED: &str = "{schema}.keys where state = 1 and answer = 'charged'";

/// The statements of `Database::guard` for a first call. A pipeline is one round trip.
const SCRIPT: &str = r"
\set key random(1, 9223372036854775806)
\set cents 100
begin;
insert into {schema}.keys as k (key, is_barrier, saga, expires_at)
    values (:key, false, null, statement_timestamp() + make_interval(secs => 86400))
    on conflict (key, is_barrier)
    do update set expires_at = greatest(k.expires_at, excluded.expires_at)
    returning state, fingerprint, answer, end_fingerprint, end_answer;
\startpipeline
savepoint guarded;
declare guarded cursor with hold for select current_setting('a guard was dropped');
\endpipeline
insert into charges values (:cents);
insert into {schema}.keys (key, is_barrier, expires_at) values (:key, false, 'infinity')
    on conflict (key, is_barrier)
    do update set state = 1, fingerprint = :fingerprint, answer = 'charged';
\startpipeline
close guarded;
release guarded;
\endpipeline
commit;
";
