//! Matching many names with a bound on the effort.
//!
//! The automaton is built while it is used. A byte costs one look-up if its transition is known, and otherwise as much
//! as the two states are large. `.*a.{200}` needs a new state for nearly every byte, and the library's own search
//! cannot be stopped, so the transitions are made and counted here.

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::{Anchored, Input};
use std::collections::HashMap;

/// The effort that one pattern may take for all names together, in bytes of states that are read or written.
pub const EFFORT_MAX: u64 = 250_000_000;

/// What a name counts for in [`Matcher::cost`], besides one for each byte that is read.
const NAME_COST: u64 = 10;

/// A pattern has used up its effort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooExpensive;

/// Matches names against one pattern.
pub struct Matcher<'a> {
    dfa: &'a DFA,
    cache: Cache,
    state_bytes: HashMap<LazyStateID, usize>,
    effort: u64,
    effort_max: u64,
    reading_cost: u64,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(dfa: &'a DFA, effort_max: u64) -> Self {
        Self { dfa, cache: dfa.create_cache(), state_bytes: HashMap::new(), effort: 0, effort_max, reading_cost: 0 }
    }

    /// Whether the whole of `name` matches.
    pub fn matches(&mut self, name: &str) -> Result<bool, TooExpensive> {
        let (dfa, input) = (self.dfa, Input::new(name).anchored(Anchored::Yes));
        self.reading_cost += NAME_COST;
        let mut state = self.counted(None, |cache| dfa.start_state_forward(cache, &input).ok())?;
        for byte in name.bytes() {
            // The pattern ends with the end of the text, so only a state that cannot match is tagged before.
            if state.is_tagged() {
                return Ok(false);
            }
            self.reading_cost += 1;
            state = match dfa.next_state_untagged(&self.cache, state, byte) {
                known if !known.is_unknown() => known,
                _ => self.counted(Some(state), |cache| dfa.next_state(cache, state, byte).ok())?,
            };
        }
        // This transition is made once for a state, which was counted when it was reached.
        Ok(!state.is_tagged() && self.counted(None, |cache| dfa.next_eoi_state(cache, state).ok())?.is_match())
    }

    /// The effort so far, and that of reading the names.
    pub fn cost(&self) -> u64 {
        self.effort + self.reading_cost
    }

    /// Makes a transition, and counts the state that it adds. With `from` it is a new one, and counts both its states.
    fn counted(
        &mut self,
        from: Option<LazyStateID>,
        transition: impl FnOnce(&mut Cache) -> Option<LazyStateID>,
    ) -> Result<LazyStateID, TooExpensive> {
        let (clears, bytes) = (self.cache.clear_count(), self.cache.memory_usage());
        let to = transition(&mut self.cache).ok_or(TooExpensive)?;
        let mut added = self.cache.memory_usage().saturating_sub(bytes);
        let largest = self.dfa.get_nfa().states().len();
        if self.cache.clear_count() != clears {
            self.state_bytes.clear();
            added = largest;
        }
        if added > 0 {
            self.state_bytes.entry(to).or_insert(added);
        }
        let bytes_of = |state: LazyStateID| match state.is_dead() {
            true => 0,
            false => self.state_bytes.get(&state).copied().unwrap_or(largest),
        };
        self.effort += from.map_or(added, |from| bytes_of(from) + bytes_of(to)) as u64;
        if self.effort > self.effort_max { Err(TooExpensive) } else { Ok(to) }
    }
}
