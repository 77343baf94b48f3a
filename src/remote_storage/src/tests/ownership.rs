//! Who owns a store.

use super::*;
use crate::ownership::{Claim, NotOwner, Standing, Takeover, check, take};
use std::time::Duration;

fn claim(cluster_id: &str, generation: Option<u32>) -> Claim<'_> {
    Claim { cluster_id, incarnation: Uuid::ONE, generation, check_interval: Duration::ZERO }
}

fn forced<'a>(cluster_id: &'a str, source: &'a str) -> Takeover<'a> {
    Takeover { cluster_id, source: Some(source), is_shared: true, unless_running: false }
}

async fn standing(storage: &RemoteStorage, claim: Claim<'_>) -> Standing {
    check(storage, claim, true).await.unwrap()
}

fn superseded(cluster_id: &str, generation: u32) -> Standing {
    Standing::ReadOnly(NotOwner::Superseded { cluster_id: cluster_id.into(), generation })
}

#[test]
fn each_restore_replaces_all_earlier_owners_and_no_unrelated_cluster() {
    block_on_test(async {
        let storage = in_memory(&MemoryStore::default(), "").await;
        assert_eq!(check(&storage, claim("a", None), false).await.unwrap(), Standing::Unclaimed);
        for cluster_id in ["a", "unrelated"] {
            assert_eq!(standing(&storage, claim(cluster_id, None)).await, Standing::Owner { generation: 1 });
        }
        for _broker in 0..2 {
            assert_eq!(take(&storage, forced("b", "a")).await.unwrap(), Some(2));
        }
        assert_eq!(standing(&storage, claim("a", None)).await, superseded("b", 2));
        assert_eq!(standing(&storage, claim("b", None)).await, Standing::ReadOnly(NotOwner::OtherIncarnation));
        assert_eq!(standing(&storage, claim("b", Some(2))).await, Standing::Owner { generation: 2 });
        assert_eq!(standing(&storage, claim("b", None)).await, Standing::Owner { generation: 2 });
        assert_eq!(take(&storage, forced("c", "a")).await.unwrap(), Some(3));
        assert_eq!(standing(&storage, claim("b", Some(2))).await, superseded("c", 3));
        assert_eq!(take(&storage, forced("a", "a")).await.unwrap(), Some(4));
        assert_eq!(standing(&storage, claim("a", Some(1))).await, superseded("a", 4));
        assert_eq!(standing(&storage, claim("a", Some(4))).await, Standing::Owner { generation: 4 });
        assert_eq!(standing(&storage, claim("c", Some(3))).await, superseded("a", 4));
        assert_eq!(standing(&storage, claim("unrelated", Some(1))).await, Standing::Owner { generation: 1 });
    });
}

#[test]
fn of_two_incarnations_that_race_through_failing_requests_one_becomes_the_owner() {
    block_on_test(async {
        for _ in 0..50 {
            let bucket = MemoryStore::default();
            let storage = in_memory(&bucket, "").await;
            bucket.set_faults(Faults { fail_one_in: 4, latency_max: Duration::from_micros(300), ..Faults::default() });
            let is_owner = async |incarnation| loop {
                if let Ok(standing) = check(&storage, Claim { incarnation, ..claim("a", None) }, true).await {
                    return standing == Standing::Owner { generation: 1 };
                }
            };
            let (first, second) = futures_util::future::join(is_owner(Uuid([1; 16])), is_owner(Uuid([2; 16]))).await;
            assert_ne!(first, second);
        }
    });
}

#[test]
fn an_owner_that_answers_keeps_the_store() {
    block_on_test(async {
        let storage = in_memory(&MemoryStore::default(), "").await;
        standing(&storage, claim("a", None)).await;
        let polite = Takeover { unless_running: true, ..forced("b", "a") };
        let answer = Box::pin(async {
            loop {
                assert_eq!(standing(&storage, claim("a", Some(1))).await, Standing::Owner { generation: 1 });
                corelog_ring::runtime::sleep(Duration::from_millis(10)).await;
            }
        });
        match futures_util::future::select(Box::pin(take(&storage, polite)), answer).await {
            futures_util::future::Either::Left((taken, _)) => assert_eq!(taken.unwrap(), None),
            futures_util::future::Either::Right(((), _)) => unreachable!(),
        }
        assert_eq!(take(&storage, polite).await.unwrap(), Some(2));
    });
}

#[test]
fn the_catalog_of_the_earlier_release_tells_an_emptied_cluster_from_an_upgraded_one() {
    block_on_test(async {
        let bucket = MemoryStore::default();
        let storage = in_memory(&bucket, "").await;
        let topic = format!(r#"{{"id":"{}","partitions":1,"replication_factor":1,"configs":{{}}}}"#, Uuid::ONE);
        let content = format!(
            r#"{{"cluster_id":"a","brokers":[],"next_producer_id":0,"topics":{{"__remote_log_metadata":{topic}}},
            "default_retention":{{}},"broker_configs":{{}},"metadata_records":[]}}"#
        );
        bucket.insert(
            "corelog/catalog/a.json",
            format!(r#"{{"version":1,"written_at_ms":5,"content":{content}}}"#).into(),
        );
        let emptied = Claim { incarnation: Uuid([9; 16]), ..claim("a", None) };
        assert_eq!(standing(&storage, emptied).await, Standing::ReadOnly(NotOwner::OtherIncarnation));
        assert_eq!(standing(&storage, claim("a", None)).await, Standing::Owner { generation: 1 });
    });
}

#[test]
fn a_damaged_or_later_object_gives_no_ownership() {
    block_on_test(async {
        let bucket = MemoryStore::default();
        let storage = in_memory(&bucket, "").await;
        for (content, expected) in [("{", "is damaged"), (r#"{"version":2}"#, "newer corelog")] {
            bucket.insert("corelog/owner/=2e=2e=2fa.json", content.into());
            assert!(check(&storage, claim("../a", None), true).await.unwrap_err().to_string().contains(expected));
        }
    });
}

#[test]
fn a_read_only_handle_changes_nothing() {
    block_on_test(async {
        let bucket = MemoryStore::default();
        let storage = in_memory(&bucket, "").await;
        storage.put_object("kept", "a".into()).await.unwrap();
        storage.set_read_only(true);
        assert!(storage.put_object("kept", "b".into()).await.is_err() && storage.probe().await.is_err());
        assert_eq!((storage.get_object("kept").await.unwrap(), bucket.keys().len()), (Some("a".into()), 1));
    });
}
