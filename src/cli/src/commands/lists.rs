//! Lists in arguments, split as Kafka's tools split them.

/// Java's `String.split`: empty items at the end do not count, so a list that a shell loop builds may end with its
/// separator. Empty items before others are kept, and so is an empty text.
pub fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let items = text.trim_end_matches(separator);
    items.split(separator).filter(move |_| !items.is_empty() || text.is_empty())
}

/// For a flag that Kafka declares with `withValuesSeparatedBy`, which drops every empty item.
pub fn drop_empty(items: &mut Vec<String>) {
    items.retain(|item| !item.is_empty());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_items_at_the_end_are_dropped() {
        for (text, items) in
            [("a,b", &["a", "b"][..]), ("a,b,,", &["a", "b"]), (",a,,b", &["", "a", "", "b"]), (",", &[]), ("", &[""])]
        {
            assert_eq!(Vec::from_iter(split(text, ',')), items, "{text:?}");
        }
    }
}
