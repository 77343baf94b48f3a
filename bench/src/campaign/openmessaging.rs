//! Translates a workload file of the OpenMessaging Benchmark into a campaign of `steady` or `capacity`.

use saphyr_parser::{Event, Parser};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use toml::Table;

const FILE_BYTES_MAX: usize = 64 << 10;
/// A broker does not look at uncompressed values, and the bench always drains a backlog completely.
const IGNORED: [&str; 5] =
    ["payloadFile", "useRandomizedPayloads", "randomBytesRatio", "randomizedPayloadPoolSize", "backlogDrainRatio"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WorkloadFile {
    name: String,
    topics: u32,
    partitions_per_topic: u32,
    key_distributor: Option<KeyDistributor>,
    message_size: u32,
    subscriptions_per_topic: u32,
    consumer_per_subscription: u32,
    producers_per_topic: u32,
    /// 0 asks for the highest sustainable rate.
    producer_rate: u32,
    #[serde(default, rename = "consumerBacklogSizeGB")]
    backlog_gib: f64,
    test_duration_minutes: f64,
    warmup_duration_minutes: Option<f64>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum KeyDistributor {
    NoKey,
    KeyRoundRobin,
    RandomNano,
}

fn flat_mapping(yaml: &str) -> Result<Table, String> {
    let (mut scalars, mut has_begun) = (Vec::new(), false);
    for event in Parser::new_from_str(yaml) {
        match event.map_err(|error| error.to_string())? {
            (Event::Scalar(text, ..), _) => scalars.push(text),
            (Event::MappingStart(..), _) if !has_begun => has_begun = true,
            (Event::MappingStart(..) | Event::SequenceStart(..) | Event::Alias(_), span) => {
                return Err(format!("line {}: expected a key with a plain value", span.start.line()));
            }
            _ => {}
        }
    }
    let typed = |key: &str, text: &str| text.parse().ok().filter(|_| key != "name").unwrap_or_else(|| text.into());
    Ok(scalars.as_chunks().0.iter().map(|[key, text]| (key.to_string(), typed(key, text))).collect())
}

pub fn campaign(yaml: &str) -> Result<Table, String> {
    if yaml.len() > FILE_BYTES_MAX {
        return Err(format!("a workload file may have at most {FILE_BYTES_MAX} bytes"));
    }
    let file: WorkloadFile = flat_mapping(yaml)?.try_into().map_err(|error| error.to_string())?;
    if let Some(key) = file.others.keys().find(|key| !IGNORED.contains(&key.as_str())) {
        return Err(format!("{key} is not supported"));
    }
    let mut keys = vec![
        ("name", file.name.into()),
        ("topics", file.topics.into()),
        ("partitions", file.partitions_per_topic.into()),
        ("sticky", file.key_distributor.is_none_or(|it| it == KeyDistributor::NoKey).into()),
        ("record", file.message_size.into()),
        ("groups", file.subscriptions_per_topic.into()),
        ("consumers", file.consumer_per_subscription.into()),
        ("producers", file.producers_per_topic.into()),
    ];
    let gib_per_second = f64::from(file.producer_rate) * f64::from(file.message_size.max(1)) / f64::from(1 << 30);
    match file.producer_rate {
        0 if file.backlog_gib != 0.0 => return Err("consumerBacklogSizeGB needs a producerRate".to_owned()),
        0 => keys.extend([("kind", "capacity".into()), ("overload_seconds", 0.into())]),
        rate => keys.extend([
            ("kind", "steady".into()),
            ("rate", rate.into()),
            // Files ask for the peak with a rate that no broker reaches.
            ("drop_late", true.into()),
            ("seconds", (file.test_duration_minutes * 60.0).into()),
            ("warm_up_seconds", (file.warmup_duration_minutes.unwrap_or(1.0) * 60.0).into()),
            ("backlog_seconds", (file.backlog_gib / gib_per_second).into()),
        ]),
    }
    let table =
        |keys: Vec<(&str, toml::Value)>| Table::from_iter(keys.into_iter().map(|(key, value)| (key.to_owned(), value)));
    Ok(table(vec![("rounds", 1.into()), ("workload", vec![table(keys)].into())]))
}

#[cfg(test)]
mod tests {
    use super::super::plan::Plan;
    use super::*;
    use std::hash::{BuildHasher, RandomState};

    const FILE: &str = "# Orders\nname: orders\ntopics: 2\npartitionsPerTopic: 16\nmessageSize: 1024\npayloadFile: \"a.data\"\n\
        subscriptionsPerTopic: 3\nconsumerPerSubscription: 4\nproducersPerTopic: 5\nproducerRate: 1024\ntestDurationMinutes: 15\n";

    fn command(yaml: &str) -> Result<String, String> {
        Ok(Plan::of(campaign(yaml)?)?.items[0].args.join(" "))
    }

    #[test]
    fn a_file_becomes_the_flags_of_a_workload() {
        let expected = "steady --backlog-seconds=2048 --consumers=4 --drop-late --groups=3 --partitions=16 --producers=5 \
                        --rate=1024 --record=1024 --seconds=900 --sticky --topics=2 --warm-up-seconds=60";
        assert_eq!(command(&format!("{FILE}consumerBacklogSizeGB: 2")).unwrap(), expected);
        assert!(!command(&format!("{FILE}keyDistributor: RANDOM_NANO")).unwrap().contains("sticky"));
        assert!(command(&FILE.replace("Rate: 1024", "Rate: 0")).unwrap().starts_with("capacity"));
    }

    #[test]
    fn a_wrong_file_is_refused_by_name() {
        for (yaml, said) in [
            (format!("{FILE}producerStartRate: 5"), "producerStartRate"),
            (FILE.replace("messageSize", "#"), "messageSize"),
            (FILE.replace("topics: 2", "topics: 1000000"), "topics"),
            (FILE.replace(": 15", ": soon"), "testDurationMinutes"),
            (FILE.replace(": 15", ": [15]"), "line 11"),
            ("#".repeat(FILE_BYTES_MAX + 1), "at most"),
        ] {
            assert!(command(&yaml).unwrap_err().contains(said), "{said}");
        }
    }

    #[test]
    fn a_damaged_file_is_refused_or_is_a_workload() {
        let mut random = RandomState::new().hash_one(());
        println!("seed {random}");
        let parts = ["-", "0", "9999999999", "[", "&a ", "*a", ": ", "\n", "\"", "é", "e9", "~"];
        for _ in 0..300 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (head, tail) = FILE.split_at((random >> 32) as usize % FILE.len());
            let outcome = command(&[head, parts[(random >> 56) as usize % parts.len()], tail].concat());
            assert!(outcome.iter().all(|line| line.starts_with("steady ")), "{outcome:?}");
        }
    }
}
