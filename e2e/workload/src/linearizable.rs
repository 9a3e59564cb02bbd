//! A linearizability checker for one register in which each value is written only once.
//!
//! That case needs no search (Gibbons and Korach, "Testing Shared Memories", 1997). A write, the
//! reads of its value, the swap that found that value, the reads of the swap's value and so on form
//! a chain, and no other call can take effect inside a chain. A history is linearizable if every
//! call is in a chain, each chain agrees with real time, and no two chains must each precede the
//! other. A longer cycle of chains always contains such a pair.
//!
//! A call with an unknown outcome may take effect at any later time, or never. It is ignored if no
//! call observed its value, because it can always be ordered last.

use std::collections::{BTreeMap, BTreeSet};

/// The effect of a call on the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A read that returned this value.
    Read(i64),
    /// A write of this value.
    Write(i64),
    /// A compare-and-swap that found the first value and wrote the second.
    Swap(i64, i64),
}

impl Action {
    fn required_value(self) -> Option<i64> {
        match self {
            Action::Read(value) | Action::Swap(value, _) => Some(value),
            Action::Write(_) => None,
        }
    }

    fn resulting_value(self) -> Option<i64> {
        match self {
            Action::Write(value) | Action::Swap(_, value) => Some(value),
            Action::Read(_) => None,
        }
    }
}

/// A call that took effect, or may have.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// The effect on the register.
    pub action: Action,
    /// The event number of the invocation.
    pub invoked: u64,
    /// The event number of the completion, or `None` if the outcome is unknown.
    pub completed: Option<u64>,
}

/// Calls that must take effect consecutively.
#[derive(Clone, Copy, Debug)]
struct Chain {
    /// The value that starts the chain.
    value: i64,
    /// The earliest completion among its calls.
    completed: u64,
    /// The latest invocation among its calls.
    invoked: u64,
}

impl Chain {
    /// Appends calls that may take effect in any order among themselves.
    fn append(&mut self, steps: &[Step], value: i64) -> Result<(), String> {
        let completed = steps.iter().filter_map(|step| step.completed).min().unwrap_or(u64::MAX);
        if completed < self.invoked {
            return Err(format!("a call that saw {value} ended before its predecessor began"));
        }
        self.completed = self.completed.min(completed);
        self.invoked = steps.iter().map(|step| step.invoked).fold(self.invoked, u64::max);
        Ok(())
    }

    /// Whether one of its calls ended before one of `other` began.
    fn precedes(&self, other: &Self) -> bool {
        self.completed < other.invoked
    }
}

/// Checks the calls of a register whose first value was `initial`.
///
/// # Errors
///
/// The calls are not linearizable. The message names the values involved.
pub fn check(initial: i64, steps: &[Step]) -> Result<(), String> {
    let steps = drop_unobserved(steps);
    let mut seen_by: BTreeMap<i64, Vec<Step>> = BTreeMap::new();
    let mut written = BTreeSet::from([initial]);
    for step in &steps {
        if let Some(value) = step.action.resulting_value().filter(|value| !written.insert(*value)) {
            return Err(format!("{value} was written twice"));
        }
        if let Some(value) = step.action.required_value() {
            seen_by.entry(value).or_default().push(*step);
        }
    }
    let first = chain(Chain { value: initial, completed: u64::MAX, invoked: 0 }, &mut seen_by)?;
    let mut chains: Vec<Chain> = Vec::new();
    for step in &steps {
        let Action::Write(value) = step.action else { continue };
        let completed = step.completed.unwrap_or(u64::MAX);
        let new = chain(Chain { value, completed, invoked: step.invoked }, &mut seen_by)?;
        // The initial value precedes all others, although no call wrote it.
        let earlier = chains.iter().filter(|old| old.precedes(&new)).chain([&first]);
        if let Some(old) = earlier.copied().find(|old| new.precedes(old)) {
            return Err(format!("{} has to be both before and after {value}", old.value));
        }
        chains.push(new);
    }
    match seen_by.iter().find(|(_, seen)| seen.iter().any(|step| step.completed.is_some())) {
        Some((value, _)) => Err(format!("{value} was read but never written")),
        None => Ok(()),
    }
}

/// Extends a chain with all calls that belong to it, and removes them from `seen_by`.
fn chain(mut chain: Chain, seen_by: &mut BTreeMap<i64, Vec<Step>>) -> Result<Chain, String> {
    let mut next = Some(chain.value);
    while let Some(value) = next {
        let seen = seen_by.remove(&value).unwrap_or_default();
        let (swaps, reads): (Vec<Step>, Vec<Step>) =
            seen.into_iter().partition(|step| step.action.resulting_value().is_some());
        if swaps.len() > 1 {
            return Err(format!("{} swaps found {value}", swaps.len()));
        }
        chain.append(&reads, value)?;
        chain.append(&swaps, value)?;
        next = swaps.first().and_then(|swap| swap.action.resulting_value());
    }
    Ok(chain)
}

/// Repeatedly drops the calls with an unknown outcome whose value no other call observed.
fn drop_unobserved(steps: &[Step]) -> Vec<Step> {
    let mut kept = steps.to_vec();
    loop {
        let seen: BTreeSet<i64> =
            kept.iter().filter_map(|step| step.action.required_value()).collect();
        let before = kept.len();
        kept.retain(|step| {
            let unseen = step.action.resulting_value().is_none_or(|value| !seen.contains(&value));
            step.completed.is_some() || !unseen
        });
        if kept.len() == before {
            return kept;
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    fn step(action: Action, invoked: u64, completed: u64) -> Step {
        Step { action, invoked, completed: Some(completed) }
    }

    fn is_linearizable(steps: &[Step]) -> bool {
        check(0, steps).is_ok()
    }

    #[test]
    fn overlapping_calls_may_come_in_either_order() {
        let write = step(Action::Write(1), 0, 10);
        assert!(is_linearizable(&[write, step(Action::Read(0), 1, 2)]));
        assert!(is_linearizable(&[write, step(Action::Read(1), 1, 2)]));
    }

    #[test]
    fn a_stale_read_is_found() {
        let stale = [
            step(Action::Write(1), 0, 1),
            step(Action::Write(2), 2, 3),
            step(Action::Read(1), 4, 5),
        ];
        assert!(!is_linearizable(&stale));
        let swap = [step(Action::Swap(0, 1), 0, 1), step(Action::Swap(0, 2), 2, 3)];
        assert!(!is_linearizable(&swap));
    }

    #[test]
    fn two_readers_may_not_see_a_write_come_and_go() {
        let flicker = [
            step(Action::Write(1), 0, 100),
            step(Action::Read(1), 1, 2),
            step(Action::Read(0), 3, 4),
        ];
        assert!(!is_linearizable(&flicker));
    }

    #[test]
    fn a_write_of_unknown_outcome_may_take_effect_late_or_never() {
        let info = Step { action: Action::Write(1), invoked: 0, completed: None };
        let late = [info, step(Action::Read(0), 1, 2), step(Action::Read(1), 3, 4)];
        assert!(is_linearizable(&late));
        assert!(is_linearizable(&[info, step(Action::Read(0), 1, 2)]));
        let early = [step(Action::Read(1), 0, 1), Step { invoked: 2, ..info }];
        assert!(!is_linearizable(&early));
        let twice = [
            info,
            step(Action::Read(1), 1, 2),
            step(Action::Write(2), 3, 4),
            step(Action::Read(1), 5, 6),
        ];
        assert!(!is_linearizable(&twice));
    }

    /// Checks linearizability by brute force, trying every order.
    fn has_order(value: i64, steps: &[Step]) -> bool {
        steps.iter().all(|step| step.completed.is_none())
            || steps.iter().enumerate().any(|(n, step)| {
                let is_late =
                    steps.iter().filter_map(|it| it.completed).any(|at| at < step.invoked);
                let rest = [&steps[..n], &steps[n + 1..]].concat();
                !is_late
                    && step.action.required_value().is_none_or(|needed| needed == value)
                    && has_order(step.action.resulting_value().unwrap_or(value), &rest)
            })
    }

    #[test]
    fn small_histories_agree_with_brute_force() {
        let mut linearizable = 0;
        for seed in 0..30_000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut steps, mut values) = (Vec::new(), vec![0]);
            for new in 1..=rng.random_range(2..8) {
                let old = match rng.random_bool(0.05) {
                    true => rng.random_range(0..8),
                    false => values[values.len().saturating_sub(rng.random_range(1..3))],
                };
                let actions = [Action::Read(old), Action::Write(new), Action::Swap(old, new)];
                let action = actions[rng.random_range(0..3)];
                values.extend(action.resulting_value());
                let invoked = new.unsigned_abs() * 2 + rng.random_range(0..8);
                let completed = rng.random_bool(0.85).then(|| invoked + rng.random_range(0..8));
                steps.push(Step { action, invoked, completed });
            }
            assert_eq!(is_linearizable(&steps), has_order(0, &steps), "seed {seed}: {steps:?}");
            linearizable += u32::from(is_linearizable(&steps));
        }
        assert!((5_000..25_000).contains(&linearizable), "{linearizable}");
    }

    /// Simulates a register on which each call takes effect at a random instant within its
    /// duration.
    fn random_history(seed: u64, stale: bool) -> Vec<Step> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut events: Vec<(u64, usize)> = Vec::new();
        let mut spans = Vec::new();
        for n in 0..120 {
            let begin = n as u64 * 10 + rng.random_range(0..30);
            let effect = begin + rng.random_range(1..40);
            spans.push((begin, effect + rng.random_range(1..40)));
            events.push((effect, n));
        }
        events.sort_unstable();
        let mut steps = vec![step(Action::Read(0), 0, 0); events.len()];
        let (mut value, mut older) = (0, 0);
        for (_, n) in events {
            let new = n as i64 + 1;
            let action = match rng.random_range(0..3) {
                0 => Action::Write(new),
                1 => Action::Swap(value, new),
                _ if stale && n > 60 => Action::Read(older),
                _ => Action::Read(value),
            };
            if let Some(new) = action.resulting_value() {
                (older, value) = (value, new);
            }
            steps[n] = step(action, spans[n].0 * 1000 + n as u64, spans[n].1 * 1000 + n as u64);
        }
        steps
    }

    #[test]
    fn random_registers_are_checked_correctly() {
        let mut found = 0;
        for seed in 0..50 {
            assert_eq!(check(0, &random_history(seed, false)), Ok(()), "seed {seed}");
            found += u32::from(!is_linearizable(&random_history(seed, true)));
        }
        // A stale read of an overlapping write is no violation, so not every history has one.
        assert!(found >= 30, "{found}");
    }
}
