//! A program that uses `corelog::protocol` as commit e73e3650 released it.
//!
//! If it stops compiling, so do other people's programs. Do not adapt it: docs/internals/PROTOCOL.md#staying-compatible
//! says how to make the change instead.

mod enums;
mod functions;
mod messages;

use corelog::protocol::messages::{CATALOG, MetadataRequest};
use corelog::protocol::shape::SHAPES;
use corelog::protocol::*;
use std::ops::RangeInclusive;

/// A user's own message, which has only the required items of each trait.
#[derive(Clone, Debug, Default, PartialEq)]
struct Ping(i16);

impl Element for Ping {
    const MIN_SIZE: usize = 3;

    fn read(decoder: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        let (value, mut tags) = (decoder.i16()?, decoder.tags()?);
        while tags.next(decoder)?.is_some() {
            tags.skip(decoder)?;
        }
        Ok(Self(value))
    }

    fn write(&self, encoder: &mut Encoder, _version: i16) -> Result<(), EncodeError> {
        encoder.i16(self.0);
        encoder.no_tags();
        Ok(())
    }
}

impl Message for Ping {
    const NAME: &'static str = "Ping";
    const KEY: i16 = 18;
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const FLEXIBLE: i16 = 0;
}

impl Request for Ping {
    type Response = Self;
    const API: ApiKey = api_key::ApiKey::ApiVersions;
}

#[test]
fn a_program_can_define_its_own_message() {
    let (mut ping, mut encoder) = (Ping(258), Encoder::new());
    ping.set_throttle_time_ms(1);
    ping.errors(&mut |code| panic!("the error {code}"));
    ping.encode(&mut encoder, 0).unwrap();
    let bytes = encoder.into_bytes().unwrap();
    assert_eq!((&bytes[..], ping.size(0)), (&[1, 2, 0][..], Ok(3)));
    assert_eq!((Ping::error_code(&ping), Ping::throttle_time_ms(&ping), Ping::IS_BYTE), (0, 0, false));
    assert_eq!(Ping::decode(&mut Decoder::new(bytes), 0), Ok(ping));
}

#[test]
fn a_program_can_look_up_messages() {
    let entry = CATALOG.iter().find(|entry| entry.name == "TopicRecord").unwrap();
    let CatalogEntry { kind, name, key, versions, recode, encode_default } = entry.clone();
    let shape = SHAPES.iter().find(|shape| shape.name == name).unwrap();
    assert_eq!((shape.kind, shape.name, shape.key, shape.versions.0), (kind, name, key, *versions.start()));
    assert_eq!(ApiKey::all().find(|api| *api as i16 == MetadataRequest::KEY), Some(MetadataRequest::API));
    assert_eq!(recode(encode_default(0).unwrap(), 0), Ok(encode_default(0)));
}

#[test]
fn strings_and_arrays_convert_to_and_from_those_of_std() {
    let array: Array<Str> = [Str::from("a"), Str::from("b".to_owned())].into_iter().collect();
    assert_eq!(array, Array::from(Vec::from_iter(&array)));
    assert_eq!(array.iter().map(String::from).collect::<Vec<_>>(), ["a", "b"]);
}
