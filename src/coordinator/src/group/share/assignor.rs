//! The "simple" share assignor (`SimpleAssignor`): every partition has somebody, every member something, loads are
//! even, and who has a partition keeps it where that allows it.

use super::Partitions;
use crate::group::work::count_work;
use corelog_base::{IdMap, Uuid};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;

/// What a member wants and has.
#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// The topics it wants that exist.
    pub topics: Rc<BTreeSet<Uuid>>,
    /// Its last target.
    pub before: Rc<Partitions>,
}

type Place = (Uuid, i32);

/// Beyond so many pairs of member and set of topics, the target would not fit into a batch.
const PAIRS_MAX: usize = 20_000;

/// Assigns the `assignable` partitions. Topics that have the same subscribers are divided among those together.
pub fn assign(members: &BTreeMap<Arc<str>, Wish>, assignable: &Partitions) -> BTreeMap<Arc<str>, Partitions> {
    let wishes = Vec::from_iter(members.values());
    let members_of = members_by_subscription(&wishes);
    let classes = by_subscriptions(members_of.iter().map(|members| &*wishes[members[0]].topics), assignable);
    let previous = previous_by_class(&wishes, &classes);
    let is_sparse = classes.keys().flatten().map(|at| members_of[*at].len()).sum::<usize>() > PAIRS_MAX;
    let mut assigned = vec![Partitions::new(); wishes.len()];
    for ((class, places), previous) in classes.into_iter().zip(previous) {
        let mut subscribers = Vec::from_iter(class.into_iter().flat_map(|at| &members_of[at]).copied());
        if is_sparse {
            // Only those who have nothing yet share a partition.
            subscribers.sort_by_key(|member| assigned[*member].len());
            subscribers.truncate(places.len().max(subscribers.partition_point(|member| assigned[*member].is_empty())));
        }
        let before =
            Vec::from_iter(subscribers.iter().map(|member| previous.get(member).map_or(&[][..], Vec::as_slice)));
        for (member, own) in subscribers.into_iter().zip(among(&before, places.len())) {
            for (topic, partition) in own.into_iter().map(|at| places[at]) {
                assigned[member].entry(topic).or_default().insert(partition);
            }
        }
    }
    members.keys().cloned().zip(assigned).collect()
}

/// The members of each subscription. These are in the order of their topics, which stays as members come and go.
fn members_by_subscription(wishes: &[&Wish]) -> Vec<Vec<usize>> {
    let mut sharing: HashMap<_, Vec<usize>> = HashMap::new();
    for (member, wish) in wishes.iter().enumerate() {
        sharing.entry(Rc::as_ptr(&wish.topics)).or_default().push(member);
    }
    let mut by_topics: BTreeMap<Vec<u128>, Vec<usize>> = BTreeMap::new();
    for members in sharing.into_values() {
        let topics = wishes[members[0]].topics.iter().map(|id| u128::from_be_bytes(id.0));
        count_work(topics.len());
        by_topics.entry(topics.collect()).or_default().extend(members);
    }
    by_topics.values_mut().for_each(|members| members.sort_unstable());
    by_topics.into_values().collect()
}

/// For each class and member, the indexes of the class's partitions that the last target gave to the member.
fn previous_by_class(wishes: &[&Wish], classes: &BTreeMap<Vec<usize>, Vec<Place>>) -> Vec<IdMap<usize, Vec<usize>>> {
    let mut positions: IdMap<Place, (usize, usize)> = IdMap::default();
    for (class, places) in classes.values().enumerate() {
        positions.extend(places.iter().enumerate().map(|(at, place)| (*place, (class, at))));
    }
    let mut previous = vec![IdMap::<usize, Vec<usize>>::default(); classes.len()];
    for (member, wish) in wishes.iter().enumerate() {
        let places = wish.before.iter().flat_map(|(topic, all)| all.iter().map(|partition| (*topic, *partition)));
        for (class, at) in places.filter_map(|place| positions.get(&place)) {
            previous[*class].entry(member).or_default().push(*at);
        }
    }
    previous
}

/// The partitions in order, by the indexes of the subscriptions that include their topic.
fn by_subscriptions<'a>(
    subscriptions: impl Iterator<Item = &'a BTreeSet<Uuid>>,
    assignable: &Partitions,
) -> BTreeMap<Vec<usize>, Vec<Place>> {
    let mut of_topic: IdMap<Uuid, Vec<usize>> = IdMap::default();
    for (subscription, topics) in subscriptions.enumerate() {
        topics.iter().for_each(|topic| of_topic.entry(*topic).or_default().push(subscription));
    }
    let mut classes: BTreeMap<Vec<usize>, Vec<Place>> = BTreeMap::new();
    for (topic, class) in BTreeMap::from_iter(of_topic) {
        let partitions = assignable.get(&topic).into_iter().flatten();
        classes.entry(class).or_default().extend(partitions.map(|partition| (topic, *partition)));
    }
    classes
}

/// Shares so many `places` among the members that had `before`: each place as many members as even loads ask for.
fn among(before: &[&[usize]], places: usize) -> Vec<BTreeSet<usize>> {
    if places == 0 {
        return Vec::new();
    }
    // So many members to a partition.
    let sharing = before.len().div_ceil(places).max(1);
    let total = sharing * places;
    let wanted = |index: usize| total / before.len() + usize::from(index < total % before.len());
    let mut holders = vec![0; places];
    let mut own: Vec<BTreeSet<usize>> = Vec::with_capacity(before.len());
    for (index, before) in before.iter().enumerate() {
        let mut kept = BTreeSet::new();
        for &place in *before {
            if holders[place] < sharing && kept.len() < wanted(index) {
                holders[place] += 1;
                kept.insert(place);
            }
        }
        own.push(kept);
    }
    // The places with the fewest members are given away first.
    let mut free: BTreeSet<(usize, usize)> =
        holders.into_iter().zip(0..).filter(|(count, _)| *count < sharing).collect();
    for (index, own) in own.iter_mut().enumerate() {
        while own.len() < wanted(index) {
            let Some(&(count, place)) = free.iter().find(|(_, place)| !own.contains(place)) else { break };
            free.remove(&(count, place));
            if count + 1 < sharing {
                free.insert((count + 1, place));
            }
            own.insert(place);
        }
    }
    // Rounding may leave a place to nobody: the member with the least takes it.
    for (_, place) in free.iter().filter(|(count, _)| *count == 0) {
        if let Some(least) = own.iter_mut().min_by_key(|own| own.len()) {
            least.insert(*place);
        }
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid([1; 16]);

    fn members(n: usize, before: &BTreeMap<Arc<str>, Partitions>) -> BTreeMap<Arc<str>, Wish> {
        let wish = |id: &Arc<str>| Wish {
            topics: Rc::new([TOPIC].into()),
            before: before.get(id).cloned().unwrap_or_default().into(),
        };
        (0..n).map(|i| Arc::<str>::from(format!("m{i:02}"))).map(|id| (id.clone(), wish(&id))).collect()
    }

    fn run(n: usize, partitions: i32, before: &BTreeMap<Arc<str>, Partitions>) -> BTreeMap<Arc<str>, Partitions> {
        assign(&members(n, before), &[(TOPIC, (0..partitions).collect())].into())
    }

    fn loads(assigned: &BTreeMap<Arc<str>, Partitions>) -> (usize, usize) {
        let sizes: Vec<usize> = assigned.values().map(|p| p.values().map(BTreeSet::len).sum()).collect();
        (sizes.iter().copied().min().unwrap_or(0), sizes.iter().copied().max().unwrap_or(0))
    }

    #[test]
    fn every_partition_and_every_member_is_served_evenly() {
        for members in 1..12 {
            for partitions in 1..12 {
                let assigned = run(members, partitions, &BTreeMap::new());
                let held: BTreeSet<i32> = assigned.values().flat_map(|p| p.values().flatten()).copied().collect();
                assert_eq!(held.len(), partitions as usize, "{members} members, {partitions} partitions");
                let (least, most) = loads(&assigned);
                assert!(least >= 1 || members > partitions as usize, "{members} members, {partitions} partitions");
                assert!(least >= 1 && most - least <= 1, "{members}, {partitions}: {least} to {most}");
            }
        }
    }

    /// Checks that every partition and member is served, and returns the number of assigned partitions.
    fn assigned_count(subscriptions: impl Iterator<Item = Vec<u128>>, partitions: impl Fn(u128) -> i32) -> usize {
        let (id, mut assignable, mut members) =
            (|topic: &u128| Uuid(topic.to_be_bytes()), Partitions::new(), BTreeMap::new());
        for (member, topics) in subscriptions.enumerate() {
            assignable.extend(topics.iter().map(|topic| (id(topic), (0..partitions(*topic)).collect())));
            members.insert(
                member.to_string().into(),
                Wish { topics: Rc::new(topics.iter().map(id).collect()), ..Wish::default() },
            );
        }
        let (mut served, mut count) = (Partitions::new(), 0);
        for (member, own) in assign(&members, &assignable) {
            assert!(!own.is_empty() && own.keys().all(|topic| members[&member].topics.contains(topic)));
            count += own.values().map(BTreeSet::len).sum::<usize>();
            own.into_iter().for_each(|(topic, partitions)| served.entry(topic).or_default().extend(partitions));
        }
        assert_eq!(served, assignable);
        count
    }

    #[test]
    fn different_subscriptions_divide_their_common_topics() {
        let with_own_topic = (0..135).map(|member| (0..30).chain([100 + member]).collect());
        assert_eq!(assigned_count(with_own_topic, |topic| if topic < 30 { 60 } else { 1 }), 30 * 60 + 135);
        let all_but_one = (0..200).map(|member| (0..200).filter(|topic| *topic != member).collect());
        assert!(assigned_count(all_but_one, |_| 1) <= 400);
    }

    #[test]
    fn who_has_a_partition_keeps_it() {
        let before = run(2, 4, &BTreeMap::new());
        let after = run(3, 4, &before);
        for (id, own) in &before {
            let kept = own[&TOPIC].intersection(&after[id][&TOPIC]).count();
            assert!(kept >= 1, "{id} keeps some of {own:?}: {after:?}");
        }
        assert_eq!(run(3, 4, &after), after, "nothing changes: nothing moves");
    }

    #[test]
    fn topics_nobody_wants_or_that_have_not_begun_are_left_out() {
        let none = assign(&members(2, &BTreeMap::new()), &BTreeMap::new());
        assert!(none.values().all(BTreeMap::is_empty) && none.len() == 2);
        let other = assign(&members(1, &BTreeMap::new()), &[(Uuid([2; 16]), [0].into())].into());
        assert!(other.values().all(BTreeMap::is_empty));
    }
}
