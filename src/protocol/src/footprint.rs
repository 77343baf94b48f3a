//! What a request contains, counted without decoding it. The broker charges a request by this before it allocates.

use super::{DecodeError, Decoder, Message};
use bytes::Bytes;

/// Invalid UTF-8 grows threefold when it is replaced, and valid non-ASCII text is slower to check.
const NON_ASCII_WEIGHT: usize = 4;

/// The parts of a message that a handler's time and memory are proportional to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// Array elements at all levels, and tagged fields.
    pub elements: usize,
    /// Bytes of all strings.
    pub string_bytes: usize,
    /// Each string's length times the number of elements below its struct. Handlers combine a group id or topic name
    /// with each partition under it.
    pub repeated_bytes: usize,
}

/// Counts a [`Footprint`] while a [`Decoder`] walks a message.
#[derive(Clone, Debug)]
pub(super) struct Meter {
    total: Footprint,
    elements_max: usize,
    /// Bytes of the strings that belong directly to the struct being read.
    own_string_bytes: usize,
}

/// The state of a [`Meter`] before an array element.
pub(super) struct Mark {
    elements: usize,
    outer_string_bytes: usize,
}

impl Meter {
    pub(super) const fn new(elements_max: usize) -> Self {
        let total = Footprint { elements: 0, string_bytes: 0, repeated_bytes: 0 };
        Self { total, elements_max, own_string_bytes: 0 }
    }

    #[inline]
    pub(super) fn add_elements(&mut self, count: usize) -> Result<(), DecodeError> {
        self.total.elements = self.total.elements.saturating_add(count);
        if self.total.elements > self.elements_max { Err(DecodeError::TooMuchMemory) } else { Ok(()) }
    }

    #[inline]
    pub(super) fn add_string(&mut self, text: &[u8]) {
        let bytes = if text.is_ascii() { text.len() } else { text.len() * NON_ASCII_WEIGHT };
        self.total.string_bytes += bytes;
        self.own_string_bytes += bytes;
    }

    /// An array of single bytes costs as much as a string.
    pub(super) fn add_byte_array(&mut self, length: usize) {
        self.total.string_bytes += length;
    }

    #[inline]
    pub(super) fn enter(&mut self) -> Mark {
        Mark { elements: self.total.elements, outer_string_bytes: std::mem::take(&mut self.own_string_bytes) }
    }

    #[inline]
    pub(super) fn leave(&mut self, mark: Mark) {
        let own = std::mem::replace(&mut self.own_string_bytes, mark.outer_string_bytes);
        let repeated = own.saturating_mul(self.total.elements - mark.elements);
        self.total.repeated_bytes = self.total.repeated_bytes.saturating_add(repeated);
    }

    pub(super) fn total(&self) -> Footprint {
        self.total
    }
}

/// What can be done with the requests of one API without naming their type.
#[derive(Clone, Copy)]
pub struct RequestCodec {
    /// Walks the body at the decoder's position. More elements than the decoder's limit are `TooMuchMemory`.
    pub measure: fn(&mut Decoder, i16) -> Result<Footprint, DecodeError>,
    /// The body of a response with only this error code; `None` where the version has no code for the whole request.
    pub error_response: fn(i16, i16) -> Option<Bytes>,
}

pub(super) fn measure<M: Message>(decoder: &mut Decoder, version: i16) -> Result<Footprint, DecodeError> {
    decoder.measure(|decoder| M::decode(decoder, version).map(drop))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    use crate::messages::{OffsetCommitRequest, request_codec};
    use crate::{ApiKey, decode_request, encode_to_bytes};
    use rand::{RngExt, SeedableRng};

    fn commit(version: i16) -> Bytes {
        let partition = OffsetCommitRequestPartition { committed_metadata: Some("é".into()), ..Default::default() };
        let topic =
            OffsetCommitRequestTopic { name: "abc".into(), partitions: vec![partition; 5], ..Default::default() };
        let request = OffsetCommitRequest { group_id: "group-1".into(), topics: vec![topic; 2], ..Default::default() };
        encode_to_bytes(&request, version).unwrap()
    }

    fn measured(body: Bytes, version: i16, elements_max: usize) -> Result<Footprint, DecodeError> {
        (request_codec(ApiKey::OffsetCommit).measure)(&mut Decoder::with_element_limit(body, elements_max), version)
    }

    #[test]
    fn a_string_counts_once_and_again_for_each_element_below_it() {
        let expected = Footprint { elements: 12, string_bytes: 7 + 2 * 3 + 10 * 8, repeated_bytes: 7 * 12 + 2 * 3 * 5 };
        for version in [7, 9] {
            assert_eq!(measured(commit(version), version, 12), Ok(expected));
            assert_eq!(measured(commit(version), version, 11), Err(DecodeError::TooMuchMemory));
        }
    }

    #[test]
    fn measuring_accepts_what_decoding_accepts_and_misses_no_element() {
        let seed = corelog_base::test_support::seed();
        let mut random = rand::rngs::StdRng::seed_from_u64(seed);
        for _ in 0..20_000 {
            let version = random.random_range(2..=9);
            let mut body = commit(version).to_vec();
            for _ in 0..random.random_range(1..4) {
                let at = random.random_range(0..body.len());
                body[at] = if random.random() { random.random() } else { random.random_range(0..4) };
            }
            let footprint = measured(body.clone().into(), version, usize::MAX);
            match decode_request::<OffsetCommitRequest>(body.into(), version) {
                Ok(request) => {
                    let elements: usize = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
                    assert!(footprint.unwrap().elements >= elements);
                }
                Err(error) => assert_eq!(footprint, Err(error)),
            }
        }
    }

    #[test]
    fn only_versions_with_a_code_for_the_whole_request_have_an_error_response() {
        let has = |key, version| (request_codec(key).error_response)(44, version).is_some();
        assert!(has(ApiKey::Fetch, 7) && !has(ApiKey::Fetch, 6) && !has(ApiKey::Produce, 9));
        assert!(has(ApiKey::FindCoordinator, 3) && !has(ApiKey::FindCoordinator, 4));
    }
}
