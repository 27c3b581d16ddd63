//! Deeply nested values.

use super::*;

values! {
    enum Filter {
        Leaf,
        Not(Box<Self>),
    }

    #[serde(tag = "type")]
    enum Tagged {
        Leaf,
        Not { inner: Box<Self>, note: Option<String> },
    }

    struct List {
        next: Option<Box<Self>>,
    }

    /// Adds no nesting level, but still consumes stack.
    struct Chain(Option<Box<Self>>);
}

fn filter(levels: usize) -> Filter {
    (0..levels).fold(Filter::Leaf, |inner, _| Filter::Not(Box::new(inner)))
}

fn list(levels: usize) -> List {
    (1..levels).fold(List { next: None }, |next, _| List { next: Some(Box::new(next)) })
}

/// Encodes `value` on a stack as small as that of a tokio worker.
fn command<T: Value + Sync>(value: &T) -> Result<Bytes, EncodeError> {
    on_stack(2 << 20, || encode(value))
}

#[test]
fn a_command_that_is_too_deep_is_refused_on_a_small_stack() {
    on_stack(STACK_BYTES, || {
        for levels in [1025, 10_000] {
            let error = command(&filter(levels)).unwrap_err().to_string();
            assert!(error.contains("`Not.Not.") && error.contains("1024 levels"), "{error}");
            assert!(error.len() < 200, "{error}");
        }
        let chain = (0..200_000).fold(Chain(None), |next, _| Chain(Some(Box::new(next))));
        assert!(command(&chain).unwrap_err().to_string().contains("stack"));
    });
}

#[test]
fn a_command_within_the_limit_is_accepted_on_a_small_stack() {
    fn check<T: Value + Sync>(value: &T) {
        let bytes = command(value).unwrap();
        assert!(decode_command::<T>(&bytes, no_migration).unwrap() == *value);
    }
    on_stack(STACK_BYTES, || {
        check(&filter(1024));
        check(&list(1024));
        let not = |inner, _| Tagged::Not { inner: Box::new(inner), note: None };
        for levels in [23, 1023] {
            check(&(0..levels).fold(Tagged::Leaf, not));
        }
    });
}

#[test]
fn the_depth_of_states_has_a_limit() {
    on_stack(STACK_BYTES, || {
        let state = list(16_384);
        let bytes = snapshot(&state).unwrap();
        assert!(decode_state::<List>(&bytes, no_migration).unwrap() == state);
        let error = snapshot(&list(16_385)).unwrap_err().to_string();
        assert!(error.contains("16384 levels"), "{error}");
    });
}

#[test]
fn deep_values_of_the_first_release_are_read() {
    on_stack(STACK_BYTES, || {
        let command = filter(10_000);
        let read = decode_command::<Filter>(&released_bytes(&command), no_migration);
        assert!(read.unwrap() == command);
        let state = list(20_000);
        assert!(decode_state::<List>(&released_bytes(&state), no_migration).unwrap() == state);
    });
}
