//! The one thing the broker reads of a consumer's opaque metadata: the topics it wants.

/// The encoded topic names of a `consumer` protocol subscription, whatever its version; `None` when unreadable.
/// Members with equal subscriptions have equal lists, although the rest of their metadata differs.
pub fn topic_list(metadata: &[u8]) -> Option<&[u8]> {
    // Later versions only append: version 0 reads the topics of all.
    let (count, list) = metadata.get(2..)?.split_first_chunk::<4>()?;
    let mut rest = list;
    for _ in 0..u32::try_from(i32::from_be_bytes(*count)).ok()? {
        next_topic(&mut rest)?;
    }
    let (user_data_len, user_data) = rest.split_first_chunk::<4>()?;
    let is_whole = usize::try_from(i32::from_be_bytes(*user_data_len)).unwrap_or(0) <= user_data.len();
    list.get(..list.len() - rest.len()).filter(|_| is_whole)
}

/// The names in a [`topic_list`].
pub fn topics(mut list: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || next_topic(&mut list))
}

fn next_topic<'a>(list: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, rest) = list.split_first_chunk::<2>()?;
    let (name, rest) = rest.split_at_checked(usize::try_from(i16::from_be_bytes(*len)).ok()?)?;
    *list = rest;
    Some(name)
}
