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

/// The offsets by group. Lines without a group belong to `only_group`.
///
/// # Errors
/// A sentence that names the first line that cannot be read.
pub fn parse(text: &str, only_group: Option<&str>) -> Result<BTreeMap<String, Offsets>, String> {
    let mut groups: BTreeMap<String, Offsets> = BTreeMap::new();
    let mut rest = text;
    while !rest.is_empty() {
        let start = rest;
        let invalid = |why: &str| {
            let number = text[..text.len() - start.len()].matches('\n').count() + 1;
            format!("line {number}: {why}: {}", start.lines().next().unwrap_or_default())
        };
        let fields = record(&mut rest).map_err(invalid)?;
        let expected = || match only_group {
            Some(_) => invalid("expected topic,partition,offset"),
            None => invalid("expected group,topic,partition,offset"),
        };
        let (group, topic, partition, offset) = match (&fields[..], only_group) {
            ([], _) => continue,
            ([topic, partition, offset], Some(group)) => (group, topic, partition, offset),
            ([group, topic, partition, offset], _) => (group.as_str(), topic, partition, offset),
            _ => return Err(expected()),
        };
        let (Ok(partition), Ok(offset)) = (partition.trim().parse(), offset.trim().parse()) else {
            return Err(expected());
        };
        groups.entry(group.to_owned()).or_default().insert(TopicPartition::new(topic.as_str(), partition), offset);
    }
    Ok(groups)
}

/// Takes one record off `rest`. Empty fields at its end, which spreadsheets add, are dropped.
fn record(rest: &mut &str) -> Result<Vec<String>, &'static str> {
    let mut fields = vec![field(rest)?];
    while let Some(next) = rest.strip_prefix(',') {
        *rest = next;
        fields.push(field(rest)?);
    }
    if !rest.is_empty() {
        *rest = rest.strip_prefix(['\r', '\n']).ok_or("text follows a closing quote")?;
    }
    while fields.pop_if(|field| field.is_empty()).is_some() {}
    Ok(fields)
}

/// Takes one field off `rest`, with the spaces around it.
fn field(rest: &mut &str) -> Result<String, &'static str> {
    const SPACES: [char; 2] = [' ', '\t'];
    let Some(mut inside) = rest.trim_start_matches(SPACES).strip_prefix('"') else {
        let (field, after) = rest.split_at(rest.find([',', '\r', '\n']).unwrap_or(rest.len()));
        *rest = after;
        return Ok(field.trim().to_owned());
    };
    let mut field = String::new();
    loop {
        let (part, after) = inside.split_once('"').ok_or("a quote is not closed")?;
        field.push_str(part);
        let Some(more) = after.strip_prefix('"') else {
            *rest = after.trim_start_matches(SPACES);
            return Ok(field);
        };
        field.push('"');
        inside = more;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    fn rows(text: &str, only_group: Option<&str>) -> Result<Vec<String>, String> {
        let groups = parse(text, only_group)?;
        let rows = groups.iter().flat_map(|(id, all)| all.iter().map(move |(at, to)| format!("{id}|{at}|{to}")));
        Ok(rows.collect())
    }

    #[test]
    fn files_are_read_as_people_and_programs_write_them() {
        for (text, only_group, expected) in [
            ("t,0,5\n\"u\",1,6", Some("g"), &["g|t-0|5", "g|u-1|6"][..]),
            ("t, 0, 5,,\r\n\r\n,,,\r\n \"u\" ,\"1\",\"6\"\r", Some("g"), &["g|t-0|5", "g|u-1|6"]),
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
            ("\n\"g,t,0,5\n", "line 2: a quote is not closed"),
            ("\"g\"h,t,0,5", "line 1: text follows a closing quote"),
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
