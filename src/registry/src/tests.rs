//! Changes, their records and the replay together, without a broker.

use crate::access::{Action, Rights};
use crate::budget::Budget;
use crate::changes::Decider;
use crate::error::{Error, Result, code};
use crate::queries::Reader;
use crate::records::{Key, Record};
use crate::{Change, Config, Image, Mode, Options, Query, VersionNumber};
use corelog_base::{Offset, TimestampMs};
use corelog_record::BatchBuilder;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use std::collections::BTreeMap;

struct SuperUser;

impl Rights for SuperUser {
    fn may(&self, _: Action, _: &str) -> bool {
        true
    }

    fn deny(&self, _: Action, _: &str) -> Error {
        unreachable!()
    }
}

#[derive(Default)]
struct Topic {
    records: Vec<Record>,
    image: Image,
}

impl Topic {
    fn append(&mut self, record: Record) {
        self.image.apply(self.image.next_offset, Some(&record.key), record.value.as_deref());
        self.records.push(record);
    }

    fn change(&mut self, change: &Change) -> Result<Value> {
        self.change_within(usize::MAX, change)
    }

    fn change_within(&mut self, steps: usize, change: &Change) -> Result<Value> {
        let scope = &change.authorized_scope(&self.image, &SuperUser)?;
        let decision = Budget::run_within(steps, |budget| {
            Decider {
                is_recovered: false,
                now: corelog_base::TimestampMs(0),
                image: &self.image,
                rights: &SuperUser,
                budget,
                scope,
                bytes_max: 1 << 30,
                epoch: Default::default(),
            }
            .decide(change)
        })?;
        decision.records.into_iter().for_each(|record| self.append(record));
        Ok(decision.response)
    }

    /// What a restart finds after the cleaner has removed older values and tombstones.
    fn compacted(&self) -> Self {
        let last: BTreeMap<_, _> = self.records.iter().enumerate().map(|(at, record)| (&record.key, at)).collect();
        let kept = self.records.iter().enumerate().filter(|(at, it)| last[&it.key] == *at && it.value.is_some());
        let mut topic = Self::default();
        kept.for_each(|(_, record)| topic.append(record.clone()));
        topic
    }

    fn state(&self) -> Vec<String> {
        let describe = |subject: &crate::Subject| {
            let versions: Vec<_> =
                subject.versions().map(|it| (it.number, it.is_deleted, it.schema.id(), it.schema.guid())).collect();
            format!(
                "{} {versions:?} {:?} {:?}",
                subject.name,
                self.image.config(&subject.name),
                self.image.mode(&subject.name)
            )
        };
        self.image.subjects().map(describe).chain([format!("{:?}", self.image.totals())]).collect()
    }
}

fn register(subject: &str, request: Value) -> Change {
    Change::Register { subject: subject.into(), request: serde_json::from_value(request).unwrap(), normalize: false }
}

fn random_change(random: &mut StdRng) -> Change {
    let subject = ["a", "b", ":.x:a", ":.x:b"].choose(random).unwrap().to_string();
    let (permanent, number) = (random.random(), VersionNumber::Exact(random.random_range(1..5)));
    match random.random_range(0..12) {
        0..=4 => {
            let schema = json!({ "type": "int", "note": random.random_range(0..6) }).to_string();
            let references = random.random_bool(0.2).then(|| json!([{ "name": "B", "subject": "b", "version": -1 }]));
            register(&subject, json!({ "schema": schema, "references": references }))
        }
        5 | 6 => Change::DeleteSubject { subject, permanent },
        7 | 8 => Change::DeleteVersion { subject, number, permanent },
        9 => Change::SetConfig {
            scope: subject,
            config: Config::of_request(&json!({ "normalize": permanent })).unwrap(),
        },
        10 => Change::SetMode {
            scope: subject,
            mode: *[Mode::Import, Mode::ReadWrite].choose(random).unwrap(),
            force: false,
        },
        _ => Change::DeleteMode { scope: subject },
    }
}

#[test]
fn compaction_changes_nothing_and_no_id_gets_a_second_schema() {
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    for _ in 0..8 {
        let (mut topic, mut guids) = (Topic::default(), BTreeMap::new());
        for _ in 0..200 {
            let change = random_change(&mut random);
            if let (Ok(response), Change::Register { subject, .. }) = (topic.change(&change), &change) {
                let id = (subject.starts_with(':'), response["id"].as_i64());
                assert_eq!(*guids.entry(id).or_insert(response["guid"].clone()), response["guid"], "seed {seed}");
            }
            if random.random_bool(0.2) {
                let compacted = topic.compacted();
                assert_eq!(compacted.state(), topic.state(), "seed {seed}");
                topic = compacted;
            }
        }
        let mut versions = topic.image.subjects().flat_map(|subject| subject.versions());
        assert!(versions.all(|version| topic.image.parse(&version.schema).is_ok()), "seed {seed}");
    }
}

#[test]
fn damaged_records_are_skipped_or_applied_without_a_panic() {
    let seed = corelog_base::test_support::seed();
    let (mut random, mut topic) = (StdRng::seed_from_u64(seed), Topic::default());
    for _ in 0..1000 {
        let _ = topic.change(&random_change(&mut random));
        let Some(mut record) = topic.records.choose(&mut random).cloned() else { continue };
        let bytes = record.value.as_mut().filter(|_| random.random()).unwrap_or(&mut record.key);
        let at = random.random_range(0..bytes.len());
        bytes[at] ^= 1 << random.random_range(0..4);
        topic.append(record);
    }
    assert!(topic.image.totals().skipped_records > 0);
}

#[test]
fn contexts_ids_and_chains_of_references_are_bounded() {
    let mut topic = Topic::default();
    let mut code =
        |subject: &str| topic.change(&register(subject, json!({ "schema": "\"int\"" }))).err().map(|it| it.code);
    assert!((0..1000).all(|context| code(&format!(":.{context}:s")).is_none()));
    assert_eq!([code(":.next:s"), code(":.0:t")], [Some(code::TOO_LARGE), None]);

    let mut topic = Topic::default();
    for id in 0..=1000 {
        let references = (id > 0).then(|| json!([{ "name": "a", "subject": "chain", "version": id }]));
        topic.append(
            Key::Schema("chain".into(), id + 1)
                .with(&json!({ "id": i32::MAX - id, "schema": "\"int\"", "references": references })),
        );
    }
    let chained = json!({ "schema": "\"int\"", "references": [{ "name": "a", "subject": "chain", "version": -1 }] });
    let codes = [chained, json!({ "schema": "\"long\"" })]
        .map(|request| topic.change(&register("s", request)).unwrap_err().code);
    assert_eq!(codes, [code::TOO_LARGE, code::NOT_PERMITTED]);
}

#[test]
fn a_deleted_context_keeps_its_ids_until_a_new_one_needs_its_place() {
    let id = |topic: &mut Topic, subject: &str, schema: &str| {
        let response = topic.change(&register(subject, json!({ "schema": format!("\"{schema}\"") })));
        response.map(|it| it["id"].as_i64().unwrap()).map_err(|error| error.code)
    };
    let delete = |topic: &mut Topic| {
        for permanent in [false, true] {
            topic.change(&Change::DeleteSubject { subject: ":.0:s".into(), permanent }).unwrap();
        }
        topic.change(&Change::DeleteContext { scope: ":.0:".into() }).unwrap();
    };
    let mut topic = Topic::default();
    assert!((0..1000).all(|context| id(&mut topic, &format!(":.{context}:s"), "int") == Ok(1)));
    delete(&mut topic);
    assert_eq!(id(&mut topic, ":.0:s", "long"), Ok(2));
    delete(&mut topic);
    assert_eq!(id(&mut topic, ":.new:s", "float"), Ok(1));
    for mut topic in [topic.compacted(), topic] {
        assert_eq!(topic.image.context_count(), 1000);
        assert_eq!([".new", ".999"].map(|it| topic.image.schema(it, 1).unwrap().text()), ["\"float\"", "\"int\""]);
        assert_eq!([id(&mut topic, ":.0:s", "int"), id(&mut topic, "s", "int")], [Err(code::TOO_LARGE), Ok(1)]);
    }
}

/// As after a start: `count` versions, none of them parsed, that import one file of 50 KB. Returns the next one too.
fn with_large_import(count: i32) -> (Topic, Change) {
    let (mut topic, references) = (Topic::default(), json!([{ "name": "c", "subject": "c", "version": 1 }]));
    let common: String = (0..1200).map(|n| format!("message M{n} {{ optional string text = 1; }}")).collect();
    topic.change(&register("c", json!({ "schemaType": "PROTOBUF", "schema": common }))).unwrap();
    let version = |number: i32, id: i32| {
        let schema = format!("import 'c'; message A {{ optional M{number} a = {number}; }}");
        json!({ "id": id, "schemaType": "PROTOBUF", "schema": schema, "references": references })
    };
    (1..=count).for_each(|number| topic.append(Key::Schema("s".into(), number).with(&version(number, number + 1))));
    (topic, register("s", version(count + 1, 0)))
}

#[test]
fn a_thousand_versions_share_one_parse_of_their_imports() {
    let (mut topic, next) = with_large_import(999);
    let config = Config::of_request(&json!({ "compatibility": "FULL_TRANSITIVE" })).unwrap();
    topic.change(&Change::SetConfig { scope: "s".into(), config }).unwrap();
    // Parsing the import for each version would take 200 million steps.
    assert_eq!(topic.change_within(10_000_000, &next).unwrap()["version"], 1000);
}

#[test]
fn a_search_that_runs_out_of_steps_goes_on_with_the_next_attempt() {
    let (mut topic, next) = with_large_import(200);
    let codes: Vec<_> = (0..10).map_while(|_| topic.change_within(300_000, &next).err()).map(|it| it.code).collect();
    assert!((1..10).contains(&codes.len()) && codes.iter().all(|it| *it == code::BUSY), "{codes:?}");
}

#[test]
fn a_request_that_runs_out_of_steps_fails_instead_of_skipping_versions() {
    let (mut topic, schema) =
        (Topic::default(), |note: i32| json!({ "schema": json!({ "type": "int", "note": note }).to_string() }));
    for note in 0..10 {
        topic.change(&register("s", schema(note))).unwrap();
        topic.change(&register(&format!(":.{note}:t"), schema(note))).unwrap();
    }
    let request = || serde_json::from_value(schema(10)).unwrap();
    let code = |topic: &Topic, query: &Query| {
        let (image, options) = (&topic.image, &Options::default());
        let answer =
            Budget::run_within(3, |budget| Reader { image, rights: &SuperUser, budget, options }.answer(query));
        answer.err().map(|error| error.code)
    };
    let check = Query::Compatibility { subject: "s".into(), number: None, request: request(), verbose: false };
    assert_eq!(code(&topic, &check), None);
    let config = Config::of_request(&json!({ "compatibility": "FULL_TRANSITIVE" })).unwrap();
    topic.change(&Change::SetConfig { scope: "s".into(), config }).unwrap();
    let lookup = |subject: &str| Query::Lookup { subject: subject.into(), request: request() };
    // A first attempt parses a version that no request has needed before, which is progress.
    assert_eq!(code(&topic, &lookup("t")), Some(code::BUSY));
    assert_eq!([check, lookup("s"), lookup("t")].map(|query| code(&topic, &query)), [Some(code::TOO_LARGE); 3]);
    for expected in [code::BUSY, code::TOO_LARGE] {
        assert_eq!(topic.change_within(3, &register("s", schema(10))).unwrap_err().code, expected);
    }
    assert_eq!(topic.change(&register("s", schema(10))).unwrap()["version"], 11);
}

#[test]
fn a_cut_batch_waits_and_a_damaged_one_is_never_skipped() {
    let batch = |offset, scope: &str| {
        let (mut builder, record) =
            (BatchBuilder::new(Offset(offset)), Key::Mode(scope.into()).with(&json!({ "mode": "IMPORT" })));
        builder.append(TimestampMs(1), Some(&record.key), record.value.as_deref(), &[]);
        builder.build()
    };
    let (mut bytes, mut image) = ([batch(0, "a"), batch(5, "b")].concat(), Image::default());
    let last = bytes.len() - 1;
    assert_eq!((image.apply_batches(bytes[..last].to_vec().into()).is_ok(), image.next_offset), (true, Offset(1)));
    bytes[last] ^= 1;
    assert!(image.apply_batches(bytes.clone().into()).is_err() && image.next_offset == Offset(1));
    bytes[last] ^= 1;
    image.apply_batches(bytes.into()).unwrap();
    assert_eq!((image.next_offset, image.mode("b")), (Offset(6), Mode::Import));
}

#[test]
fn messages_of_the_formats_0_and_1_are_read() {
    let mut image = Image::default();
    for (offset, head) in [(3_i64, &[0, 0][..]), (4, &[1, 0, 0, 0, 0, 0, 0, 0, 0, 0])] {
        let Record { key, value } = Key::Mode(offset.to_string()).with(&json!({ "mode": "IMPORT" }));
        let sized = |bytes: &[u8]| [&(bytes.len() as i32).to_be_bytes(), bytes].concat();
        let message = [head, &sized(&key), &sized(&value.unwrap())].concat();
        let mut crc = flate2::Crc::new();
        crc.update(&message);
        let entry = [&offset.to_be_bytes()[..], &sized(&[&crc.sum().to_be_bytes()[..], &message].concat())].concat();
        image.apply_batches(entry.into()).unwrap();
        assert_eq!(image.mode(&offset.to_string()), Mode::Import);
    }
}
