//! The services of the host: TLS, changes of the members, and backups.

use mini_sql::client::Connection;
use quorate_systems::releases::{Subject, Target};
use quorate_systems::{Failure, administration};

use crate::kit::{PROGRAM, connect, lines, start};
use crate::releases::query;

#[test]
fn only_init_founds_a_cluster_on_a_network() {
    administration::found_on_a_network::<Bank>(true).unwrap();
}

#[test]
fn peers_and_administrators_with_wrong_certificates_are_refused_and_logged() {
    administration::refuse_wrong_certificates::<Bank>().unwrap();
}

#[test]
fn an_administrator_grows_and_shrinks_the_cluster() {
    administration::grow_and_shrink::<Bank>().unwrap();
}

#[test]
fn a_backup_under_load_restores_all_that_was_acknowledged() {
    administration::back_up_and_restore::<Bank>().unwrap();
}

#[tokio::test]
async fn a_client_without_a_certificate_changes_no_node_under_tls() {
    let certificates = administration::Certificates::issue().unwrap();
    let cluster = start(2, &certificates.arguments()).await;
    assert_eq!(connect(&cluster, 1).await.error("ALTER CLUSTER REMOVE NODE 2").await, "42501");
}

/// Each item is a transfer between two accounts, which are in different ranges.
struct Bank;

impl Subject for Bank {
    const PROGRAM: &str = PROGRAM;
    const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
    const ARGUMENTS: &[&str] = &["--max-range-bytes", "65536"];

    async fn create(target: Target<'_>) -> Result<(), Failure> {
        for statement in [
            "CREATE TABLE IF NOT EXISTS transfers (id int PRIMARY KEY, purpose text)",
            "CREATE TABLE IF NOT EXISTS accounts (id int PRIMARY KEY, balance int, notes text)",
        ] {
            query(target, statement).await?;
        }

        // The accounts between the first and the last one make the range split.
        let notes = "x".repeat(2000);
        let rows = Vec::from_iter((1..=LAST_ACCOUNT).map(|id| format!("({id}, 0, '{notes}')")));
        let rows = rows.join(", ");
        query(target, &format!("INSERT INTO accounts VALUES {rows} ON CONFLICT DO NOTHING"))
            .await?;
        if !lines(&query(target, "SHOW RANGES").await?).concat().contains("/accounts/") {
            return Err("the accounts are still in one range".into());
        }
        Ok(())
    }

    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure> {
        let transfer = format!(
            "INSERT INTO transfers VALUES ({item}, '{}');
             UPDATE accounts SET balance = balance - 1 WHERE id = 1;
             UPDATE accounts SET balance = balance + 1 WHERE id = {LAST_ACCOUNT}",
            Self::value(item)
        );
        match Connection::open(target.address).await?.query(&transfer).await {
            // An attempt with an unknown outcome has made the transfer.
            Err(error) if error.code() == "23505" => Ok(()),
            outcome => Ok(outcome.map(drop)?),
        }
    }

    async fn vary(_: Target<'_>) -> Result<(), Failure> {
        Ok(())
    }

    /// Fails if a transfer is half applied.
    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure> {
        let mut connection = Connection::open(target.address).await?;
        connection.query("BEGIN").await?;
        let transfers = lines(&connection.query("SELECT * FROM transfers ORDER BY id").await?);
        let select =
            format!("SELECT balance FROM accounts WHERE id IN (1, {LAST_ACCOUNT}) ORDER BY id");
        let balances = lines(&connection.query(&select).await?);

        let count = i64::try_from(transfers.len())?;
        if balances != [-count, count].map(|balance| balance.to_string()) {
            return Err(format!("{count} transfers have left the balances {balances:?}").into());
        }
        Ok(transfers)
    }
}

const LAST_ACCOUNT: u32 = 40;
