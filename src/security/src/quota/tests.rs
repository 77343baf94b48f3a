//! Quotas in virtual time.

use super::QuotaType::{ControllerMutation, Fetch, Produce, Request};
use super::bucket::DEBT_MAX;
use super::registry::{BUCKETS_MAX, EXPIRY, NAME_BYTES_MAX, OVERFLOW_BUCKETS_MAX};
use super::*;
use corelog_base::Instant;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::sync::Arc;
use std::time::Duration;

const START: Instant = Instant(1 << 60);
const SECOND: Duration = Duration::from_secs(1);
const WINDOW: QuotaWindow = QuotaWindow { samples: 11, sample: SECOND };

fn at(seconds: u32) -> Instant {
    START.plus(SECOND * seconds)
}

/// Entities are written `user=alice,client-id`; a type without a name is the default.
fn rules(quota_type: QuotaType, quotas: &[(&str, f64)]) -> QuotaRules {
    let component = |text: &str| match text.split_once('=') {
        Some((entity_type, name)) => (entity_type.to_owned(), Some(name.to_owned())),
        None => (text.to_owned(), None),
    };
    let entities: Vec<Vec<_>> = quotas.iter().map(|(entity, _)| entity.split(',').map(component).collect()).collect();
    QuotaRules::new(entities.iter().zip(quotas).map(|(entity, (_, value))| (&entity[..], quota_type.key(), *value)))
}

fn registry(quota_type: QuotaType, quotas: &[(&str, f64)]) -> QuotaRegistry {
    let registry = QuotaRegistry::new(WINDOW, WINDOW);
    registry.set_rules(rules(quota_type, quotas), START);
    registry
}

fn producer(registry: &QuotaRegistry, user: &str, client_id: &str) -> Option<Arc<Bucket>> {
    registry.of_client(user, client_id, START).get(Produce).cloned()
}

#[test]
fn the_most_specific_quota_applies_and_decides_who_shares_it() {
    let order = [
        ("user=alice,client-id=app", 1.0),
        ("user=alice,client-id", 2.0),
        ("user=alice", 3.0),
        ("user,client-id=app", 4.0),
        ("user,client-id", 5.0),
        ("user", 6.0),
        ("client-id=app", 7.0),
        ("client-id", 8.0),
    ];
    for (first, (entity, rate)) in order.iter().enumerate() {
        let registry = registry(Produce, &order[first..]);
        let own = producer(&registry, "alice", "app").unwrap();
        let shares = |user, id| producer(&registry, user, id).is_some_and(|other| Arc::ptr_eq(&own, &other));
        assert_eq!(own.rate(), *rate, "{entity}");
        assert!(shares("alice", "app"), "{entity}");
        assert_eq!(shares("alice", "other"), !entity.contains("client-id"), "{entity}");
        assert_eq!(shares("bob", "app"), !entity.contains("user"), "{entity}");
        assert!(registry.of_client("alice", "app", START).get(Fetch).is_none());
    }
    assert_eq!(producer(&registry(Produce, &order), "alice", "").unwrap().rate(), 3.0);
    assert!(producer(&registry(Produce, &order[6..]), "alice", "").is_none());
}

/// Connections that send whenever they are not paused, each with a slightly stale clock, as on different cores.
#[test]
fn greedy_connections_get_their_quota_within_five_percent_over_thirty_seconds() {
    for seed in 0..30 {
        let mut random = StdRng::seed_from_u64(seed);
        let quota_type = [Produce, Fetch, Request][seed as usize % 3];
        let rate = 10u64.pow(random.random_range(4..10));
        let bucket = Bucket::new(quota_type, rate as f64, WINDOW);
        let mut next = vec![START; random.random_range(1..=32)];
        let size_max = rate / next.len() as u64 / random.random_range(1..10);
        let mut by_second = [0; 90];
        loop {
            let now = next.iter_mut().min().unwrap();
            let Some(sum) = by_second.get_mut(now.since(START).as_secs() as usize) else { break };
            let size = random.random_range(1..=size_max);
            *sum += size;
            let pause = bucket.charge(size, Instant(now.0 - random.random_range(0..1_000_000)));
            *now = now.plus(pause).plus_ms(random.random_range(1..20));
        }
        // Pauses for request time are too short to repay the advance at once.
        for from in [0].into_iter().chain(25..=60) {
            let share = by_second[from..from + 30].iter().sum::<u64>() as f64 / (30 * rate) as f64;
            assert!((0.95..=1.05).contains(&share), "seed {seed}, from second {from}: {share}");
        }
    }
}

#[test]
fn no_charge_is_lost_between_threads() {
    let bucket = Bucket::new(Produce, 1000.0, WINDOW);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..50_000).for_each(|_| _ = bucket.charge(1, START)));
        }
    });
    assert_eq!(bucket.throttle_time(START), SECOND * 190);
}

#[test]
fn an_idle_client_may_burst_for_the_window_and_no_longer() {
    for (samples, seconds, burst) in [(11, 1, 10), (3, 5, 10), (2, 1, 1), (1, 2, 2)] {
        let bucket = Bucket::new(Produce, 100.0, QuotaWindow { samples, sample: SECOND * seconds });
        for now in [START, at(3600)] {
            assert_eq!(bucket.charge(100 * burst, now), Duration::ZERO);
            assert_eq!(bucket.charge(200, now), SECOND * 2);
        }
    }
}

#[test]
fn a_throttled_client_that_stalls_may_only_catch_up() {
    let bucket = Bucket::new(Produce, 100.0, WINDOW);
    bucket.charge(2000, START);
    assert_eq!(bucket.charge(500, at(22)), SECOND * 3);
}

#[test]
fn a_client_below_its_quota_is_never_throttled() {
    for (interval_ms, bytes) in [(10, 9), (1000, 700), (10_000, 8000)] {
        let bucket = Bucket::new(Produce, 1000.0, WINDOW);
        assert!((0..10_000).all(|n| bucket.charge(bytes, START.plus_ms(n * interval_ms)).is_zero()), "{bytes}");
    }
}

#[test]
fn debt_and_pauses_are_bounded_for_any_value() {
    assert_eq!(Bucket::new(Produce, f64::MIN_POSITIVE, WINDOW).charge(u64::MAX, START), DEBT_MAX);
    assert_eq!(Bucket::new(Produce, f64::MAX, WINDOW).charge(u64::MAX, START), Duration::ZERO);
    let endless = QuotaWindow { samples: u32::MAX, sample: SECOND * u32::MAX };
    assert_eq!(Bucket::new(Produce, 1.0, endless).charge(1000, START), Duration::ZERO);
    let buckets = registry(Request, &[("user", 50.0)]).of_client("alice", "", START);
    let time = buckets.get(Request).unwrap();
    assert_eq!(time.charge(5_250_000_000, START), SECOND / 2);
    assert_eq!(time.charge(u64::MAX, START), SECOND);
    assert_eq!(time.throttle_time(at(21)), Duration::ZERO);
}

#[test]
fn a_changed_quota_keeps_the_usage_and_a_removed_one_forgets_it() {
    let registry = registry(Produce, &[("user", 100.0)]);
    producer(&registry, "alice", "").unwrap().charge(6000, START);
    for (quotas, throttle) in [
        (&[("user", 100.0), ("user=bob", 1.0)][..], Some(50)),
        (&[("user", 200.0)], Some(20)),
        (&[("user", 200.0), ("user=alice", 400.0)], Some(5)),
        (&[("user=alice", 1.0)], Some(5)),
        (&[], None),
        (&[("user=alice", 1.0)], Some(0)),
    ] {
        let before = registry.version();
        registry.set_rules(rules(Produce, quotas), START);
        assert_ne!(registry.version(), before);
        assert_eq!(registry.version().is_none(), quotas.is_empty());
        assert_eq!(producer(&registry, "alice", "").map(|b| b.throttle_time(START).as_secs()), throttle, "{quotas:?}");
    }
}

#[test]
fn strict_mutations_are_refused_while_in_debt_and_permissive_ones_never() {
    let bucket = Arc::new(Bucket::new(ControllerMutation, 2.0, WINDOW));
    let strict = |now| MutationQuota::Strict(bucket.clone(), now);
    assert_eq!([22, 8, 1].map(|partitions| strict(START).admit(partitions)), [true, true, false]);
    assert_eq!(bucket.throttle_time(START), SECOND * 4);
    assert!(MutationQuota::Permissive(bucket.clone(), START).admit(2));
    assert_eq!([4, 5].map(|second| strict(at(second)).admit(1)), [false, true]);
}

#[test]
fn each_address_connects_at_its_own_rate_and_refusals_are_not_charged() {
    let quotas = [("ip", 10.0), ("ip=localhost", 5.0), ("ip=0:0:0:0:0:0:0:1", 20.0)];
    let registry = registry(QuotaType::Connection, &quotas);
    for (ip, rate) in [("192.0.2.1", 10), ("192.0.2.2", 10), ("::ffff:127.0.0.1", 5), ("::1", 20)] {
        let admitted = |n: &i64| registry.admit_connection(ip.parse().unwrap(), START.plus_ms(n * 10)).is_ok();
        assert_eq!((0..=3000).filter(admitted).count(), 30 * rate, "{ip}");
    }
    let unusable = rules(QuotaType::Connection, &[("ip=host.example", 1.0), ("ip", f64::NAN)]);
    assert_eq!((unusable.rates.len(), unusable.ignored.len()), (0, 2));
}

#[test]
fn buckets_expire_unless_held_or_in_debt() {
    let registry = registry(Produce, &[("user", 1.0)]);
    let _held = producer(&registry, "held", "");
    producer(&registry, "idle", "").unwrap().charge(1, START);
    producer(&registry, "debtor", "").unwrap().charge(1000, START);
    let counts = [at(20), at(5).plus(EXPIRY), at(3600)].map(|now| registry.usage(0, now).bucket_count);
    assert_eq!(counts, [3, 2, 1]);
}

#[test]
fn clients_beyond_the_bound_share_a_bucket_until_there_is_room() {
    let registry = registry(Produce, &[("client-id", 1.0), ("client-id=named", 2.0)]);
    for n in 0..BUCKETS_MAX + 20 {
        producer(&registry, "", &n.to_string()).unwrap().charge(1, START);
    }
    assert_eq!(producer(&registry, "", "named").unwrap().rate(), 2.0);
    let usage = registry.usage(1, START);
    assert_eq!((usage.bucket_count, usage.overflows, usage.buckets.len()), (BUCKETS_MAX + 2, 20, 1));
    assert_eq!((&*usage.buckets[0].names[1], usage.buckets[0].used), ("<default>", 20.0));
    assert_eq!(registry.usage(0, at(15)).bucket_count, 1);
}

#[test]
fn long_names_are_cut_and_stay_distinct() {
    let registry = registry(Produce, &[("client-id", 1.0)]);
    let _held = ["a", "b"].map(|end| producer(&registry, "", &("€".repeat(10_000) + end)));
    let buckets = registry.usage(10, START).buckets;
    assert_eq!(buckets.len(), 2);
    assert!(buckets.iter().all(|bucket| bucket.names[1].len() <= NAME_BYTES_MAX + 17));
}

#[test]
fn overflow_buckets_are_per_user_and_bounded() {
    let registry = registry(Produce, &[("user,client-id", 1.0)]);
    let bucket = |user: &str, client_id: &str| producer(&registry, user, client_id).unwrap();
    (0..BUCKETS_MAX).for_each(|n| drop(bucket("alice", &n.to_string())));
    let bob = bucket("bob", "a");
    assert!(!Arc::ptr_eq(&bob, &bucket("alice", "a")));
    (0..OVERFLOW_BUCKETS_MAX + 20).for_each(|n| drop(bucket(&n.to_string(), "a")));
    assert!(Arc::ptr_eq(&bob, &bucket("bob", "b")));
    assert_eq!(registry.usage(0, START).bucket_count, BUCKETS_MAX + OVERFLOW_BUCKETS_MAX + 1);
}
