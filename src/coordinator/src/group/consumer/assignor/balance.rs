//! One topic among members of different loads.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

/// How many partitions each member has.
pub struct Loads(Vec<usize>);

impl Loads {
    /// Nobody has any.
    pub fn new(members: usize) -> Self {
        Self(vec![0; members])
    }
}

/// A topic, its subscribers, and who has which partition.
pub struct Topic {
    subscribers: Vec<usize>,
    owners: Vec<Option<usize>>,
}

impl Topic {
    /// A topic nobody asks for yet.
    pub fn new(partitions: usize) -> Self {
        Self { subscribers: Vec::new(), owners: vec![None; partitions] }
    }

    /// A member asks for it.
    pub fn subscribe(&mut self, member: usize) {
        self.subscribers.push(member);
    }

    /// A member had the partition and keeps it, unless somebody else has it or it does not exist.
    pub fn keep(&mut self, partition: i32, member: usize, loads: &mut Loads) {
        let owner = usize::try_from(partition).ok().and_then(|index| self.owners.get_mut(index));
        if let Some(owner @ None) = owner {
            *owner = Some(member);
            loads.0[member] += 1;
        }
    }

    /// Makes those who kept a partition subscribers, where not all who ask for the topic were added.
    pub fn subscribe_owners(&mut self) {
        self.subscribers.extend(self.owners.iter().flatten());
        self.subscribers.sort_unstable();
        self.subscribers.dedup();
    }

    pub fn partition_count(&self) -> usize {
        self.owners.len()
    }

    /// The steps of one round of balancing, roughly.
    pub fn work(&self) -> usize {
        self.subscribers.len() + self.owners.len()
    }

    /// True when its partitions can move.
    pub fn is_shared(&self) -> bool {
        self.subscribers.len() >= 2
    }

    /// Topics with most partitions for each subscriber come first, then those with fewer subscribers.
    pub fn before(&self, other: &Self) -> Ordering {
        let (mine, theirs) = (self.subscribers.len(), other.subscribers.len());
        let ratio = (other.owners.len() * mine).cmp(&(self.owners.len() * theirs));
        ratio.then_with(|| mine.cmp(&theirs))
    }

    /// Every free partition goes to the subscriber that has least.
    pub fn fill(&mut self, loads: &mut Loads) {
        if !self.owners.contains(&None) {
            return;
        }
        let mut queue = BinaryHeap::from_iter(self.with_loads(loads).map(Reverse));
        for owner in self.owners.iter_mut().filter(|owner| owner.is_none()) {
            let Some(Reverse((load, member))) = queue.pop() else { return };
            *owner = Some(member);
            loads.0[member] = load + 1;
            queue.push(Reverse((load + 1, member)));
        }
    }

    /// Moves partitions from those who have most to those who have least; returns how many.
    pub fn balance(&mut self, loads: &mut Loads) -> usize {
        // Most topics are balanced already, and that shows without sorting their subscribers.
        let most = self.owners.iter().flatten().map(|owner| loads.0[*owner]).max().unwrap_or(0);
        if self.with_loads(loads).all(|(load, _)| most <= load + 1) {
            return 0;
        }
        let mut owned = Vec::from_iter(self.owners.iter().zip(0..).filter_map(|(owner, at)| Some(((*owner)?, at))));
        owned.sort_unstable();
        // The highest load only falls and the lowest only rises. So no member both gives and takes, and neither heap
        // needs the changes of the other.
        let by_owner = owned.chunk_by(|a: &(usize, usize), b| a.0 == b.0);
        let mut givers = BinaryHeap::from_iter(by_owner.map(|own| (loads.0[own[0].0], own)));
        let mut takers = BinaryHeap::from_iter(self.with_loads(loads).map(Reverse));
        let mut moved = 0;
        while let (Some((most, [rest @ .., (giver, partition)])), Some(Reverse((least, taker)))) =
            (givers.pop(), takers.pop())
            && most > least + 1
        {
            self.owners[*partition] = Some(taker);
            (loads.0[*giver], loads.0[taker]) = (most - 1, least + 1);
            takers.push(Reverse((least + 1, taker)));
            if !rest.is_empty() {
                givers.push((most - 1, rest));
            }
            moved += 1;
        }
        moved
    }

    /// Its partitions and their owners.
    pub fn owners(&self) -> impl Iterator<Item = (i32, usize)> + '_ {
        (0..).zip(&self.owners).filter_map(|(partition, owner)| Some((partition, (*owner)?)))
    }

    fn with_loads(&self, loads: &Loads) -> impl Iterator<Item = (usize, usize)> {
        self.subscribers.iter().map(|member| (loads.0[*member], *member))
    }
}
