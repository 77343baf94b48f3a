//! Detects easily missed mistakes in a properties file: duplicate keys, unusual whitespace and quotes.

use super::properties::Entry;
use super::table::Table;
use super::value::java_trim;
use std::collections::BTreeMap;

/// The value of each key, with a warning for each that may not be what was meant. Values are not shown: some are secret.
pub(super) fn settled(entries: Vec<Entry>, warnings: &mut Vec<String>) -> BTreeMap<String, String> {
    let mut settled: BTreeMap<String, Entry> = BTreeMap::new();
    for mut entry in entries {
        if Table::broker().get(&entry.key).is_some() {
            let plain = without_odd_blanks(&entry.value);
            if plain != java_trim(&entry.value) {
                warnings.push(format!(
                    "line {}: the value of {} starts or ends with whitespace other than a plain space. corelog \
                     ignores it, but Apache Kafka treats it as part of the value: remove it",
                    entry.line, entry.key
                ));
                entry.value = plain.to_owned();
            }
            if is_quoted(&entry.value) {
                warnings.push(format!(
                    "line {}: the value of {} is in quotes, which become part of the value: remove them",
                    entry.line, entry.key
                ));
            }
        }
        if let Some(before) = settled.get(&entry.key).filter(|before| before.value != entry.value) {
            let (key, first, last) = (&entry.key, before.line, entry.line);
            warnings.push(format!(
                "{key} is set in line {first} and again in line {last}; the last value is used: remove one"
            ));
        }
        settled.insert(entry.key.clone(), entry);
    }
    settled.into_iter().map(|(key, entry)| (key, entry.value)).collect()
}

/// Without what looks like a space and is none, such as U+00A0 or U+200B, at both ends.
fn without_odd_blanks(value: &str) -> &str {
    value.trim_matches(|c: char| {
        c.is_whitespace() || c <= ' ' || matches!(c, '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}')
    })
}

fn is_quoted(value: &str) -> bool {
    let quote = |c: char| matches!(c, '"' | '\'' | '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}');
    let value = value.trim();
    value.chars().count() > 1 && value.starts_with(quote) && value.ends_with(quote)
}

#[cfg(test)]
mod tests {
    use super::super::properties::entries;
    use super::*;

    fn read(text: &str) -> (Vec<String>, Vec<String>) {
        let mut warnings = Vec::new();
        let settled = settled(entries(text.as_bytes()).unwrap(), &mut warnings);
        (settled.into_iter().map(|(key, value)| format!("{key}={value}")).collect(), warnings)
    }

    #[test]
    fn what_was_typed_by_mistake_is_told() {
        for (text, want, told) in [
            ("num.partitions = 3 \n", "num.partitions=3 ", ""),
            ("num.partitions=3\nnum.partitions=3\n", "num.partitions=3", ""),
            ("# note\nnum.partitions=3\n\nnum.partitions=4\n", "num.partitions=4", "in line 2 and again in line 4"),
            ("num.partitions=3\u{a0}\n", "num.partitions=3", "line 1: the value of num.partitions starts or ends with"),
            ("log.dirs=\u{200b}/data\n", "log.dirs=/data", "log.dirs starts or ends with"),
            ("log.dirs=\"/data\"\n", "log.dirs=\"/data\"", "log.dirs is in quotes"),
            ("log.dirs=\u{201c}/data\u{201d}\n", "log.dirs=\u{201c}/data\u{201d}", "log.dirs is in quotes"),
            ("my.plugin.key=\"a\"\n", "my.plugin.key=\"a\"", ""),
            ("log.dirs=\"\n", "log.dirs=\"", ""),
        ] {
            let (settled, warnings) = read(text);
            assert_eq!(settled, [want], "{text:?}");
            assert_eq!(warnings.is_empty(), told.is_empty(), "{text:?}: {warnings:?}");
            assert!(warnings.iter().all(|warning| warning.contains(told)), "{text:?}: {warnings:?}");
        }
    }
}
