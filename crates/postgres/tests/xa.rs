//! Two-phase commit across databases.

mod kills;

use std::fs;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_harness::postgres::Server;
use quorate_postgres::BoxError;
use quorate_postgres::xa::{
    Branch, BranchState, CommitError, Config, Coordinator, Decision, Postgres, Problem, Resource,
    ResourceError, Xid,
};
use sqlx::PgTransaction;
use tempfile::{TempDir, tempdir};

use crate::lab::{Lab, holds_soon, pool, soon};
use crate::proxy::{Fault, Proxy};

/// Two databases of one server, each with an account and a pool of one connection. The second one
/// is behind a proxy.
struct Bank {
    labs: [Lab; 2],
    east: Postgres,
    west: Postgres,
    proxy: Proxy,
    data: TempDir,
}

impl Bank {
    async fn new() -> Option<Self> {
        static SHARED: Mutex<Weak<Server>> = Mutex::new(Weak::new());
        let server = {
            let mut shared = SHARED.lock();
            let server =
                shared.upgrade().or_else(|| Server::with_settings(SETTINGS).map(Arc::new))?;
            *shared = Arc::downgrade(&server);
            server
        };
        let labs = [Lab::on(server.clone(), "").await, Lab::on(server, "").await];
        for lab in &labs {
            lab.run("insert into effects values (0)").await;
        }
        let proxy = Proxy::start(&labs[1]).await;
        let east = Postgres::new("east", pool(&labs[0].url(), 1));
        let west = Postgres::new("west", pool(&proxy.url, 1));
        Some(Self { labs, east, west, proxy, data: tempdir().unwrap() })
    }

    async fn start(&self) -> Coordinator {
        start(self.data.path(), [&self.east, &self.west]).await
    }

    async fn transfer(&self, coordinator: &Coordinator) -> Result<(), CommitError> {
        let debit = Branch::new(&self.east, add(&self.east, -1).await);
        let credit = Branch::new(&self.west, add(&self.west, 1).await);
        soon(coordinator.commit([debit, credit])).await
    }

    /// Stops a coordinator after the commit in the east, and returns the branch in the west. Also
    /// returns a copy of the log from before the decision.
    async fn commit_half(&self) -> (Xid, TempDir) {
        let copy = tempdir().unwrap();
        let [from, to] = [&self.data, &copy].map(|directory| directory.path().to_owned());
        let west = Hooked::new(&self.west, move |point| {
            if point == "before prepare" {
                for file in fs::read_dir(&from).unwrap().flatten() {
                    // A temporary file may be gone.
                    _ = fs::copy(file.path(), to.join(file.file_name()));
                }
            }
            point != "before commit"
        });
        let east = Hooked::new(&self.east, |_| true);
        let coordinator = start(self.data.path(), [&east, &west]).await;
        let debit = Branch::new(&east, add(&self.east, -1).await);
        coordinator.commit([debit, Branch::new(&west, add(&self.west, 1).await)]).await.unwrap();
        coordinator.stop().await;
        (self.west.prepared().await.unwrap()[0], copy)
    }

    async fn ends_with(&self, coordinator: &Coordinator, moved: i32) {
        until_idle(coordinator).await;
        for (lab, balance) in self.labs.iter().zip([-moved, moved]) {
            lab.until(PREPARED, "0").await;
            assert_eq!(lab.effects().await, balance.to_string());
        }
    }
}

/// A database that calls `hook` before and after each step. The step fails if that returns `false`.
#[derive(Clone)]
struct Hooked {
    database: Postgres,
    hook: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl Hooked {
    fn new(database: &Postgres, hook: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { database: database.clone(), hook: Arc::new(hook) }
    }

    async fn around<T>(
        &self,
        name: &str,
        step: impl Future<Output = Result<T, BoxError>>,
    ) -> Result<T, BoxError> {
        self.pass(format!("before {name}")).await?;
        let result = step.await?;
        self.pass(format!("after {name}")).await?;
        Ok(result)
    }

    async fn pass(&self, point: String) -> Result<(), BoxError> {
        let hook = self.hook.clone();
        let may_pass = tokio::task::spawn_blocking(move || hook(&point)).await?;
        if may_pass { Ok(()) } else { Err("as planned".into()) }
    }
}

impl Resource for Hooked {
    type Work = PgTransaction<'static>;

    fn name(&self) -> &str {
        self.database.name()
    }

    async fn prepare(&self, xid: Xid, work: Self::Work) -> Result<(), BoxError> {
        self.around("prepare", self.database.prepare(xid, work)).await
    }

    async fn commit(&self, xid: Xid) -> Result<bool, BoxError> {
        self.around("commit", self.database.commit(xid)).await
    }

    async fn abort(&self, xid: Xid) -> Result<bool, BoxError> {
        self.around("abort", self.database.abort(xid)).await
    }

    async fn prepared(&self) -> Result<Vec<Xid>, BoxError> {
        self.database.prepared().await
    }

    async fn receipt(&self, work: &mut Self::Work) -> Result<bytes::Bytes, BoxError> {
        self.around("receipt", self.database.receipt(work)).await
    }

    async fn state(&self, receipt: &[u8]) -> Result<BranchState, BoxError> {
        self.database.state(receipt).await
    }
}

async fn start(data: &Path, resources: [&impl Resource; 2]) -> Coordinator {
    let mut config = resources.into_iter().fold(Config::new(data), Config::resource);
    config.scan_interval = Duration::from_millis(100);
    config.timeout = Duration::from_secs(120);
    Coordinator::start(config).await.unwrap()
}

async fn add(database: &Postgres, amount: i32) -> PgTransaction<'static> {
    let mut tx = database.pool().begin().await.unwrap();
    let update = sqlx::query("update effects set change = change + $1").bind(amount);
    update.execute(&mut *tx).await.unwrap();
    tx
}

async fn until_idle(coordinator: &Coordinator) {
    let is_idle = async || {
        let status = coordinator.status().await.unwrap();
        status.unfinished == 0 && status.problems.is_empty()
    };
    assert!(holds_soon(is_idle).await, "{:?}", coordinator.status().await);
}

async fn until_problem(coordinator: &Coordinator, is_it: impl Fn(&Problem) -> bool) {
    let has_it = async || coordinator.status().await.unwrap().problems.iter().any(&is_it);
    assert!(holds_soon(has_it).await, "{:?}", coordinator.status().await);
}

fn mistake(result: Result<(), CommitError>) -> ResourceError {
    let Err(CommitError::Aborted { cause, .. }) = result else { panic!("{result:?}") };
    *cause.downcast().unwrap()
}

#[tokio::test]
async fn the_second_phase_ends_while_the_whole_pool_waits_for_its_locks() {
    let Some(bank) = Bank::new().await else { return };
    let coordinator = bank.start().await;
    futures::future::try_join_all((0..10).map(|_| bank.transfer(&coordinator))).await.unwrap();
    bank.ends_with(&coordinator, 10).await;

    // The only connection of the pool is outside of a transaction, so this commits.
    sqlx::raw_sql("update effects set change = 7").execute(bank.east.pool()).await.unwrap();
    assert_eq!(bank.labs[0].effects().await, "7");
}

#[tokio::test]
async fn work_that_has_failed_or_is_from_another_database_aborts_all_branches() {
    let Some(bank) = Bank::new().await else { return };
    let Bank { east, west, .. } = &bank;
    let coordinator = bank.start().await;
    for statement in ["select 1 / 0", "rollback"] {
        let spoiled = async || {
            let mut credit = add(west, 1).await;
            _ = sqlx::raw_sql(statement).execute(&mut *credit).await;
            credit
        };
        let branches = [Branch::new(east, add(east, -1).await), Branch::new(west, spoiled().await)];
        assert_eq!(mistake(coordinator.commit(branches).await), ResourceError::NotOpen);
        let xid = Xid::parse("qxa-0000000000000001-0000000000000001-1-1of1").unwrap();
        assert!(west.prepare(xid, spoiled().await).await.is_err());
    }

    let swapped = [Branch::new(west, add(east, -1).await), Branch::new(east, add(west, 1).await)];
    assert_eq!(mistake(coordinator.commit(swapped).await), ResourceError::OtherDatabase);
    bank.transfer(&coordinator).await.unwrap();
    bank.ends_with(&coordinator, 1).await;
}

#[tokio::test]
async fn a_server_without_prepared_transactions_names_its_setting() {
    let Some(lab) = Lab::new().await else { return };
    let database = Postgres::new("east", pool(&lab.url(), 1));
    let data = tempdir().unwrap();
    let coordinator = Coordinator::start(Config::new(data.path()).resource(&database)).await;
    let error = database.prepared().await.unwrap_err();
    assert_eq!(error.downcast_ref(), Some(&ResourceError::Disabled));
    let branch = Branch::new(&database, add(&database, 1).await);
    assert_eq!(mistake(coordinator.unwrap().commit([branch]).await), ResourceError::Disabled);
}

#[tokio::test]
async fn work_that_has_switched_its_role_is_refused_before_the_prepare() {
    let Some(bank) = Bank::new().await else { return };
    bank.labs[1].run("create role tenant; grant tenant to shop").await;
    let coordinator = bank.start().await;
    let transfer = async |statements: &'static str| {
        let debit = Branch::new(&bank.east, add(&bank.east, -1).await);
        let mut credit = add(&bank.west, 1).await;
        sqlx::raw_sql(statements).execute(&mut *credit).await.unwrap();
        soon(coordinator.commit([debit, Branch::new(&bank.west, credit)])).await
    };

    transfer("set local role tenant; reset role").await.unwrap();
    assert_eq!(mistake(transfer("set local role tenant").await), ResourceError::OtherRole);
    bank.ends_with(&coordinator, 1).await;
}

#[tokio::test]
async fn a_lost_prepare_aborts_and_a_lost_commit_is_repeated() {
    let Some(bank) = Bank::new().await else { return };
    let coordinator = bank.start().await;
    let mut moved = 0;
    for (statement, commits) in [("prepare transaction", false), ("commit prepared", true)] {
        for fault in [Fault::LoseRequest, Fault::LoseAnswer] {
            bank.proxy.arm(statement, statement, fault);
            assert_eq!(bank.transfer(&coordinator).await.is_ok(), commits);
            moved += i32::from(commits);
            bank.ends_with(&coordinator, moved).await;
        }
    }
}

#[tokio::test]
async fn a_prepare_that_arrives_after_the_recovery_is_aborted() {
    let Some(bank) = Bank::new().await else { return };
    let coordinator = bank.start().await;
    let hold = bank.proxy.hold("prepare transaction", "prepare transaction");
    let stop = async {
        bank.proxy.until_sprung().await;
        coordinator.stop().await;
    };
    assert!(tokio::join!(bank.transfer(&coordinator), stop).0.is_err());

    let coordinator = bank.start().await;
    until_problem(&coordinator, |it| it.to_string().contains("`west`: the work is still")).await;
    drop(hold);
    bank.ends_with(&coordinator, 0).await;
}

#[tokio::test]
async fn half_a_commit_survives_accidents_of_the_log_and_the_address() {
    let Some(bank) = Bank::new().await else { return };
    let Bank { east, west, .. } = &bank;

    // A copy without the decision learns it from the east.
    let (_, copy) = bank.commit_half().await;
    assert_eq!(east.prepared().await.unwrap(), []);
    bank.ends_with(&start(copy.path(), [east, west]).await, 1).await;

    // A new log waits for the operator.
    let (xid, _) = bank.commit_half().await;
    let empty = tempdir().unwrap();
    let coordinator = start(empty.path(), [east, west]).await;
    until_problem(&coordinator, |it| *it == Problem::Orphan { xid, resource: "west".into() }).await;
    coordinator.resolve(xid, Decision::Commit).await.unwrap();
    bank.ends_with(&coordinator, 2).await;
    coordinator.stop().await;

    // Another server does not have the branch, which is no proof of its commit.
    bank.commit_half().await;
    let other = Lab::alone(SETTINGS).await.unwrap();
    let wrong = Postgres::new("west", pool(&other.url(), 1));
    let coordinator = start(bank.data.path(), [east, &wrong]).await;
    until_problem(&coordinator, |it| it.to_string().contains("correct the address")).await;
    coordinator.stop().await;
    bank.ends_with(&bank.start().await, 3).await;

    // A rollback by hand is reported.
    let (xid, _) = bank.commit_half().await;
    bank.labs[1].run(&format!("rollback prepared '{xid}'")).await;
    let coordinator = bank.start().await;
    until_problem(&coordinator, |it| matches!(it, Problem::Mixed { .. })).await;
    add(west, 1).await.commit().await.unwrap();
    coordinator.forget(xid).await.unwrap();
    bank.ends_with(&coordinator, 4).await;
}

#[tokio::test]
async fn a_transaction_id_that_is_reused_after_a_crash_proves_no_commit() {
    let Some(lab) = Lab::alone(SETTINGS).await else { return };
    let database = Postgres::new("east", pool(&lab.url(), 1));
    let mut work = database.pool().begin().await.unwrap();
    let receipt = database.receipt(&mut work).await.unwrap();
    assert_eq!(database.state(&receipt).await.unwrap(), BranchState::Pending);

    // Logs have receipts in this form.
    let stored = "select format('1 %s/%s 20200101000000000000 99999', system_identifier, oid)
                  from pg_control_system(), pg_database where datname = current_database()";
    let stored = lab.show(stored).await;
    assert_eq!(database.state(stored.as_bytes()).await.unwrap(), BranchState::Aborted);

    lab.server.crash();
    lab.server.resume();
    for _ in 0..5 {
        assert_ne!(database.state(&receipt).await.unwrap(), BranchState::Committed);
        lab.run("insert into effects values (1)").await;
    }
}

const SETTINGS: &[&str] = &["max_prepared_transactions = 50", "fsync = off"];

const PREPARED: &str = "select count(*) from pg_prepared_xacts where database = current_database()";
