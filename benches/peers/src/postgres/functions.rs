//! Sagas of three steps as functions: against our graphs, against DBOS, and among sleeping sagas.

use std::time::{Duration, Instant};

use quorate_harness::postgres::Server;
use quorate_postgres::workflow::{
    Config, Failed, Functions, Saga, Step, StepError, Workflows, days,
};

use super::dbos::{self, Dbos};
use super::load::{nanoseconds_each, repeat, wait_until};
use super::sagas::{self, CALLERS, check_steps, count_step};
use super::tables::{self, Tables};
use super::{Goal, Result, Size, directory, in_turns};
use crate::report::{Row, peer};

pub async fn compare(server: &Server, size: Size) -> Result<Vec<Row>> {
    let Size { rounds, round_time: time, .. } = size;
    let pool = tables::connect(server).await?;
    let empty = Tables::create(&pool, "functions", 0).await?;
    let dbos = Dbos::start(&server.url("postgres"), &pool, size.warm_up_time)?;
    let mut rows = Vec::new();

    for (callers, noun) in [(CALLERS, "callers"), (1, "caller")] {
        let name = format!("function of 3 steps, {callers} {noun}");
        let [graph, function, theirs] = in_turns(
            rounds,
            [
                &|| Box::pin(sagas::ours(&empty, callers, time)),
                &|| Box::pin(run_alone(&empty, callers, time)),
                &|| Box::pin(dbos.run(callers, time)),
            ],
        )
        .await?;
        rows.push(GRAPH.row(name.clone(), &function, &graph));
        rows.push(DBOS.row(name.clone(), &function, &theirs));

        let [graph, function] = in_turns(
            rounds,
            [&|| Box::pin(directory::graph(callers, time)), &|| {
                Box::pin(directory::function(callers, time))
            }],
        )
        .await?;
        rows.push(GRAPH.row(format!("{name}, on a directory"), &function, &graph));
    }
    drop(dbos);

    rows.push(among_sleepers(&empty, size).await?);
    pool.close().await;
    Ok(rows)
}

pub fn functions() -> Functions {
    Functions::new().with(NAME, three_steps)
}

async fn three_steps(saga: Saga, is_sleeper: bool) -> std::result::Result<(), Failed> {
    saga.step("a", act, &()).undo(undo).await?;
    if is_sleeper {
        saga.sleep(days(1)).await;
    }
    saga.step("b", act, &()).undo(undo).await?;
    saga.step("c", act, &()).undo(undo).await
}

async fn act(_: Step, (): ()) -> std::result::Result<(), StepError> {
    count_step();
    Ok(())
}

async fn undo(_: Step, (): (), _: Option<()>) -> std::result::Result<(), StepError> {
    Ok(())
}

async fn run_alone(tables: &Tables, callers: usize, time: Duration) -> Result<f64> {
    tables.reset().await?;
    run(tables, callers, time).await
}

/// Returns the nanoseconds for a saga.
async fn run(tables: &Tables, callers: usize, time: Duration) -> Result<f64> {
    let done_before = tables.count(DONE).await?;
    let sagas = Workflows::start(&tables.database, Config::default(), functions()).await?;
    let shared = sagas.clone();
    let start = Instant::now();
    let count = repeat(callers, time, move |id| {
        let sagas = shared.clone();
        async move { Ok(sagas.run(NAME, &id.to_string(), false).await?) }
    })
    .await?;
    let each = nanoseconds_each(start, count);
    sagas.stop().await;
    assert_eq!(tables.count(DONE).await? - done_before, count);
    check_steps(count);
    Ok(each)
}

async fn among_sleepers(empty: &Tables, size: Size) -> Result<Row> {
    let Size { rounds, round_time: time, sleepers, .. } = size;
    let filled = Tables::create(empty.database.pool(), "sleepers", 0).await?;
    add_sleepers(&filled, sleepers).await?;
    let [among, alone] = in_turns(
        rounds,
        [&|| Box::pin(run(&filled, CALLERS, time)), &|| Box::pin(run_alone(empty, CALLERS, time))],
    )
    .await?;
    assert_eq!(filled.count(ASLEEP).await?, sleepers);
    let name = format!("function of 3 steps, {CALLERS} callers, {sleepers} asleep");
    Ok(NONE_ASLEEP.row(name, &among, &alone))
}

async fn add_sleepers(tables: &Tables, count: i64) -> Result<()> {
    let sagas = Workflows::start(&tables.database, Config::default(), functions()).await?;
    sagas.submit(NAME, "sleeper", true).await?;
    wait_until(async || Ok(tables.count(ASLEEP).await? == 1)).await?;
    sagas.stop().await;
    // The step of this saga must not count in a round.
    check_steps(0);

    tables.execute(&CLONE.replace("{count}", &count.to_string())).await?;
    // Otherwise the server would do this work during the rounds.
    tables.execute(VACUUM).await?;
    tables.execute("checkpoint").await
}

pub const NAME: &str = "saga";

const GRAPH: Goal = Goal { peer: peer("our", "graph", 1.0), floor: 0.7 };
const DBOS: Goal = Goal { peer: peer("DBOS for TypeScript", dbos::VERSION, 3.0), floor: 1.0 };
/// The inverses of 1.1 and 1.5 times the cost, rounded up.
const NONE_ASLEEP: Goal = Goal { peer: peer("none", "asleep", 0.91), floor: 0.67 };

/// The condition on `expires_at` selects an index, so the count reads no sleeping saga.
const DONE: &str = "{schema}.sagas where expires_at is not null and outcome = 'done'";
const ASLEEP: &str =
    "{schema}.saga_queue where owner is null and run_at > now() + interval '1 hour'";

const VACUUM: &str = "vacuum analyze {schema}.sagas, {schema}.saga_queue, {schema}.saga_changes";

/// Copies the only saga. The ids cover 128 bits like real ones, so new sagas touch whole indexes.
const CLONE: &str = "
    create temporary table clones on commit drop as
    select 'sleeper-' || n as key,
        (hashint8extended(n, 1) + 9223372036854775808) * 18446744073709551616
            + hashint8extended(n, 2) + 9223372036854775808 as id
    from generate_series(2, {count}) n;

    insert into {schema}.sagas (id, key, name, input)
    select c.id, c.key, name, input from clones c, {schema}.sagas;

    insert into {schema}.saga_queue
        (id, run_at, definition, token, change_count, bytes, encoded_attempts, step, attempts)
    select c.id, run_at + random() * interval '29 days',
        definition, token, change_count, bytes, encoded_attempts, step, attempts
    from clones c, {schema}.saga_queue;

    insert into {schema}.saga_changes (saga, position, change)
    select c.id, position, change from clones c, {schema}.saga_changes";
