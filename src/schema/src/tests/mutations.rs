//! Damaged schemas and records cause no panic, and what is accepted can be stored and read again.

use super::protobuf::{LEGACY, SHOP};
use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use rand::prelude::*;

const AVRO: &str = "{'type':'record','name':'R','namespace':'n','aliases':['Q'],'fields':[
    {'name':'a','type':['null','R',{'type':'enum','name':'E','symbols':['X','Y'],'default':'X'}],'default':null},
    {'name':'b','type':{'type':'map','values':{'type':'array','items':'double'}},'default':{'k':[1e3]}},
    {'name':'c','type':{'type':'fixed','name':'m.F','size':2,'logicalType':'decimal','precision':4,'scale':1}}]}";
const JSON: &str =
    "{'$schema':'https://json-schema.org/draft/2020-12/schema','type':['object','null'],'required':['a'],
    'properties':{'a':{'oneOf':[{'$ref':'#/$defs/d'},{'type':'string','pattern':'^x+','maxLength':3}]}},
    'unevaluatedProperties':{'not':{'enum':[1,'é']}},'$defs':{'d':{'type':'array','items':{'multipleOf':0.5}}}}";

/// With a valid record each.
const SAMPLES: [(Format, &str, &str); 4] = [
    (Format::Avro, AVRO, "{'a':{'a':'Y','c':1.5},'c':-2}"),
    (Format::Json, JSON, "{'a':[1.5,2],'b':2}"),
    (Format::Protobuf, SHOP, "{'items':{'k':{'sizes':[1,-2]}},'orderId':5,'at':'2020-01-01T00:00:00Z','n':'x'}"),
    (Format::Protobuf, LEGACY, "{'text':'t','g':[{'x':1}],'[more]':[1,2]}"),
];

fn mutated(input: &[u8], random: &mut StdRng) -> Vec<u8> {
    let words: Vec<&[u8]> = input.chunk_by(|a, b| a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric()).collect();
    let mut pieces: Vec<Vec<u8>> = words.iter().map(|word| word.to_vec()).collect();
    for _ in 0..random.random_range(1..3) {
        let piece = pieces.choose_mut(random).unwrap();
        match (random.random_range(0..5), piece.choose_mut(random)) {
            (0, Some(byte)) => *byte ^= 1 << random.random_range(0..8),
            (1, _) => piece.clear(),
            (2, _) => piece.extend_from_slice(words.choose(random).unwrap()),
            _ => *piece = words.choose(random).unwrap().to_vec(),
        }
    }
    pieces.concat()
}

fn check_stored_forms(schema: &Schema) {
    for text in [schema.text(), schema.normalized()] {
        let again = Schema::parse(schema.format(), text, &[], Strictness::Strict)
            .unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(again.normalized(), schema.normalized(), "{text}");
        // Normalizing sorts the values of a Protobuf enum, and the identity notes which of them came first.
        let is_sorted_enum = text != schema.text() && schema.identity().contains("\n// ");
        assert!(is_sorted_enum || again.identity() == schema.identity(), "{text}");
        assert_eq!(incompatibilities(&again, schema, Level::Full, Policy::Strict), [], "{text}");
    }
}

#[test]
fn mutated_schemas_and_records() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let seed = number("SEED", 1);
    println!("SEED={seed}");
    let random = &mut StdRng::seed_from_u64(seed);
    for (format, text, record) in SAMPLES {
        let original = parse(format, text);
        let data = encode(&original, record).unwrap();
        let descriptor = original.formatted("serialized").map(|text| BASE64_STANDARD.decode(text).unwrap());
        let mut accepted = 0;
        for _ in 0..number("SCHEMA_MUTATIONS", 150) {
            let text = match descriptor.as_ref().filter(|_| random.random()) {
                Some(descriptor) => BASE64_STANDARD.encode(mutated(descriptor, random)),
                None => String::from_utf8_lossy(&mutated(json(text).as_bytes(), random)).into_owned(),
            };
            let strict = Schema::parse(format, &text, &[], Strictness::Strict);
            strict.iter().for_each(check_stored_forms);
            let schema = strict.or_else(|_| Schema::parse(format, &text, &[], Strictness::Lenient));
            accepted += usize::from(schema.is_ok());
            let schema = schema.as_ref().unwrap_or(&original);
            incompatibilities(schema, &original, Level::Full, Policy::Strict);
            _ = encode(schema, &String::from_utf8_lossy(&mutated(record.as_bytes(), random)));
            if let Ok(text) = decode(schema, &mutated(&data, random), JsonStyle::Plain) {
                assert!(crate::json::Json::parse(&text).is_ok(), "{text}");
            }
        }
        assert!(accepted > 0, "{format}");
    }
}
