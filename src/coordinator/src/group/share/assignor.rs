//! The "simple" share assignor (`SimpleAssignor`): every partition has somebody, every member something, loads are
//! even, and who has a partition keeps it where that allows it.

use super::Partitions;
use corelog_base::Uuid;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// What a member wants and has.
#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// The topics it wants that exist.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// Its last target.
    pub before: Partitions,
}

type Place = (Uuid, i32);

/// Beyond so many pairs of member and set of topics, the target would not fit into a batch.
const PAIRS_MAX: usize = 20_000;

/// Assigns the `assignable` partitions. Topics that have the same subscribers are divided among those together.
pub fn assign(members: &BTreeMap<Arc<str>, Wish>, assignable: &Partitions) -> BTreeMap<Arc<str>, Partitions> {
    let wishes = Vec::from_iter(members.values());
    let mut subscriptions: BTreeMap<&BTreeSet<Uuid>, Vec<usize>> = BTreeMap::new();
    for (member, wish) in wishes.iter().enumerate() {
        subscriptions.entry(&wish.topics).or_default().push(member);
    }
    let classes = by_subscriptions(subscriptions.keys().copied(), assignable);
    let members_of = Vec::from_iter(subscriptions.into_values());
    let is_sparse = classes.keys().flatten().map(|at| members_of[*at].len()).sum::<usize>() > PAIRS_MAX;
    let mut assigned = vec![Partitions::new(); wishes.len()];
    for (class, places) in classes {
        let mut subscribers = Vec::from_iter(class.into_iter().flat_map(|at| &members_of[at]).copied());
        if is_sparse {
            // Only those who have nothing yet share a partition.
            subscribers.sort_by_key(|member| assigned[*member].len());
            subscribers.truncate(places.len().max(subscribers.partition_point(|member| assigned[*member].is_empty())));
        }
        let before = Vec::from_iter(subscribers.iter().map(|member| &wishes[*member].before));
        for (member, places) in subscribers.into_iter().zip(among(&before, &places)) {
            for (topic, partition) in places {
                assigned[member].entry(topic).or_default().insert(partition);
            }
        }
    }
    members.keys().cloned().zip(assigned).collect()
}

/// The partitions in order, by the indexes of the subscriptions that include their topic.
fn by_subscriptions<'a>(
    subscriptions: impl Iterator<Item = &'a BTreeSet<Uuid>>,
    assignable: &Partitions,
) -> BTreeMap<Vec<usize>, Vec<Place>> {
    let mut of_topic: HashMap<Uuid, Vec<usize>> = HashMap::new();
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

/// Shares `places` among the members that had `before`: each place as many members as even loads ask for.
fn among(before: &[&Partitions], places: &[Place]) -> Vec<BTreeSet<Place>> {
    if places.is_empty() {
        return Vec::new();
    }
    // So many members to a partition.
    let sharing = before.len().div_ceil(places.len()).max(1);
    let total = sharing * places.len();
    let wanted = |index: usize| total / before.len() + usize::from(index < total % before.len());
    let mut holders: BTreeMap<Place, usize> = places.iter().map(|place| (*place, 0)).collect();
    let mut own: Vec<BTreeSet<Place>> = Vec::with_capacity(before.len());
    let topics = places[0].0..=places[places.len() - 1].0;
    for (index, before) in before.iter().enumerate() {
        let mut kept = BTreeSet::new();
        for (topic, partitions) in before.range(topics.clone()) {
            for place in partitions.iter().map(|partition| (*topic, *partition)) {
                match holders.get_mut(&place) {
                    Some(count) if *count < sharing && kept.len() < wanted(index) => {
                        *count += 1;
                        kept.insert(place);
                    }
                    _ => {}
                }
            }
        }
        own.push(kept);
    }
    // The places with the fewest members are given away first.
    let mut free: BTreeSet<(usize, Place)> =
        holders.into_iter().filter(|(_, count)| *count < sharing).map(|(place, count)| (count, place)).collect();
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
            topics: Arc::new([TOPIC].into()),
            before: before.get(id).cloned().unwrap_or_default(),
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
                Wish { topics: Arc::new(topics.iter().map(id).collect()), ..Wish::default() },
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
