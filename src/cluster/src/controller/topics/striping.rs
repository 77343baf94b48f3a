//! Spreads replicas over racks first and brokers second, with the goals of Kafka's `StripedReplicaPlacer`.
//!
//! The brokers form a ring in which racks alternate. In one round each unfenced broker leads one partition, and the
//! brokers after it follow. Every round has a new ring, so the load of a failed broker goes to many others.
//! A broker that its peers cannot reach counts as fenced, unless all are in that state.

use corelog_base::BrokerId;
use corelog_metadata::BrokerRegistration;
use std::collections::BTreeMap;
use twox_hash::XxHash3_64;

#[derive(Clone, Copy)]
struct Candidate {
    id: BrokerId,
    rack: usize,
    fenced: bool,
}

pub struct Stripes {
    /// Unfenced brokers first.
    ring: Vec<Candidate>,
    racks: usize,
    unfenced: usize,
    /// The position of the next leader; at 0 a round begins.
    next: usize,
    seed: u64,
}

impl Stripes {
    pub fn new<'a>(brokers: impl Iterator<Item = &'a BrokerRegistration>, unreachable: &[BrokerId], seed: u64) -> Self {
        let mut racks = BTreeMap::new();
        let candidates = brokers.map(|broker| {
            let new_rack = racks.len();
            Candidate { id: broker.id, rack: *racks.entry(&broker.rack).or_insert(new_rack), fenced: broker.fenced }
        });
        let mut ring: Vec<_> = candidates.collect();
        if ring.iter().any(|broker| !broker.fenced && !unreachable.contains(&broker.id)) {
            ring.iter_mut().for_each(|broker| broker.fenced |= unreachable.contains(&broker.id));
        }
        Self { unfenced: ring.iter().filter(|broker| !broker.fenced).count(), ring, racks: racks.len(), next: 0, seed }
    }

    pub fn begin_round(&mut self) {
        self.next = 0;
    }

    /// The replicas of the next partition, the leader first; or why there are too few brokers.
    pub(crate) fn place(&mut self, factor: usize) -> Result<Vec<BrokerId>, String> {
        if self.unfenced == 0 {
            return Err("All brokers are currently fenced, or have all their log directories cordoned.".into());
        }
        if factor > self.ring.len() {
            return Err(format!(
                "The target replication factor of {factor} cannot be reached because only {} broker(s) are registered \
                 or some brokers have all their log directories cordoned.",
                self.ring.len()
            ));
        }
        if self.next == 0 {
            self.shuffle();
        }
        let mut left = self.ring.clone();
        left.rotate_left(self.next);
        self.next = (self.next + 1) % self.unfenced;
        let mut in_rack = vec![0; self.racks];
        let replicas = std::iter::from_fn(|| {
            let (at, _) = left.iter().enumerate().min_by_key(|(_, broker)| (in_rack[broker.rack], broker.fenced))?;
            let broker = left.remove(at);
            in_rack[broker.rack] += 1;
            Some(broker.id)
        });
        Ok(replicas.take(factor).collect())
    }

    fn shuffle(&mut self) {
        let seed = XxHash3_64::oneshot(&self.seed.to_le_bytes());
        let random = |number: i64| XxHash3_64::oneshot_with_seed(seed, &number.to_le_bytes());
        self.seed = seed;
        self.ring.sort_by_cached_key(|broker| (broker.fenced, random(broker.id.0.into())));
        let mut in_rack = vec![0; self.racks];
        let ranked = self.ring.iter().map(|broker| {
            in_rack[broker.rack] += 1;
            ((broker.fenced, in_rack[broker.rack], random(!(broker.rack as i64)), broker.rack), *broker)
        });
        self.ring = ranked.collect::<BTreeMap<_, _>>().into_values().collect();
    }
}
