//! The steps of the generated [`Element::plain_len`](super::Element::plain_len). The partitions of a produce or fetch request
//! are passed over three times before they are read.

use corelog_base::varint;

/// The position behind the byte field at `at`. `None` where it is null.
#[inline]
pub fn after_bytes(bytes: &[u8], at: usize, flexible: bool) -> Option<usize> {
    let rest = bytes.get(at..)?;
    let (len, prefix) = match flexible {
        true => varint::read_u32(rest).ok().map(|(len, prefix)| ((len as i32).wrapping_sub(1), prefix))?,
        false => (i32::from_be_bytes(*rest.first_chunk()?), size_of::<i32>()),
    };
    Some(at + prefix + usize::try_from(len).ok()?)
}

/// The end of a struct whose fields end at `at`. `None` where it is cut off or has tagged fields.
#[inline]
pub fn end_of_struct(bytes: &[u8], at: usize, flexible: bool) -> Option<usize> {
    if flexible { (bytes.get(at) == Some(&0)).then_some(at + 1) } else { (at <= bytes.len()).then_some(at) }
}

#[cfg(test)]
mod tests {
    use crate::messages::fetch_request::FetchPartition;
    use crate::messages::produce_request::PartitionProduceData;
    use crate::messages::{FetchRequest, ProduceRequest};
    use crate::{Decoder, Element, Message};
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    fn compare<M: Message, T: Element>(random: &mut StdRng) {
        for version in M::VERSIONS {
            let (flexible, mut found) = (version >= M::FLEXIBLE, 0);
            for _ in 0..2_000 {
                // Mostly zeros, so that lengths are small and tagged fields are rare.
                let byte = |random: &mut StdRng| [0, 0, 0, 0, 1, 3, 0x81, 0xff][random.random_range(0..8)];
                let bytes: Vec<u8> = (0..random.random_range(0..48)).map(|_| byte(random)).collect();
                let Some(len) = T::plain_len(&bytes, version, flexible) else { continue };
                let mut decoder = Decoder::new(bytes.clone().into());
                decoder.set_flexible(flexible);
                assert!(T::read(&mut decoder, version).is_ok(), "version {version}: {bytes:?}");
                assert_eq!(decoder.position(), len, "version {version}: {bytes:?}");
                found += 1;
            }
            assert!(found > 20, "version {version}: {found}");
        }
    }

    #[test]
    fn it_ends_where_reading_ends() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        compare::<ProduceRequest, PartitionProduceData>(&mut random);
        compare::<FetchRequest, FetchPartition>(&mut random);
    }
}
