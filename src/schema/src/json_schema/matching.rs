//! Pairs the branches of two combined schemas, as many as possible.

use std::collections::VecDeque;

/// The left items that a maximum bipartite matching leaves out. `fits` returns `None` to end the search.
pub(super) fn unmatched(
    left_count: usize,
    right_count: usize,
    mut fits: impl FnMut(usize, usize) -> Option<bool>,
) -> Option<Vec<usize>> {
    let mut left_of: Vec<Option<usize>> = vec![None; right_count];
    let mut right_of: Vec<Option<usize>> = vec![None; left_count];
    // For a right item: the search that reached it, and the left item from which it did.
    let mut reached = vec![(usize::MAX, 0); right_count];
    // Branches mostly keep their order, so a search begins behind the last match.
    let mut first = 0;
    for start in 0..left_count {
        let mut queue = VecDeque::from([start]);
        let mut free = None;
        'search: while let Some(left) = queue.pop_front() {
            for right in (first..right_count).chain(0..first) {
                if fits(left, right)? && reached[right].0 != start {
                    reached[right] = (start, left);
                    let Some(owner) = left_of[right] else {
                        (free, first) = (Some(right), right + 1);
                        break 'search;
                    };
                    queue.push_back(owner);
                }
            }
        }
        while let Some(right) = free {
            let left = reached[right].1;
            left_of[right] = Some(left);
            free = right_of[left].replace(right);
        }
    }
    Some((0..left_count).filter(|&left| right_of[left].is_none()).collect())
}
