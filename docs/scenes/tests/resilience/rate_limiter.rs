//! Two clients share a server. A batch job sends 100 requests per second for eight seconds.

use quorate_book::{Chart, Color, Picture, assert_stated, contrast};
use quorate_resilience::Quota;
use quorate_resilience::rate::Keyed;

use super::{MILLI, at, color_of, steps};

#[test]
fn a_quota_leaves_capacity_for_other_clients() {
    contrast("rate-limiter", ["First come, first served", "A quota for each client"], scene);
}

#[derive(Default)]
struct Client {
    sent: u32,
    served_by_second: [u32; 16],
}

impl Client {
    fn served(&self) -> u32 {
        self.served_by_second.iter().sum()
    }
}

fn scene(has_quota: bool) -> Picture {
    let [user, batch] = run(has_quota);
    let holds = user.served() == user.sent;
    let mut chart = Chart::new("seconds", 16.0, "served requests per second", 24.0);
    chart.period("the batch job runs", Color::Orange, 4.0..12.0);
    chart.level("capacity", CAPACITY.into());
    chart.line("batch job", Color::Purple, steps(&batch.served_by_second, 1.0));
    chart.line("user", Color::Blue, steps(&user.served_by_second, 1.0));
    chart.mark("", color_of(holds), [8.5, user.served_by_second[8].into()]);
    chart.finish(holds, format!("the user gets {} of {} answers", user.served(), user.sent))
}

fn run(has_quota: bool) -> [Client; 2] {
    let quotas = Keyed::<str>::new(Quota::new(5, 1000 * MILLI, 10).unwrap(), 100, 1).unwrap();
    let mut user = Client::default();
    let mut batch = Client::default();
    let mut load = [0; 16];
    for now in (0..16_000).step_by(10) {
        let second = now as usize / 1000;
        let mut request = |name: &str, client: &mut Client| {
            client.sent += 1;
            let is_admitted = !has_quota || quotas.check(at(now), name, 1).is_ok();
            if is_admitted && load[second] < CAPACITY {
                load[second] += 1;
                client.served_by_second[second] += 1;
            }
        };
        if now % 250 == 0 {
            request("user", &mut user);
        }
        if (4..12).contains(&second) {
            request("batch", &mut batch);
        }
    }
    [user, batch]
}

#[test]
fn the_page_states_the_cost() {
    let [_, batch] = run(true);
    assert_stated("rate-limiter", &format!("{} of its {} requests", batch.served(), batch.sent));
}

/// In requests per second.
const CAPACITY: u32 = 20;
