//! The buttons of the page: faults, and changes of the configuration.

use std::fmt;
use std::time::Duration;

use hyper::StatusCode;
use quorate::coordination::Txn;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::Shop;
use super::children::Condition;
use super::data::check_tier;
use super::network::Link;
use super::state::Cause;
use crate::clients::RATE_MAX;
use crate::config::{RECOMMENDATIONS_FLAG, RECOMMENDER_ROUTES, SHOP_ROUTES};
use crate::http::Problem;
use crate::plan::{Name, Tier, Zone};
use crate::proxy::{CANARY, Rule, STABLE};

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum Action {
    Kill {
        target: Target,
    },
    Suspend {
        target: Target,
    },
    Slow {
        target: Target,
    },
    Cut {
        target: Target,
    },
    /// Restarts, resumes and connects.
    Heal {
        target: Target,
    },
    /// 0 percent end the canary.
    Canary(Canary),
    Flag {
        name: Flag,
        is_on: bool,
    },
    Inject(Injection),
    Rate {
        rate: u32,
    },
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq)]
#[serde(try_from = "String")]
pub(crate) enum Target {
    Process(Name),
    Tier(Tier),
    Zone(Zone),
    All,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Canary {
    pub(crate) percent: u8,
    #[serde(default)]
    pub(crate) is_failing: bool,
    #[serde(default)]
    pub(crate) is_sticky: bool,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Flag {
    Recommendations,
}

/// The faults that the sidecars inject into calls to the recommender.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Injection {
    delay_ms: u32,
    delay_percent: u8,
    abort_percent: u8,
}

impl Shop {
    pub(crate) async fn act(&self, action: Action) -> Result<(), Problem> {
        match action {
            Action::Kill { target } => {
                for name in target.processes() {
                    self.children.lock().kill(name);
                }
            }
            Action::Suspend { target } => {
                for name in target.processes() {
                    self.children.lock().suspend(name);
                }
            }
            Action::Slow { target } => self.set_links(target, Link::Slow),
            Action::Cut { target } => self.set_links(target, Link::Cut),
            Action::Heal { target } => self.heal(target)?,
            Action::Canary(canary) => self.set_canary(canary).await?,
            Action::Flag { name: Flag::Recommendations, is_on } => {
                let _turn = self.configuring.lock().await;
                self.configure(put(Txn::new(), RECOMMENDATIONS_FLAG, &is_on)).await?;
                self.view.lock().hides_recommendations = !is_on;
            }
            Action::Inject(injection) => self.inject(injection).await?,
            Action::Rate { rate } if rate <= RATE_MAX => self.clients.set_rate(rate),
            Action::Rate { .. } => {
                return Err(Problem::bad_request(format_args!("a rate is at most {RATE_MAX}")));
            }
        }
        self.note(action.to_string(), Cause::Action);
        Ok(())
    }

    /// Lasting data may have the routes of a canary that no longer runs.
    pub(super) async fn reset_configuration(&self) -> Result<(), Problem> {
        let mut reset = put(Txn::new(), RECOMMENDATIONS_FLAG, &true);
        for key in [SHOP_ROUTES, RECOMMENDER_ROUTES] {
            reset = put(reset, key, &[Rule::to(STABLE)]);
        }
        self.configure(reset).await
    }

    fn set_links(&self, target: Target, link: Link) {
        self.network.change(|faults| {
            if let Target::Zone(zone) = target {
                faults.zones.insert(zone, link);
            } else {
                faults.processes.extend(target.processes().into_iter().map(|name| (name, link)));
            }
        });
    }

    fn heal(&self, target: Target) -> Result<(), Problem> {
        let names = target.processes();
        self.network.change(|faults| {
            faults.processes.retain(|name, _| !names.contains(name));
            faults.zones.retain(|zone, _| target != Target::All && target != Target::Zone(*zone));
        });
        let is_failing = self.view.lock().canary.is_some_and(|canary| canary.is_failing);
        let mut result = Ok(());
        for name in names {
            let condition = self.children.lock().condition(name);
            match condition {
                Condition::Killed | Condition::Failed => {
                    if let Err(problem) = self.start(name, is_failing) {
                        // The other processes are healed all the same.
                        result = Err(problem);
                    }
                }
                // A signal from outside may have suspended it too.
                _ => self.children.lock().resume(name),
            }
        }
        result
    }

    fn start(&self, name: Name, is_canary_failing: bool) -> Result<(), Problem> {
        check_tier(&self.data, name.tier)
            .map_err(|lost| Problem::new(StatusCode::CONFLICT, lost))?;
        let mut settings = self.wiring.settings(name).clone();
        settings.is_failing = name.tier == Tier::Canary && is_canary_failing;
        self.children.lock().start(&settings).map_err(Problem::unavailable)
    }

    async fn set_canary(&self, canary: Canary) -> Result<(), Problem> {
        check_percent(canary.percent)?;
        let _turn = self.configuring.lock().await;
        let processes = [Tier::Canary, Tier::CanarySidecar].map(Tier::processes).concat();
        let running = self.view.lock().canary;
        if canary.percent == 0 {
            self.configure(put(Txn::new(), SHOP_ROUTES, &[Rule::to(STABLE)])).await?;
            self.view.lock().canary = None;
            // The balancer learns of the routes by its watch, and has requests in progress.
            sleep(DRAIN).await;
            self.remove(&processes);
            return Ok(());
        }
        let is_new = running.is_none_or(|running| running.is_failing != canary.is_failing);
        if is_new {
            for name in &processes {
                self.start(*name, canary.is_failing)?;
            }
            let mut view = self.view.lock();
            view.canary = view.canary.map(|old| Canary { is_failing: canary.is_failing, ..old });
        }
        let began = Instant::now();
        while is_new && !self.view.lock().is_canary_up() && began.elapsed() < CANARY_WITHIN {
            sleep(Duration::from_millis(100)).await;
        }
        if let Err(problem) = self.configure(put(Txn::new(), SHOP_ROUTES, &canary.rules())).await {
            if running.is_none() {
                self.remove(&processes);
            }
            return Err(problem);
        }
        self.view.lock().canary = Some(canary);
        Ok(())
    }

    fn remove(&self, processes: &[Name]) {
        for name in processes {
            self.children.lock().remove(*name);
        }
        self.network.change(|faults| faults.processes.retain(|name, _| !processes.contains(name)));
    }

    async fn inject(&self, injection: Injection) -> Result<(), Problem> {
        let Injection { delay_ms, delay_percent, abort_percent } = injection;
        check_percent(delay_percent.max(abort_percent))?;
        let rule = Rule { delay_ms, delay_percent, abort_percent, ..Rule::to(STABLE) };
        let _turn = self.configuring.lock().await;
        self.configure(put(Txn::new(), RECOMMENDER_ROUTES, &[rule])).await?;
        self.view.lock().injection = injection;
        Ok(())
    }

    async fn configure(&self, change: Txn) -> Result<(), Problem> {
        let Err(error) = self.config.txn(change).await else { return Ok(()) };
        let advice = "heal two processes of the tier config, and try again";
        Err(Problem::unavailable(format_args!("the change is not confirmed: {advice} ({error})")))
    }
}

impl Canary {
    fn rules(self) -> [Rule; 2] {
        let percent = u32::from(self.percent);
        let headers = [("x-canary".to_owned(), "always".to_owned())].into();
        let split = Rule {
            weights: [(STABLE.to_owned(), 100 - percent), (CANARY.to_owned(), percent)].into(),
            sticky_by: self.is_sticky.then(|| "x-client".to_owned()),
            ..Rule::default()
        };
        [Rule { headers, ..Rule::to(CANARY) }, split]
    }
}

impl Target {
    fn processes(self) -> Vec<Name> {
        let is_meant = |name: &Name| match self {
            Self::Process(process) => *name == process,
            Self::Tier(tier) => name.tier == tier,
            Self::Zone(zone) => name.zone == Some(zone),
            Self::All => true,
        };
        Name::all().into_iter().filter(is_meant).collect()
    }
}

impl TryFrom<String> for Target {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let processes = Name::all().into_iter().map(Self::Process);
        let groups = Tier::ALL.map(Self::Tier).into_iter().chain(Zone::ALL.map(Self::Zone));
        let mut targets = processes.chain(groups).chain([Self::All]);
        let target = targets.find(|target| target.to_string() == text);
        target.ok_or("a target looks like cache-a, cache, zone-a or all")
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process(name) => name.fmt(f),
            Self::Tier(tier) => f.write_str(tier.as_str()),
            Self::Zone(zone) => write!(f, "zone-{}", zone.as_str()),
            Self::All => f.write_str("all"),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill { target } => write!(f, "kill {target}"),
            Self::Suspend { target } => write!(f, "suspend {target}"),
            Self::Slow { target } => write!(f, "slow down {target}"),
            Self::Cut { target } => write!(f, "cut off {target}"),
            Self::Heal { target } => write!(f, "heal {target}"),
            Self::Canary(Canary { percent: 0, .. }) => f.write_str("end the canary"),
            Self::Canary(Canary { percent, is_failing, .. }) => {
                let kind = if *is_failing { "failing" } else { "healthy" };
                write!(f, "send {percent} % to a {kind} canary")
            }
            Self::Flag { is_on, .. } => {
                write!(f, "turn the recommendations {}", if *is_on { "on" } else { "off" })
            }
            Self::Inject(Injection { delay_ms, delay_percent, abort_percent }) => write!(
                f,
                "delay {delay_percent} % of the recommendations by {delay_ms} ms, and abort \
                 {abort_percent} %"
            ),
            Self::Rate { rate } => write!(f, "send {rate} requests a second"),
        }
    }
}

fn put(change: Txn, key: &str, value: &impl Serialize) -> Txn {
    change.put(key, serde_json::to_vec(value).expect("all keys of a setting are texts"))
}

fn check_percent(percent: u8) -> Result<(), Problem> {
    if percent > 100 {
        return Err(Problem::bad_request("a percentage is at most 100"));
    }
    Ok(())
}

/// A canary in a zone that is cut off never comes up. It gets its routes anyway.
const CANARY_WITHIN: Duration = Duration::from_secs(5);
const DRAIN: Duration = Duration::from_millis(500);
