use super::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;

/// A broker whose partitions have a fixed demand, and whose cores pay for each topic that wakes them.
struct Model {
    cores: usize,
    /// For each topic: the core and the demand of each partition.
    topics: Vec<Vec<(usize, f64)>>,
    wake_cost: f64,
}

impl Model {
    fn new(cores: usize, topics: &[(usize, f64)]) -> Self {
        let topic = |(first, &(partitions, demand)): (usize, &(usize, f64))| {
            (0..partitions).map(|index| ((first + index) % cores, demand / partitions as f64)).collect()
        };
        Self { cores, topics: topics.iter().enumerate().map(topic).collect(), wake_cost: 0.0 }
    }

    fn loads(&self) -> Vec<CoreLoad> {
        let mut cores = vec![CoreLoad::default(); self.cores];
        for (topic, partitions) in self.topics.iter().enumerate() {
            let mut parts: BTreeMap<usize, (f64, usize)> = BTreeMap::new();
            for (core, demand) in partitions {
                let part = parts.entry(*core).or_insert((self.wake_cost, 0));
                *part = (part.0 + demand, part.1 + 1);
            }
            for (core, (load, partitions)) in parts {
                let topic_id = Uuid((topic as u128).to_be_bytes());
                let traffic = (load * 1e5) as u64;
                cores[core].topics.push(TopicLoad { topic_id, load, traffic, partitions, active: partitions });
                cores[core].load += load;
                cores[core].partitions += partitions;
            }
        }
        for core in &mut cores {
            let demand = core.load.max(1.0);
            core.load /= demand;
            core.topics.iter_mut().for_each(|topic| topic.load /= demand);
        }
        cores
    }

    /// One round. Returns how many partitions moved.
    fn step(&mut self) -> usize {
        let mut moves = spread(&mut self.loads());
        if moves.is_empty() {
            moves = gather(&mut self.loads());
        }
        let mut assigned = Vec::new();
        for order in moves {
            let topic = u128::from_be_bytes(order.topic_id.0) as usize;
            let there = self.topics[topic].iter().enumerate().filter(|(_, (core, _))| *core == order.from.0);
            let partitions = there.map(|(index, (_, demand))| ((topic, index), (demand * 1e7) as u32));
            assigned.extend(order.assign(partitions.collect()));
        }
        assigned.iter().for_each(|((topic, index), to)| self.topics[*topic][*index].0 = to.0);
        assigned.len()
    }

    /// The rounds until nothing moves.
    fn settle(&mut self) -> usize {
        (0..100).find(|_| self.step() == 0).expect("partitions keep moving")
    }

    fn scale(&mut self, factor: f64) {
        self.topics.iter_mut().flatten().for_each(|(_, demand)| *demand *= factor);
    }

    fn cores_of(&self, topic: usize) -> BTreeSet<usize> {
        self.topics[topic].iter().map(|(core, _)| *core).collect()
    }

    fn highest_load(&self) -> f64 {
        self.loads().iter().map(|core| core.load).fold(0.0, f64::max)
    }
}

#[test]
fn a_light_topic_gathers_on_the_last_core_although_waking_inflates_its_load() {
    for cores in [2, 16, 64, 128] {
        let mut model = Model { wake_cost: 0.007, ..Model::new(cores, &[(256, 0.15)]) };
        assert!(model.settle() <= 3, "{cores} cores");
        assert_eq!(model.cores_of(0), [cores - 1].into());
    }
}

#[test]
fn a_topic_that_is_light_only_once_it_is_gathered_gathers() {
    let mut model = Model { wake_cost: 0.1, ..Model::new(2, &[(100, 0.15)]) };
    model.settle();
    assert_eq!(model.cores_of(0), [1].into());
}

#[test]
fn a_burst_that_needs_all_cores_gets_them_in_three_rounds_and_leaves_them_again() {
    for cores in [2, 16, 64, 128] {
        let mut model = Model::new(cores, &[(1024, 0.01)]);
        model.settle();
        model.scale(100.0 * cores as f64);
        (0..3).for_each(|_| _ = model.step());
        assert_eq!(model.cores_of(0).len(), cores);
        model.scale(0.01 / cores as f64);
        model.settle();
        assert_eq!(model.cores_of(0).len(), 1);
    }
}

#[test]
fn a_medium_topic_gets_the_cores_that_it_needs() {
    let mut model = Model::new(64, &[(256, 2.0)]);
    model.settle();
    assert!((4..=8).contains(&model.cores_of(0).len()), "{:?}", model.cores_of(0));
    assert!(model.highest_load() <= OVERLOADED);
}

#[test]
fn many_light_topics_end_on_one_core_each_when_waking_keeps_all_cores_busy() {
    let mut model = Model { wake_cost: 0.0015, ..Model::new(64, &[(64, 0.02); 200]) };
    model.settle();
    assert!((0..200).all(|topic| model.cores_of(topic).len() == 1));
    assert!(model.loads().iter().filter(|core| core.load > 0.0).count() <= 16);
}

#[test]
fn two_hot_partitions_part_and_one_stays() {
    let mut model = Model::new(8, &[(1, 0.01), (1, 0.01)]);
    model.settle();
    assert_eq!(model.cores_of(0), model.cores_of(1));
    model.scale(200.0);
    assert_eq!((model.step(), model.step()), (1, 0));
    assert_ne!(model.cores_of(0), model.cores_of(1));
}

#[test]
fn gathering_respects_its_bounds() {
    let mut large = Model::new(64, &[(100_000, 0.1)]);
    large.settle();
    assert!(large.loads().iter().all(|core| core.partitions <= GATHERED_PARTITIONS_MAX));
    assert!(large.cores_of(0).len() <= 12);
    assert_eq!(Model::new(4, &[(8, 0.0001)]).step(), 0, "too little traffic");
    let mut cores = Model::new(4, &[(8, 0.1)]).loads();
    cores[0].is_cooling_down = true;
    assert_eq!(gather(&mut cores), []);
}

#[test]
fn constant_load_settles() {
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let cores = [2, 5, 16, 64][random.random_range(0..4)];
        let topic = |_| (random.random_range(1..200), random.random_range(0.0..1.0f64).powi(4) * 3.0);
        let mut model = Model::new(cores, &(0..1 + seed % 20).map(topic).collect::<Vec<_>>());
        for factor in [0.05, 20.0, 0.3] {
            model.scale(factor);
            assert!((0..60).any(|_| model.step() == 0), "seed {seed}, factor {factor}");
        }
    }
}

#[test]
fn partitions_are_divided_by_their_traffic() {
    let order = TopicMove { topic_id: Uuid::ZERO, from: ShardIndex(0), to: vec![(ShardIndex(1), 0.5)] };
    let mut leaving = order.assign(vec![('a', 300), ('b', 900), ('c', 300), ('d', 200)]);
    leaving.sort_unstable();
    assert_eq!(leaving, ['a', 'c', 'd'].map(|partition| (partition, ShardIndex(1))));
    assert_eq!(TopicMove::whole(Uuid::ZERO, 0, 1).assign(vec![('a', 9), ('b', 0)]).len(), 2);
}

#[test]
fn a_saturated_core_with_few_partitions_gives_each_a_core() {
    for (cores, partitions) in [16, 64].into_iter().flat_map(|cores| (2..10).map(move |it| (cores, it))) {
        let mut model = Model::new(cores, &[(partitions, 0.01)]);
        model.settle();
        model.scale(100.0 * partitions as f64);
        model.step();
        assert_eq!(model.cores_of(0).len(), partitions, "{cores} cores");
    }
}

#[test]
fn a_partition_stays_if_its_move_would_only_swap_the_loads_of_two_cores() {
    let mut cores = Model::new(2, &[(5, 1.3)]).loads();
    // Noise of the measurement.
    cores[1].load -= 0.02;
    assert_eq!(spread(&mut cores), []);
}
