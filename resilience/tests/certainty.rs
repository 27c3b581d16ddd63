//! Retries and breakers with errors that implement `Certainty`.

use std::future::ready;

use quorate_core::Certainty;
use quorate_resilience::CircuitBreaker;
use quorate_resilience::breaker::{self, is_failure};
use quorate_resilience::retry::{Class, Config, Policy, Retry, retry};
use quorate_sim::VirtualTime;

#[derive(Clone, Copy, Debug)]
struct Failed {
    is_definite: bool,
    is_permanent: bool,
}

impl Certainty for Failed {
    fn is_definite(&self) -> bool {
        self.is_definite
    }

    fn is_permanent(&self) -> bool {
        self.is_permanent
    }
}

#[test]
fn errors_decide_about_retries_and_breakers_without_a_match() {
    for (is_definite, is_permanent, is_idempotent, attempts) in [
        (true, false, false, 3),
        (true, true, true, 1),
        (false, false, false, 1),
        (false, false, true, 3),
        (false, true, false, 1),
    ] {
        let error = Failed { is_definite, is_permanent };
        let time = VirtualTime::new();
        let timer = time.timer();
        let config = breaker::Config { minimum_calls: 1, ..breaker::Config::default() };
        let breaker = CircuitBreaker::new(config, ()).unwrap();
        let policy = Policy::new(Config { is_idempotent, ..Config::default() }).unwrap();
        let call = |_| breaker.call(&timer, is_failure, ready(Err::<(), _>(error)));
        let tries = Retry::new(&policy, 7, None);
        let ended = time.run(retry(&timer, tries, None, Class::of, call)).unwrap_err();
        assert_eq!(ended.attempts, attempts, "{error:?}");
        assert_eq!(ended.is_definite(), is_definite, "{error:?}");
        assert_eq!(ended.is_permanent(), is_definite && is_permanent, "{error:?}");
        assert_eq!(breaker.acquire(time.now()).is_ok(), is_permanent, "{error:?}");
    }
}
