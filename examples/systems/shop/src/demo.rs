//! `--demo`: a plan of faults under load, and an audit at the end.

use std::time::Duration;

use quorate_systems::{Failure, say};
use tokio::time::{Instant, sleep};

use crate::clients::Receipt;
use crate::console::{Action, Canary, Console, Shop, Target};
use crate::database::{Answer, Query};
use crate::ledger::{Audit, OrderState};
use crate::plan::{Name, Tier};

/// Prints each second once it has ended.
struct Table<'a> {
    shop: &'a Shop,
    next_second: u64,
    last_event: u64,
}

pub(crate) async fn run(console: &Console) -> Result<(), Failure> {
    let shop = console.shop();
    let last_event = shop.events().last().map_or(0, |event| event.number);
    let mut table = Table { shop, next_second: shop.clients.second() + 1, last_event };
    say("second  offered  good  degraded  failed  p99 ms  events");
    table.follow(3).await;
    cause_faults(&mut table).await?;

    let canary = Canary { percent: 10, is_failing: true, is_sticky: false };
    table.act(Action::Canary(canary), 5).await?;
    let ejection = shop.ejection();
    table.act(Action::Canary(Canary { percent: 0, ..canary }), 2).await?;
    if let Some(ejection) = ejection {
        let (reached, requests) = (ejection.reached, ejection.requests);
        say(format_args!("\n{reached} of {requests} requests reached {}", ejection.name));
    }
    conclude(shop).await
}

async fn cause_faults(table: &mut Table<'_>) -> Result<(), Failure> {
    let heal = Action::Heal { target: Target::All };

    let target = table.zone_of_primary().await?;
    table.act(Action::Kill { target }, 6).await?;
    table.act(heal, 4).await?;

    table.act(Action::Kill { target: Target::Tier(Tier::Cache) }, 2).await?;
    table.act(Action::Kill { target: Target::Tier(Tier::Recommender) }, 2).await?;
    table.act(heal, 3).await?;

    // Longer than the lock lasts, so that the scheduler resumes with an old token.
    let target = Target::Process(table.leader_of(Tier::Scheduler).await?);
    table.act(Action::Suspend { target }, 0).await?;
    let worker = Target::Process(Tier::Worker.processes()[0]);
    table.act(Action::Suspend { target: worker }, 9).await?;
    table.act(heal, 2).await?;

    let target = table.zone_of_primary().await?;
    table.act(Action::Slow { target }, 4).await?;
    table.act(Action::Cut { target }, 7).await?;
    table.act(heal, 4).await
}

impl Table<'_> {
    async fn act(&mut self, action: Action, seconds: u64) -> Result<(), Failure> {
        self.shop.act(action).await.map_err(|problem| problem.text)?;
        self.follow(seconds).await;
        Ok(())
    }

    async fn follow(&mut self, seconds: u64) {
        let end = self.shop.clients.second() + seconds;
        while self.next_second < end {
            sleep(POLL).await;
            self.print();
        }
    }

    async fn leader_of(&mut self, tier: Tier) -> Result<Name, Failure> {
        for _ in 0..LEADER_WITHIN_SECONDS {
            match self.shop.leader_of(tier) {
                Some(leader) => return Ok(leader),
                None => self.follow(1).await,
            }
        }
        Err(format!("the tier {} has no leader", tier.as_str()).into())
    }

    async fn zone_of_primary(&mut self) -> Result<Target, Failure> {
        let primary = self.leader_of(Tier::Database).await?;
        Ok(primary.zone.map_or(Target::Process(primary), Target::Zone))
    }

    fn print(&mut self) {
        for sample in self.shop.clients.samples() {
            if sample.second < self.next_second {
                continue;
            }
            self.next_second = sample.second + 1;
            let mut events = self.shop.events();
            events.retain(|event| event.number > self.last_event && event.second <= sample.second);
            self.last_event = events.last().map_or(self.last_event, |event| event.number);
            let texts: Vec<_> = events.into_iter().map(|event| event.text).collect();
            let line = format!(
                "{:6}  {:7}  {:4}  {:8}  {:6}  {:6.0}  {}",
                sample.second,
                sample.offered,
                sample.good,
                sample.degraded,
                sample.failed,
                sample.p99_ms,
                texts.join("; ")
            );
            say(line.trim_end());
        }
    }
}

async fn conclude(shop: &Shop) -> Result<(), Failure> {
    shop.clients.set_rate(0);
    let receipts = shop.clients.receipts();
    let audit = final_audit(shop).await?;
    let mut lost = 0;
    for receipt in &receipts {
        if !is_finished(shop, receipt).await? {
            lost += 1;
        }
    }
    let Audit { shipped, cancelled, open, wrong_shipments, duplicates, .. } = audit;
    let missed_writes = shop.clients.missed_writes();
    let old_prices = shop.clients.old_prices();
    say(format_args!(
        "\nmoney   {} at the start, {} at the end",
        audit.money_at_start, audit.money
    ));
    say(format_args!(
        "goods   {} delivered, {} in stock or sent",
        audit.goods_delivered, audit.goods
    ));
    say(format_args!(
        "orders  {} acknowledged; {shipped} shipped, {cancelled} cancelled, {open} open",
        receipts.len()
    ));
    say(format_args!(
        "        lost {lost}, twice {duplicates}, not shipped once {wrong_shipments}"
    ));
    say(format_args!(
        "tokens  {} used; writes with an old token: {} refused, {} accepted",
        audit.tokens, audit.fenced_writes, audit.old_token_writes
    ));
    say(format_args!("reads   own writes missed {missed_writes}, old prices {old_prices}"));
    if !audit.is_clean() || open + lost + missed_writes + old_prices > 0 {
        return Err("the shop has broken a promise".into());
    }
    if receipts.is_empty() {
        return Err("no order was placed, so the run proves nothing: raise --rate".into());
    }
    say("\nmoney constant, each order shipped once, no write with an old token");
    Ok(())
}

/// Waits until the workers have finished all orders, or until the time is over.
async fn final_audit(shop: &Shop) -> Result<Audit, Failure> {
    let began = Instant::now();
    loop {
        sleep(Duration::from_secs(1)).await;
        let audit = shop.audit().await;
        if audit.as_ref().is_ok_and(|audit| audit.open == 0) || began.elapsed() > DRAIN_WITHIN {
            return audit;
        }
    }
}

async fn is_finished(shop: &Shop, receipt: &Receipt) -> Result<bool, Failure> {
    let read = shop.database.read(receipt.index, Query::Order(receipt.number)).await?;
    let Answer::Order(Some(order)) = read.answer else { return Ok(false) };
    Ok(order.request.key == receipt.key.to_string() && order.state() != OrderState::Open)
}

const POLL: Duration = Duration::from_millis(50);
const LEADER_WITHIN_SECONDS: u32 = 30;
const DRAIN_WITHIN: Duration = Duration::from_secs(60);
