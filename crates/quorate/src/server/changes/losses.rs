//! Finds out what would be lost with a draining host.
//!
//! The host itself is asked first, and hands over what it can. Then each other host judges its own
//! copies. A part that no host can judge counts as a loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::NodeId;

use crate::server::admin::{List, Request};
use crate::server::record::{Record, Removal, Version, Wish, describe};
use crate::server::{Attached, Members, Part, Risk, Shared};

/// The question what would be lost with `node`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Inquiry {
    pub(crate) node: NodeId,
    /// The version of the record under which `node` drains.
    pub(crate) version: Version,
    /// Empty for all parts.
    pub(crate) parts: BTreeSet<String>,
    /// The parts in which `node` has found nothing to lose.
    pub(crate) drained: BTreeSet<String>,
}

/// The answer of one part at one host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Statement {
    pub(crate) part: String,
    pub(crate) rule: Members,
    pub(crate) risk: Risk,
}

/// The texts are keyed by the names of their parts.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) losses: BTreeMap<String, String>,
    /// Whether one of the losses does not pass by itself.
    is_final: bool,
    /// The reasons for which even a forced removal would never end.
    impossible: BTreeMap<String, String>,
}

/// Why a removal cannot go on.
pub(super) struct Objection {
    pub(super) text: String,
    /// Whether it does not pass by itself.
    pub(super) is_final: bool,
}

/// The answers of the hosts, or `None` for those that have given none.
type Statements = BTreeMap<NodeId, Option<Vec<Statement>>>;

impl Findings {
    pub(super) fn check(&self, removal: Removal) -> Result<(), Objection> {
        if !self.impossible.is_empty() {
            return Err(Objection { text: describe(&self.impossible), is_final: true });
        }
        if removal == Removal::Safe && !self.losses.is_empty() {
            let text = format!("{}; force gives that up", describe(&self.losses));
            return Err(Objection { text, is_final: self.is_final });
        }
        Ok(())
    }
}

impl Shared {
    /// Examines all parts, or only the one that is named. The findings last only if `record` lets
    /// `node` drain.
    pub(super) async fn find_losses(
        self: &Arc<Self>,
        record: &Record,
        node: NodeId,
        only: Option<&str>,
    ) -> Findings {
        let parts = only.into_iter().map(str::to_owned).collect();
        let mut inquiry = Inquiry { node, version: record.version, parts, drained: [].into() };
        let own = self.inquire(node, &inquiry).await;
        let drained = own.iter().flatten().filter(|it| it.risk == Risk::Safe);
        inquiry.drained = drained.map(|it| it.part.clone()).collect();

        let others = &record.listed() - &[node].into();
        let answers = join_all(others.iter().map(|other| self.inquire(*other, &inquiry))).await;
        let mut statements: Statements = others.into_iter().zip(answers).collect();
        statements.insert(node, own);

        // The answers may have brought news of further parts.
        self.reconcile().await;
        let catalog = self.context.catalog.lock().clone();
        let mut names: BTreeSet<&str> = catalog.names_at(node).collect();
        names.extend(statements.values().flatten().flatten().map(|it| it.part.as_str()));
        names.retain(|name| only.is_none_or(|only| only == *name));

        let mut findings = Findings::default();
        for name in names {
            let is_local = catalog.local_parts().any(|it| it.name == name && it.node == node);
            let risk = judge(&statements, name, node, is_local);
            findings.is_final |= matches!(risk, Risk::Final(_));
            let (list, text) = match risk {
                Risk::Safe => continue,
                // The part need not be checked if `node` cannot have any of its data.
                Risk::Unsure(_) if catalog.excludes(name, node) => continue,
                Risk::Unsure(text) | Risk::Loss(text) | Risk::Final(text) => {
                    (&mut findings.losses, text)
                }
                Risk::Impossible(text) => (&mut findings.impossible, text),
            };
            // The record stores the text as words on one line.
            list.insert(name.to_owned(), Vec::from_iter(text.split_whitespace()).join(" "));
        }
        findings
    }

    /// Lets the parts of this host answer.
    pub(crate) async fn answer_inquiry(&self, inquiry: &Inquiry) -> Result<Vec<Statement>, String> {
        // After a restart, only the stored record keeps this host from taking work again.
        let is_subject = inquiry.node == self.context.config.node;
        if is_subject && self.agreement().record.version != inquiry.version {
            return Err("it has not stored the removal".to_owned());
        }

        let mut parts = self.attached();
        parts.retain(|it| inquiry.parts.is_empty() || inquiry.parts.contains(it.part.name()));
        let statements = parts.iter().map(async |attached| {
            let judging = attached.judge(inquiry);
            let risk = self.context.runtime.within(JUDGE_WITHIN, judging).await;
            let late = || Risk::Unsure(format!("it hangs at {}", attached.part.node()));
            Statement {
                part: attached.part.name().to_owned(),
                rule: attached.part.0.kind.members,
                risk: risk.unwrap_or_else(late),
            }
        });
        Ok(join_all(statements).await)
    }

    async fn inquire(self: &Arc<Self>, host: NodeId, inquiry: &Inquiry) -> Option<Vec<Statement>> {
        if host != self.context.config.node {
            self.exchange_with(host).await?;
        }
        let request = Request::Inquire { inquiry: inquiry.clone() };
        self.call::<List<_>>(host, &request, 2 * JUDGE_WITHIN).await.ok().map(|list| list.0)
    }
}

impl Attached {
    async fn judge(&self, inquiry: &Inquiry) -> Risk {
        let Self { part, operations } = self;
        let Inquiry { node, drained, .. } = inquiry;
        let own = part.node();
        // Each copy knows the fixed members, whichever host leaves, and even after it has stopped.
        if part.0.kind.members == Members::Fixed && !part.0.hold.is_held() {
            return operations.loss_without(*node, false).await;
        }
        // An outsider is held for good, and has never had data.
        if part.0.hold.is_outsider() && own == *node {
            return Risk::Safe;
        }
        if self.exit_result().is_some() {
            return Risk::Unsure(format!("it has stopped at {own}: restart that host"));
        }
        if let Some(reason) = part.hold_reason().filter(|_| !part.serves_while_held()) {
            return Risk::Unsure(format!("it is held at {own}: {reason}"));
        }

        if own != *node {
            return self.judge_peer(*node, drained.contains(part.name())).await;
        }
        match part.check_directory() {
            Ok(()) => operations.drain().await,
            Err(risk) => risk,
        }
    }

    async fn judge_peer(&self, node: NodeId, has_drained: bool) -> Risk {
        let Self { part, operations } = self;
        let own = part.node();
        if part.0.kind.members == Members::Managed {
            let members = operations.members().await.filter(|members| members.contains_key(&own));
            let Some(members) = members else {
                return Risk::Unsure(format!("{own} is not a member"));
            };
            // This copy may have missed the addition, so the record must exclude `node` too.
            let is_wanted = matches!(part.wish_for(node), Some(Wish::In(_) | Wish::Leaving(_)));
            if !members.contains_key(&node) && !is_wanted {
                return Risk::Safe;
            }
        }
        operations.loss_without(node, has_drained).await
    }
}

impl Part {
    /// Fails if a local part runs without its latest directory, whose open work it cannot see.
    fn check_directory(&self) -> Result<(), Risk> {
        let directory = self.0.directory.lock().clone();
        if directory.is_some_and(|it| it.rollback().is_some()) {
            let text = "its directory is an old copy: start the host on the latest one";
            return Err(Risk::Final(text.to_owned()));
        }
        Ok(())
    }
}

/// Combines the statements about the part `name`. `is_local` says that `node` has its own.
fn judge(statements: &Statements, name: &str, node: NodeId, is_local: bool) -> Risk {
    let of_host = |host: &NodeId| statements.get(host)?.as_ref()?.iter().find(|it| it.part == name);
    let all = Vec::from_iter(statements.keys().filter_map(of_host));
    let others = Vec::from_iter(statements.keys().filter(|it| **it != node).filter_map(of_host));

    // The variants are ordered by their weight.
    let worst = |some: &[&Statement]| some.iter().map(|it| it.risk.clone()).max();
    if let Some(certain @ (Risk::Loss(_) | Risk::Final(_) | Risk::Impossible(_))) = worst(&all) {
        return certain;
    }

    let unchecked = |host: NodeId| {
        let cause = match statements.get(&host) {
            Some(Some(_)) => "has not opened it",
            _ => "does not answer",
        };
        Risk::Unsure(format!("it cannot be checked, because {host} {cause}"))
    };
    let risk_of =
        |host: NodeId| of_host(&host).map_or_else(|| unchecked(host), |it| it.risk.clone());
    let has_answered = statements.get(&node).is_some_and(Option::is_some);

    if is_local {
        return risk_of(node);
    }
    match all.first().map(|statement| statement.rule) {
        // A silent host may have opened its own without telling the others.
        Some(Members::Local) if !has_answered => unchecked(node),
        Some(Members::Local | Members::Stateless) => Risk::Safe,
        // Any host may have an open transaction with `node`.
        Some(Members::AllHosts) => {
            statements.keys().map(|host| risk_of(*host)).max().unwrap_or(Risk::Safe)
        }
        // All copies have the same members, so even that of `node` may answer.
        Some(Members::Fixed) if all.iter().any(|it| it.risk == Risk::Safe) => Risk::Safe,
        // Only a host that stays can confirm that it has the data.
        Some(Members::Managed) if others.iter().any(|it| it.risk == Risk::Safe) => Risk::Safe,
        Some(Members::Fixed | Members::Managed) | None => worst(&others).unwrap_or_else(|| {
            Risk::Unsure(format!(
                "no other host runs it: start one, or run `quorate retire {name}` if it is unused"
            ))
        }),
    }
}

/// Enough for a part to hand over its last writes, or to wait out a few election timeouts.
const JUDGE_WITHIN: Duration = Duration::from_secs(10);
