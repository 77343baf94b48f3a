//! What keys do, for DescribeConfigs (KIP-569): in a sentence of our own each.

use super::synonyms::SYNONYMS;
use super::table::Table;
use std::collections::HashMap;
use std::sync::LazyLock;

const TEXT: &str = include_str!("documentation.tsv");

/// What a key does; `None` where nothing is written of it.
pub fn documentation(name: &str) -> Option<&'static str> {
    of(name).or_else(|| {
        let (topic_key, _) = SYNONYMS.iter().find(|(_, chain)| chain.iter().any(|(key, _)| *key == name))?;
        Table::broker().get(name).and_then(|_| of(topic_key))
    })
}

fn of(name: &str) -> Option<&'static str> {
    static BY_KEY: LazyLock<HashMap<&str, &str>> =
        LazyLock::new(|| TEXT.lines().filter_map(|line| line.split_once('\t')).collect());
    BY_KEY.get(name).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_key_is_documented_and_every_text_is_of_a_known_key() {
        for key in Table::topic().keys() {
            assert!(documentation(key.name).is_some(), "{}", key.name);
        }
        let rows: Vec<_> = TEXT.lines().filter(|line| !line.starts_with('#')).collect();
        assert!(rows.is_sorted());
        for row in rows {
            let (key, text) = row.split_once('\t').unwrap();
            let tables = [Table::broker(), Table::topic(), Table::group(), Table::client_metrics()];
            assert!(tables.iter().any(|table| table.get(key).is_some()), "{key}");
            assert!(text.ends_with('.'), "{key}");
        }
        assert_eq!(documentation("log.retention.hours"), documentation("retention.ms"));
        assert_eq!(documentation("my.plugin.key"), None);
    }
}
