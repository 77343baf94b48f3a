//! The CSV of `--export` and `--from-file`: `topic,partition,offset`, after the group if there are several (RFC 4180).

use corelog_base::TopicPartition;
use std::borrow::Cow;
use std::collections::BTreeMap;

type Offsets = BTreeMap<TopicPartition, i64>;

/// One line, without its end.
pub fn line(group: Option<&str>, at: &TopicPartition, offset: i64) -> String {
    let group = group.map(|group| format!("{},", quoted(group))).unwrap_or_default();
    format!("{group}{},{},{offset}", quoted(&at.topic), at.partition)
}

/// In quotes only where a reader would otherwise get another text.
fn quoted(field: &str) -> Cow<'_, str> {
    let needs_quotes = field.is_empty() || field.trim() != field || field.contains([',', '"', '\r', '\n', '\u{feff}']);
    if needs_quotes { format!("\"{}\"", field.replace('"', "\"\"")).into() } else { field.into() }
}

/// The first line that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("line {number}: {why}: {text}")]
pub struct InvalidLine {
    number: usize,
    why: &'static str,
    text: String,
}

/// The offsets by group. Lines without a group belong to `only_group`.
pub fn parse(text: &str, only_group: Option<&str>) -> Result<BTreeMap<String, Offsets>, InvalidLine> {
    let expected = only_group.map_or("expected group,topic,partition,offset", |_| "expected topic,partition,offset");
    let mut groups: BTreeMap<String, Offsets> = BTreeMap::new();
    let mut reader = csv::ReaderBuilder::new().has_headers(false).flexible(true).from_reader(text.as_bytes());
    // A flexible reader of valid UTF-8 in memory has no errors.
    for record in reader.records().flatten() {
        let raw = text[record.position().map_or(0, |at| at.byte() as usize)..].trim_start_matches(['\r', '\n']);
        let invalid = |why| InvalidLine {
            number: text[..text.len() - raw.len()].matches('\n').count() + 1,
            why,
            text: raw.lines().next().unwrap_or_default().to_owned(),
        };
        // Only a group can contain quotes or spaces. Spreadsheets add empty fields at the end.
        let mut fields: Vec<_> = record.iter().map(|field| field.trim().trim_matches('"')).collect();
        while fields.pop_if(|field| field.is_empty()).is_some() {}
        let (group, topic, partition, offset) = match (&fields[..], only_group) {
            ([], _) => continue,
            // A comment has one field, because a group's name can begin with `#`.
            ([comment], _) if comment.starts_with('#') => continue,
            (&[topic, partition, offset], Some(group)) => (group, topic, partition, offset),
            (&[_, topic, partition, offset], _) => (
                group_of(&record[0], raw).ok_or_else(|| invalid("text outside the group's quotes"))?,
                topic,
                partition,
                offset,
            ),
            _ => return Err(invalid(expected)),
        };
        let (Ok(partition), Ok(offset)) = (partition.parse(), offset.parse()) else { return Err(invalid(expected)) };
        groups.entry(group.to_owned()).or_default().insert(TopicPartition::new(topic, partition), offset);
    }
    Ok(groups)
}

/// Outer spaces count only inside quotes. The reader does not tell whether there were any, so `raw` has to.
fn group_of<'a>(field: &'a str, raw: &str) -> Option<&'a str> {
    let Some(inside) = raw.trim_start_matches([' ', '\t']).strip_prefix('"') else { return Some(field.trim()) };
    // The reader keeps the spaces around quotes, and after a leading space the quotes too.
    [field, field.trim_end(), field.trim().trim_matches('"')].into_iter().find(|name| {
        let rest = inside.strip_prefix(&(name.replace('"', "\"\"") + "\""));
        rest.is_some_and(|rest| rest.trim_start().starts_with(','))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    fn rows(text: &str, only_group: Option<&str>) -> Result<Vec<String>, String> {
        let groups = parse(text, only_group).map_err(|error| error.to_string())?;
        let rows = groups.iter().flat_map(|(id, all)| all.iter().map(move |(at, to)| format!("{id}|{at}|{to}")));
        Ok(rows.collect())
    }

    #[test]
    fn files_are_read_as_people_and_programs_write_them() {
        for (text, only_group, expected) in [
            ("t,0,5\n\"u\",1,6", Some("g"), &["g|t-0|5", "g|u-1|6"][..]),
            ("t, 0, 5,,\r\n\r\n,,,\r\n \"u\" ,\"1\",\"6\"\r", Some("g"), &["g|t-0|5", "g|u-1|6"]),
            (" \" g\" ,t,0,5\n\"h\" ,t,0,6\n i ,t,0,7", None, &[" g|t-0|5", "h|t-0|6", "i|t-0|7"]),
            ("# a comment\n#g,t,0,5", None, &["#g|t-0|5"]),
            ("\"g,t\",0,5\n", Some("g"), &["g|g,t-0|5"]),
            ("\"a,\"\"b\"\"\",t,0,5\nc\"d,t,0,6\n", None, &["a,\"b\"|t-0|5", "c\"d|t-0|6"]),
        ] {
            assert_eq!(rows(text, only_group).unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn an_error_names_the_line() {
        for (text, error) in [
            ("g,t,0,5\r\nt,0,5\r\n", "line 2: expected group,topic,partition,offset: t,0,5"),
            ("group,topic,partition,offset", "line 1: expected"),
            ("g;t;0;5", "line 1: expected"),
            ("g,t,0,", "line 1: expected"),
            ("\n\"g,t,0,5\n", "line 2: expected"),
            ("\"g\"h,t,0,5", "line 1: text outside"),
        ] {
            assert!(rows(text, None).unwrap_err().starts_with(error), "{text:?}");
        }
    }

    #[test]
    fn any_group_makes_the_round_trip_and_no_text_panics() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        let letters = ['a', '1', '\u{e9}', ',', '"', ' ', '\t', '\r', '\n', '\u{a0}', '#', '\\'];
        for _ in 0..5000 {
            let length = random.random_range(0..8);
            let group: String = (0..length).map(|_| letters.choose(&mut random).unwrap()).collect();
            let text = format!("{}\nz,t,0,1\n", line(Some(&group), &TopicPartition::new("t", 2), 7));
            assert_eq!(parse(&text, None).unwrap()[&group], [(TopicPartition::new("t", 2), 7)].into(), "seed {seed}");
            drop(parse(&group, Some("g")));
        }
    }
}
