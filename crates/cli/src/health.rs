//! The command `health`.

use quorate::{Client, ClientConfig, Health};
use serde_json::{Value, json};

use crate::report::{Outcome, Report, table};
use crate::status::{Answer, Nodes};

pub(crate) async fn run(config: &ClientConfig) -> Outcome {
    let answers = Nodes::new(config)?.ask(Client::health).await;
    let mut rows = vec![["ADDRESS", "LIVE", "READY", "REASON"].map(str::to_owned)];
    rows.extend(answers.iter().map(row_of));
    let is_healthy = |health: &Health| health.is_ready && health.reason.is_none();
    let is_good = answers.iter().all(|it| it.result.as_ref().is_ok_and(is_healthy));
    let json = json!({ "nodes": answers.iter().map(json_of).collect::<Vec<_>>() });
    Ok(Report { text: table(&rows), json, is_good })
}

fn row_of(Answer { address, result }: &Answer<Health>) -> [String; 4] {
    let word = |flag| if flag { "yes" } else { "no" }.to_owned();
    match result {
        Ok(health) => {
            let reason = health.reason.clone().unwrap_or_default();
            [address.clone(), word(health.is_live), word(health.is_ready), reason]
        }
        Err(error) => [address.clone(), "-".to_owned(), "-".to_owned(), error.to_string()],
    }
}

fn json_of(Answer { address, result }: &Answer<Health>) -> Value {
    match result {
        Ok(health) => json!({ "address": address, "health": health }),
        Err(error) => json!({ "address": address, "error": error.to_string() }),
    }
}
