//! Exhaustive models of the record. Both run the real code on every order of a bounded set of
//! events: `ballots` that of the agreement, and `stages` that of the changes above it.

mod ballots;
mod stages;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::rc::Rc;

/// Gives each distinct value a number, so that states are cheap to copy and to compare.
struct Table<T> {
    values: RefCell<Vec<Rc<T>>>,
    numbers: RefCell<BTreeMap<Rc<T>, usize>>,
}

impl<T: Clone + Ord> Table<T> {
    /// The number 0 stands for `first`.
    fn new(first: T) -> Self {
        let table = Self { values: RefCell::default(), numbers: RefCell::default() };
        table.number(first);
        table
    }

    fn number(&self, value: T) -> usize {
        let value = Rc::new(value);
        let mut values = self.values.borrow_mut();
        *self.numbers.borrow_mut().entry(Rc::clone(&value)).or_insert_with(|| {
            values.push(value);
            values.len() - 1
        })
    }

    fn get(&self, number: usize) -> Rc<T> {
        Rc::clone(&self.values.borrow()[number])
    }

    /// Returns the number of the edited value.
    fn edit(&self, number: usize, edit: impl FnOnce(&mut T)) -> usize {
        let mut value = T::clone(&self.get(number));
        edit(&mut value);
        self.number(value)
    }
}

trait Model {
    type State: Copy + Ord;
    type Event: Copy + Debug;

    fn events(&self, state: &Self::State) -> Vec<Self::Event>;

    /// Fails with the law that `event` breaks.
    fn apply(&self, state: &mut Self::State, event: Self::Event) -> Result<(), &'static str>;
}

/// Returns all reachable states. Panics with the shortest history that breaks a law.
fn explore<M: Model>(model: &M, first: M::State) -> BTreeSet<M::State> {
    // For each state but the first, the number of its predecessor and the event between them.
    let mut steps = vec![None];
    let mut seen = BTreeSet::from([first]);
    let mut queue = VecDeque::from([(first, 0)]);

    while let Some((state, number)) = queue.pop_front() {
        for event in model.events(&state) {
            let mut next = state;
            if let Err(law) = model.apply(&mut next, event) {
                let mut history = vec![event];
                let mut at = number;
                while let Some((former, event)) = steps[at] {
                    history.insert(0, event);
                    at = former;
                }
                panic!("{law}, after {history:?}");
            }

            if next != state && seen.insert(next) {
                queue.push_back((next, steps.len()));
                steps.push(Some((number, event)));
            }
        }
    }
    println!("{} states", seen.len());
    seen
}
