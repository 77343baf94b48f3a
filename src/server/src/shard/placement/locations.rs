//! Which core owns a partition, and which partitions are moving.

use super::Placement;
use crate::shard::{Shard, ShardIndex};
use corelog_base::local::Event;
use corelog_base::{IdMap, TopicIdPartition, Uuid};
use std::cell::{Cell, RefCell};
use std::sync::Arc;

/// The owners of all partitions. Immutable and shared by all cores.
#[derive(Clone, Debug)]
pub struct Owners {
    cores: usize,
    /// By partition index. Topics that never moved and indexes beyond the end are on their initial cores.
    moved: IdMap<Uuid, Arc<[u16]>>,
}

impl Owners {
    fn new(cores: usize) -> Self {
        Self { cores: cores.max(1), moved: IdMap::default() }
    }

    /// The core that owns `id`.
    pub fn of(&self, id: &TopicIdPartition) -> ShardIndex {
        let moved = self.moved.get(&id.topic_id).and_then(|owners| owners.get(id.partition as usize));
        moved.map_or_else(|| self.initial(id), |core| ShardIndex(usize::from(*core)))
    }

    /// A topic's partitions are opened on the cores in turn, from one that its id selects.
    fn initial(&self, id: &TopicIdPartition) -> ShardIndex {
        let [a, b, c, d, ..] = id.topic_id.0;
        ShardIndex((u32::from_be_bytes([a, b, c, d]) as usize + id.partition.unsigned_abs() as usize) % self.cores)
    }

    /// The owners after `moves`, without the topics that no longer exist.
    pub(super) fn after(&self, moves: &mut [(TopicIdPartition, ShardIndex)], exists: impl Fn(&Uuid) -> bool) -> Self {
        let mut next = self.clone();
        next.moved.retain(|topic_id, _| exists(topic_id));
        moves.sort_unstable();
        for moves in moves.chunk_by(|a, b| a.0.topic_id == b.0.topic_id) {
            let Some(&(TopicIdPartition { topic_id, partition: last }, _)) = moves.last() else { continue };
            let known = self.moved.get(&topic_id).map_or(0, |owners| owners.len() as i32);
            let owner = |partition| self.of(&TopicIdPartition { topic_id, partition }).0 as u16;
            let mut owners: Vec<u16> = (0..known.max(last + 1)).map(owner).collect();
            moves.iter().for_each(|(id, core)| owners[id.partition as usize] = core.0 as u16);
            next.moved.insert(topic_id, owners.into());
        }
        next
    }
}

/// The partitions of one move, with their destinations.
pub(super) type Moving = IdMap<TopicIdPartition, ShardIndex>;

/// One core's view.
pub struct PartitionLocations {
    owners: RefCell<Arc<Owners>>,
    moving: RefCell<Option<Arc<Moving>>>,
    move_ended: Event,
    holds: Cell<u32>,
    hold_ended: Event,
}

/// No partition changes its core while this exists.
pub struct Hold<'a>(&'a PartitionLocations);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.holds.update(|holds| holds - 1);
        self.0.hold_ended.notify();
    }
}

impl PartitionLocations {
    pub(super) fn new(cores: usize) -> Self {
        Self {
            owners: RefCell::new(Arc::new(Owners::new(cores))),
            moving: RefCell::default(),
            move_ended: Event::default(),
            holds: Cell::new(0),
            hold_ended: Event::default(),
        }
    }

    /// The current owners. Each move replaces the `Arc`.
    pub fn owners(&self) -> Arc<Owners> {
        self.owners.borrow().clone()
    }

    /// Whether `owners` are the current ones.
    pub fn is_current(&self, owners: &Arc<Owners>) -> bool {
        Arc::ptr_eq(&self.owners.borrow(), owners)
    }

    /// Whether one of `ids` is moving, so that nothing may be sent to its owner.
    pub fn is_any_moving(&self, mut ids: impl Iterator<Item = TopicIdPartition>) -> bool {
        self.moving.borrow().as_ref().is_some_and(|moving| ids.any(|id| moving.contains_key(&id)))
    }

    /// Waits while one of `ids` is moving. The caller must call their owners before it awaits anything else.
    pub async fn until_settled(&self, ids: impl Iterator<Item = TopicIdPartition> + Clone) {
        while self.is_any_moving(ids.clone()) {
            self.move_ended.listen().await;
        }
    }

    /// Completes at the end of the next move.
    pub fn next_change(&self) -> impl Future<Output = ()> {
        self.move_ended.listen()
    }

    /// Waits for the current move and prevents further ones, so that a survey of all cores finds each partition once.
    pub async fn hold(&self) -> Hold<'_> {
        while self.moving.borrow().is_some() {
            self.move_ended.listen().await;
        }
        self.holds.update(|holds| holds + 1);
        Hold(self)
    }

    pub(super) async fn until_not_held(&self) {
        while self.holds.get() > 0 {
            self.hold_ended.listen().await;
        }
    }

    /// False if a [`Hold`] forbids it.
    pub(super) fn begin_move(&self, moving: Arc<Moving>) -> bool {
        self.moving.replace(Some(moving));
        self.holds.get() == 0
    }

    pub(super) fn end_move(&self, owners: Arc<Owners>) {
        self.owners.replace(owners);
        self.moving.replace(None);
        self.move_ended.notify();
    }
}

impl Placement {
    /// The core that owns `partition`. Unless it is of an internal topic, wait [until it is settled] before calling that core.
    ///
    /// [until it is settled]: PartitionLocations::until_settled
    pub fn owner_of(&self, partition: &TopicIdPartition) -> ShardIndex {
        self.locations.owners.borrow().of(partition)
    }

    /// The core on which `partition` is opened before any move.
    pub fn initial_owner_of(&self, partition: &TopicIdPartition) -> ShardIndex {
        self.locations.owners.borrow().initial(partition)
    }

    /// For a partition that is not open here: true if a move is the reason.
    pub fn has_moved_away(&self, shard: &Shard, partition: &TopicIdPartition) -> bool {
        let is_elsewhere =
            self.locations.is_any_moving([*partition].into_iter()) || self.owner_of(partition) != shard.index;
        is_elsewhere && shard.borrow_image().partition(partition).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(topic: u8, partition: i32) -> TopicIdPartition {
        let mut topic_id = Uuid::ZERO;
        topic_id.0[3] = topic;
        TopicIdPartition { topic_id, partition }
    }

    fn cores(owners: &Owners, topic: u8) -> Vec<usize> {
        (0..5).map(|partition| owners.of(&id(topic, partition)).0).collect()
    }

    #[test]
    fn a_move_changes_only_the_moved_partitions() {
        let initial = Owners::new(4);
        assert_eq!(cores(&initial, 1), [1, 2, 3, 0, 1]);
        let first = initial.after(&mut [(id(1, 2), ShardIndex(0)), (id(2, 0), ShardIndex(3))], |_| true);
        let second = first.after(&mut [(id(1, 0), ShardIndex(2))], |_| true);
        assert_eq!(cores(&second, 1), [2, 2, 0, 0, 1]);
        assert_eq!(cores(&second, 2), [3, 3, 0, 1, 2]);
        assert_eq!(second.of(&id(1, -1)), initial.of(&id(1, -1)), "clients may send any index");
    }

    #[test]
    fn deleted_topics_are_dropped_with_the_next_move() {
        let first = Owners::new(4).after(&mut [(id(1, 0), ShardIndex(0))], |_| true);
        let second = first.after(&mut [(id(2, 0), ShardIndex(0))], |topic_id| *topic_id == id(2, 0).topic_id);
        assert_eq!(second.moved.len(), 1);
    }

    #[test]
    fn only_the_moving_partitions_are_paused() {
        let locations = PartitionLocations::new(2);
        assert!(locations.begin_move(Arc::new([(id(1, 0), ShardIndex(0))].into_iter().collect())));
        assert!(locations.is_any_moving([id(1, 1), id(1, 0)].into_iter()));
        assert!(!locations.is_any_moving([id(1, 1), id(2, 0)].into_iter()));
        locations.end_move(locations.owners());
        assert!(!locations.is_any_moving([id(1, 0)].into_iter()));
    }
}
