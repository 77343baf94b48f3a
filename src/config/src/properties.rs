//! Java's `.properties` format (`java.util.Properties.load`).

use corelog_base::file_text::{self, REPLACEMENT};
use std::collections::BTreeMap;
use std::fmt;

/// Why bytes are not a properties file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PropertiesError {
    /// Kafka would misread the file in UTF-8, so the remedy is an escape.
    #[error(
        "a byte is not valid UTF-8 in {0}. Write each character outside ASCII as an escape, such as \\u00e9 for \u{e9}"
    )]
    InvalidBytes(Places),
    #[error("line {line} has zero bytes, as UTF-16 without a byte order mark has: save the file as UTF-8")]
    ZeroBytes { line: usize },
    #[error("line {line}: malformed \\uxxxx escape")]
    MalformedEscape { line: usize },
}

/// Keys with their lines. It has no values, because some are secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Places(Vec<(String, usize)>);

impl Places {
    fn of<'a>(entries: impl Iterator<Item = &'a Entry>) -> Option<Self> {
        Some(Self(entries.map(|entry| (entry.key.clone(), entry.line)).collect())).filter(|places| !places.0.is_empty())
    }
}

impl fmt::Display for Places {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A line may hold only a secret, which is then read as its key.
        let place = |(key, line): &(String, usize)| match key.is_ascii() && key.contains(['.', '_']) {
            true => format!("line {line} ({key})"),
            false => format!("line {line}"),
        };
        f.write_str(&Vec::from_iter(self.0.iter().map(place)).join(", "))
    }
}

/// The entries that Apache Kafka reads differently, because it takes the file as ISO-8859-1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Latin1Difference {
    pub places: Places,
    /// A comment is not valid UTF-8.
    pub has_invalid_bytes: bool,
}

impl Latin1Difference {
    pub(super) fn of(bytes: &[u8], entries: &[Entry]) -> Option<Self> {
        let latin1 = split_entries(&encoding_rs::mem::decode_latin1(bytes)).unwrap_or_default();
        let latin1 = BTreeMap::from_iter(latin1.iter().map(|entry| (entry.line, entry)));
        let places = Places::of(entries.iter().filter(|entry| latin1.get(&entry.line) != Some(entry)))?;
        Some(Self { places, has_invalid_bytes: file_text::decode_lossy(bytes).1 })
    }
}

impl fmt::Display for Latin1Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "corelog and Apache Kafka read {} of the properties file differently. Save it as ASCII without a byte order \
             mark, with escapes for other characters. For \u{e9} in UTF-8, corelog reads \\u00e9 and Kafka reads \\u00c3\\u00a9",
            self.places
        )
    }
}

/// Reads a properties file. Later lines of a key win.
pub fn parse(bytes: &[u8]) -> Result<BTreeMap<String, String>, PropertiesError> {
    Ok(entries(bytes)?.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// One `key=value` of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The line it begins in, counted from 1.
    pub line: usize,
    /// The key, unescaped.
    pub key: String,
    /// The value, unescaped.
    pub value: String,
}

/// All entries of a properties file in their order.
pub(super) fn entries(bytes: &[u8]) -> Result<Vec<Entry>, PropertiesError> {
    let (text, has_invalid_bytes) = file_text::decode_lossy(bytes);
    let entries = split_entries(&text)?;
    let is_invalid =
        |entry: &&Entry| has_invalid_bytes && [&entry.key, &entry.value].iter().any(|it| it.contains(REPLACEMENT));
    Places::of(entries.iter().filter(is_invalid)).map(PropertiesError::InvalidBytes).map_or(Ok(entries), Err)
}

fn split_entries(text: &str) -> Result<Vec<Entry>, PropertiesError> {
    let entry = |(line, text): (usize, String)| {
        // A crash can leave zero bytes at the end of a file.
        if text.trim_end_matches('\0').contains('\0') {
            return Err(PropertiesError::ZeroBytes { line });
        }
        let (key, value) = split(&text);
        let read = |part: &str| unescape(part).ok_or(PropertiesError::MalformedEscape { line });
        Ok(Entry { line, key: read(key)?, value: read(value)? })
    };
    logical_lines(text).into_iter().map(entry).collect()
}

/// Joins continued lines; drops blank lines and comments. Numbers count natural lines from 1.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    // "\r\n" gives one empty line more, which is dropped like any other.
    let mut number = 0;
    for natural in text.split_inclusive(['\n', '\r']) {
        let after_cr = natural == "\n" && number > 0 && text[..offset(text, natural)].ends_with('\r');
        if after_cr {
            continue;
        }
        number += 1;
        let natural = natural.trim_end_matches(['\n', '\r']).trim_start_matches(BLANK);
        // While nothing of a line was read, the next may still be a comment, also after a continuation.
        let (first, mut line) = match open.take().filter(|(_, begun)| !begun.is_empty()) {
            Some(begun) => begun,
            None if natural.is_empty() || natural.starts_with(['#', '!']) => continue,
            None => (number, String::new()),
        };
        let backslashes = natural.len() - natural.trim_end_matches('\\').len();
        if backslashes % 2 == 1 {
            line.push_str(&natural[..natural.len() - 1]);
            open = Some((first, line));
        } else {
            line.push_str(natural);
            lines.push((first, line));
        }
    }
    // A backslash as the very last character still begins a line, as in Java.
    lines.extend(open.filter(|(_, line)| !line.is_empty() || text.ends_with('\\')));
    lines
}

const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// Where `part`, a slice of `text`, begins in it.
fn offset(text: &str, part: &str) -> usize {
    (part.as_ptr() as usize).saturating_sub(text.as_ptr() as usize)
}

/// Splits at the first unescaped `=`, `:` or blank; blanks round one `=` or `:` belong to neither side.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.char_indices().find(|(_, c)| {
        let found = !escaped && (matches!(c, '=' | ':') || BLANK.contains(c));
        escaped = *c == '\\' && !escaped;
        found
    });
    let Some((end, _)) = end else { return (line, "") };
    let rest = line[end..].trim_start_matches(BLANK);
    let value = rest.strip_prefix(['=', ':']).map_or(rest, |value| value.trim_start_matches(BLANK));
    (&line[..end], value)
}

fn unescape(text: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = if c == '\\' {
            match chars.next() {
                None => break,
                Some('u') => {
                    let digits: String = chars.by_ref().take(4).collect();
                    let hex = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
                    units.push(u16::from_str_radix(&digits, 16).ok().filter(|_| hex)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
            }
        } else {
            c
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

/// One line of a file. It is ASCII, so it means the same in ISO-8859-1, which Apache Kafka reads, and in UTF-8.
pub fn line(key: &str, value: &str) -> String {
    let before_space = if value.starts_with(' ') { "\\" } else { "" };
    format!("{}={before_space}{}\n", escape(key, " =:#!"), escape(value, ""))
}

fn escape(text: &str, separators: &str) -> String {
    let escaped = text.encode_utf16().map(|unit| match u8::try_from(unit).map(char::from) {
        Ok('\n') => "\\n".to_owned(),
        Ok(c) if c == '\\' || separators.contains(c) => format!("\\{c}"),
        Ok(c @ ' '..='~') => c.to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<(String, String)> {
        parse(text.as_bytes()).unwrap().into_iter().collect()
    }

    #[test]
    fn lines_are_read_as_java_reads_them() {
        let table: &[(&str, &[(&str, &str)])] = &[
            ("a=b", &[("a", "b")]),
            ("a = b ", &[("a", "b ")]),
            ("a:b", &[("a", "b")]),
            ("a b c", &[("a", "b c")]),
            ("a  :  b", &[("a", "b")]),
            ("a = = b", &[("a", "= b")]),
            ("a", &[("a", "")]),
            ("a=", &[("a", "")]),
            ("=b", &[("", "b")]),
            ("  # note\n! note\n\n\t\n a=1", &[("a", "1")]),
            ("a=1\r\nb=2\rc=3", &[("a", "1"), ("b", "2"), ("c", "3")]),
            ("a=1,\\\n   2,\\\r\n\t3\nb=4", &[("a", "1,2,3"), ("b", "4")]),
            ("a=1\\\n# no comment", &[("a", "1# no comment")]),
            ("a=1\\\n\nb=2", &[("a", "1"), ("b", "2")]),
            ("a=c:\\\\d\\\\\nb=2", &[("a", "c:\\d\\"), ("b", "2")]),
            ("a=\\u0041\\u00e9\\uD83D\\uDE00", &[("a", "Aé😀")]),
            ("a\\ b\\=c\\:d=e", &[("a b=c:d", "e")]),
            ("a=\\t\\n\\r\\f\\q\\#", &[("a", "\t\n\r\u{c}q#")]),
            ("a=x\\", &[("a", "x")]),
            ("listeners=PLAINTEXT://[::1]:9092", &[("listeners", "PLAINTEXT://[::1]:9092")]),
            ("a=1\na=2", &[("a", "2")]),
            ("a=b#c", &[("a", "b#c")]),
            ("\u{feff}a=1", &[("a", "1")]),
            ("\\", &[("", "")]),
            ("\\\n", &[]),
        ];
        for (text, want) in table {
            let want: Vec<_> = want.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            assert_eq!(read(text), want, "{text:?}");
        }
    }

    #[test]
    fn an_invalid_byte_is_ignored_in_a_comment_and_named_in_each_value() {
        assert_eq!(parse(b"# \xe9\na=\xc3\xa9").unwrap()["a"], "é");
        let error = parse(b"a=\xe9\nb=1\nc=\\\n# \xe9").unwrap_err().to_string();
        assert!(error.contains("in line 1, line 3. ") && error.contains("\\u00e9"), "{error}");
    }

    #[test]
    fn utf16_needs_its_byte_order_mark() {
        assert_eq!(parse(b"\xff\xfea\0=\x001\0").unwrap()["a"], "1");
        assert_eq!(parse(b"a\0=\x001\0"), Err(PropertiesError::ZeroBytes { line: 1 }));
        assert_eq!(parse(b"a=1\n\0\0\0").unwrap()["a"], "1");
    }

    #[test]
    fn entries_that_kafka_reads_differently_are_named() {
        for (bytes, places) in [
            (&b"# \xe9\na=\\u00e9"[..], None),
            ("\u{feff}# é\na=1".as_bytes(), None),
            ("\u{feff}a=1\nb=2\nc=é".as_bytes(), Some("line 1, line 3")),
            (b"\xff\xfea\0=\x001\0", Some("line 1")),
        ] {
            let difference = Latin1Difference::of(bytes, &entries(bytes).unwrap());
            assert_eq!(difference.map(|it| it.places.to_string()).as_deref(), places);
        }
    }

    #[test]
    fn a_bad_escape_names_its_line() {
        for bad in ["x=1\ny=\\u12", "x=1\ny=\\u12g4", "x=\\\n1\n", "# c\ny=\\u+123"] {
            let told = parse(bad.as_bytes());
            if bad.contains("\\u") {
                assert_eq!(told.unwrap_err().to_string(), "line 2: malformed \\uxxxx escape", "{bad:?}");
            } else {
                assert!(told.is_ok());
            }
        }
    }

    /// Random files of all that is special in the format.
    #[test]
    fn files_are_read_as_java_itself_read_them() {
        let rows = include_str!("testdata/properties.tsv").lines().filter(|line| !line.starts_with('#'));
        let mut read = 0;
        for row in rows {
            let (file, want) = row.split_once('\t').unwrap();
            let file = bytes(file);
            let shown = String::from_utf8_lossy(&file);
            match parse(&file) {
                Err(_) => assert_eq!(want, "!", "{shown:?}"),
                Ok(map) => {
                    let pairs = want.split(',').filter(|pair| !pair.is_empty());
                    let want: Vec<_> = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "no error"))).collect();
                    let got: Vec<_> = map.iter().map(|(k, v)| (hex(k), hex(v))).collect();
                    let got: Vec<_> = got.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
                    assert_eq!(got, want, "{shown:?}");
                }
            }
            read += 1;
        }
        assert_eq!(read, 400);
    }

    fn hex(text: &str) -> String {
        text.bytes().map(|byte| format!("{byte:02x}")).collect()
    }

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }
}
