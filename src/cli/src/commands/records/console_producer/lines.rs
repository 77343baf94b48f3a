//! Lines of standard input as records (`org.apache.kafka.tools.LineMessageReader`).

use crate::client::producer::NewRecord;
use corelog_base::pattern::java::JavaRegex;
use corelog_ring::plain::Input;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;

const READ_BYTES: usize = 64 << 10;

/// Standard input cut into lines: at a line feed, a carriage return, or both.
#[derive(Debug)]
pub struct Lines {
    bytes: Vec<u8>,
    /// Where the next line begins.
    at: usize,
    /// No line ends between `at` and here.
    searched: usize,
    /// So much of a line is kept; no record may be longer.
    line_max: usize,
    /// Bytes of the next line that were not kept.
    dropped: usize,
    input_ended: bool,
}

/// A line of the input.
#[derive(Debug, PartialEq, Eq)]
pub enum Line<'a> {
    /// Its text.
    Text(Cow<'a, str>),
    /// It has so many bytes, more than are kept.
    TooLong(usize),
}

impl Lines {
    /// Nothing is read yet. Lines above `line_max` bytes are counted, not kept.
    pub fn new(line_max: usize) -> Self {
        Self { bytes: Vec::new(), at: 0, searched: 0, line_max, dropped: 0, input_ended: false }
    }

    /// Reads what there is.
    pub fn fill(&mut self, input: &mut Input) -> io::Result<()> {
        self.make_room();
        let filled = self.bytes.len();
        self.bytes.resize(filled + READ_BYTES, 0);
        let read = input.read(self.bytes.get_mut(filled..).unwrap_or_default());
        self.bytes.truncate(filled + *read.as_ref().unwrap_or(&0));
        self.input_ended = read? == 0;
        Ok(())
    }

    /// Lets go of the lines handed out, and of one that is too long.
    fn make_room(&mut self) {
        self.bytes.drain(..self.at);
        self.searched -= self.at;
        self.at = 0;
        if self.searched > self.line_max || self.dropped > 0 {
            self.bytes.drain(..self.searched);
            self.dropped += self.searched;
            self.searched = 0;
        }
    }

    /// The next whole line; at the end of the input also one without an end.
    pub fn next(&mut self) -> Option<Line<'_>> {
        let unseen = self.bytes.get(self.searched..)?;
        let found = memchr::memchr2(b'\n', b'\r', unseen);
        let end = self.searched + found.unwrap_or(unseen.len());
        self.searched = end;
        let behind = match self.bytes.get(end..)? {
            // The line feed of a pair may not have come yet.
            [b'\r'] if !self.input_ended => return None,
            [b'\r', b'\n', ..] => end + 2,
            [_, ..] => end + 1,
            [] if self.input_ended && (end > self.at || self.dropped > 0) => end,
            [] => return None,
        };
        let line = self.bytes.get(self.at..end)?;
        let line = match std::mem::take(&mut self.dropped) + line.len() {
            length if length > self.line_max => Line::TooLong(length),
            _ => Line::Text(str::from_utf8(line).map_or_else(|_| String::from_utf8_lossy(line), Cow::Borrowed)),
        };
        (self.at, self.searched) = (behind, behind);
        Some(line)
    }

    /// True when there is no line left and none will come.
    pub fn ended(&self) -> bool {
        self.input_ended && self.at >= self.bytes.len() && self.dropped == 0
    }
}

/// How a line is read.
#[derive(Debug)]
pub struct LineReader {
    parse_key: bool,
    key_separator: String,
    parse_headers: bool,
    headers_delimiter: String,
    headers_separator: JavaRegex,
    headers_key_separator: String,
    ignore_error: bool,
    null_marker: Option<String>,
    line: usize,
}

impl LineReader {
    /// Reads its properties.
    ///
    /// # Errors
    /// A sentence: separators that cannot be told apart.
    pub fn of(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let text = |key: &str, default: &str| properties.get(key).map_or(default, String::as_str).to_owned();
        let flag = |key: &str| properties.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let separators = [
            ("headers.delimiter", text("headers.delimiter", "\t")),
            ("headers.separator", text("headers.separator", ",")),
            ("headers.key.separator", text("headers.key.separator", ":")),
            ("key.separator", text("key.separator", "\t")),
        ];
        let null_marker = properties.get("null.marker").cloned();
        for (at, (name, separator)) in separators.iter().enumerate().take(3) {
            for (other_name, other) in separators.iter().take(3).skip(at + 1) {
                if separator == other {
                    return Err(format!("{name} and {other_name} may not be equal"));
                }
            }
        }
        if let Some((name, _)) = separators.iter().find(|(_, separator)| null_marker.as_ref() == Some(separator)) {
            return Err(format!("null.marker and {name} may not be equal"));
        }
        let [(_, headers_delimiter), (_, headers_separator), (_, headers_key_separator), (_, key_separator)] =
            separators;
        Ok(Self {
            parse_key: flag("parse.key"),
            key_separator,
            parse_headers: flag("parse.headers"),
            headers_delimiter,
            headers_separator: JavaRegex::new(&headers_separator)
                .map_err(|error| format!("headers.separator: {headers_separator} is an invalid regex: {error}."))?,
            headers_key_separator,
            ignore_error: flag("ignore.error"),
            null_marker,
            line: 0,
        })
    }

    /// Counts a line that cannot be read.
    pub fn pass_over(&mut self) {
        self.line += 1;
    }

    /// The number of the last line, from 1.
    pub fn line_number(&self) -> usize {
        self.line
    }

    /// The record of a line.
    ///
    /// # Errors
    /// A sentence: a separator is missing.
    pub fn read(&mut self, line: &str) -> Result<NewRecord, String> {
        self.line += 1;
        let mut rest = line;
        let headers = self.part(self.parse_headers, line, &mut rest, &self.headers_delimiter, "headers delimiter")?;
        let key = self.part(self.parse_key, line, &mut rest, &self.key_separator, "key separator")?;
        let bytes = |text: &str| (Some(text) != self.null_marker.as_deref()).then(|| text.as_bytes().to_vec());
        let headers = match headers {
            Some(headers) if Some(headers) != self.null_marker.as_deref() => self.headers(headers)?,
            _ => Vec::new(),
        };
        Ok(NewRecord { key: key.and_then(bytes), value: bytes(rest), headers })
    }

    /// What stands before the separator; `rest` begins behind it.
    fn part<'a>(
        &self,
        wanted: bool,
        line: &str,
        rest: &mut &'a str,
        separator: &str,
        name: &str,
    ) -> Result<Option<&'a str>, String> {
        if !wanted {
            return Ok(None);
        }
        match memchr::memmem::find(rest.as_bytes(), separator.as_bytes()).map(|at| rest.split_at(at)) {
            Some((part, behind)) => {
                *rest = &behind[separator.len()..];
                Ok(Some(part))
            }
            None if self.ignore_error => Ok(None),
            None => Err(format!(
                "org.apache.kafka.common.KafkaException: No {name} found on line number {}: '{line}'",
                self.line
            )),
        }
    }

    fn headers(&self, text: &str) -> Result<Vec<(String, Option<Vec<u8>>)>, String> {
        let mut headers = Vec::new();
        for pair in self.headers_separator.split(text).map_err(|error| error.to_string())? {
            let Some((name, value)) = pair.split_once(&self.headers_key_separator) else {
                if self.ignore_error {
                    headers.push((pair.to_owned(), None));
                    continue;
                }
                return Err(format!(
                    "org.apache.kafka.common.KafkaException: No header key separator found in pair '{pair}' on line \
                     number {}",
                    self.line
                ));
            };
            if Some(name) == self.null_marker.as_deref() {
                return Err(format!(
                    "org.apache.kafka.common.KafkaException: Header keys should not be equal to the null marker \
                     '{name}' as they can't be null"
                ));
            }
            let value = (Some(value) != self.null_marker.as_deref()).then(|| value.as_bytes().to_vec());
            headers.push((name.to_owned(), value));
        }
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(pairs: &[(&str, &str)]) -> Result<LineReader, String> {
        LineReader::of(&pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    fn text(bytes: &Option<Vec<u8>>) -> &str {
        bytes.as_deref().map_or("null", |bytes| std::str::from_utf8(bytes).unwrap())
    }

    #[test]
    fn lines_hold_headers_keys_and_values() {
        let mut all = reader(&[("parse.key", "true"), ("parse.headers", "true"), ("null.marker", "N")]).unwrap();
        let record = all.read("a:1,b:N\tkey\tva\tlue").unwrap();
        assert_eq!((text(&record.key), text(&record.value)), ("key", "va\tlue"));
        assert_eq!(record.headers, [("a".to_owned(), Some(b"1".to_vec())), ("b".to_owned(), None)]);
        let nulls = all.read("N\tN\tN").unwrap();
        assert_eq!((text(&nulls.key), text(&nulls.value), nulls.headers.len()), ("null", "null", 0));
        assert!(all.read("no separator").unwrap_err().contains("No headers delimiter found on line number 3"));
        assert!(all.read("x\tk\tv").unwrap_err().contains("No header key separator found in pair 'x'"));
        let mut plain = reader(&[]).unwrap();
        assert_eq!(text(&plain.read("a\tb").unwrap().value), "a\tb");
        let mut lenient = reader(&[("parse.key", "true"), ("ignore.error", "true")]).unwrap();
        assert_eq!(lenient.read("alone").unwrap().key, None);
    }

    #[test]
    fn separators_must_be_told_apart() {
        for pairs in [
            &[("headers.delimiter", ",")][..],
            &[("headers.separator", ":")],
            &[("null.marker", "\t")],
            &[("null.marker", ":")],
        ] {
            assert!(reader(pairs).unwrap_err().contains("may not be equal"), "{pairs:?}");
        }
    }

    #[test]
    fn input_is_cut_at_every_kind_of_line_end() {
        let mut lines = Lines { bytes: b"a\nb\r\nc\rd".to_vec(), ..Lines::new(100) };
        for text in ["a", "b", "c"] {
            assert_eq!(lines.next(), Some(Line::Text(text.into())));
        }
        assert!(lines.next().is_none() && !lines.ended());
        lines.input_ended = true;
        assert_eq!(lines.next(), Some(Line::Text("d".into())));
        assert!(lines.ended() && lines.next().is_none());
        let mut half = Lines { bytes: b"a\r".to_vec(), ..Lines::new(100) };
        assert_eq!(half.next(), None, "a line feed may follow");
        half.bytes.extend(b"\nb\n");
        assert_eq!(half.next(), Some(Line::Text("a".into())));
        assert_eq!(half.next(), Some(Line::Text("b".into())));
    }

    #[test]
    fn of_a_line_that_is_too_long_only_the_length_is_kept() {
        let mut lines = Lines::new(10);
        for _ in 0..100 {
            lines.make_room();
            lines.bytes.extend([b'x'; 7]);
            assert_eq!(lines.next(), None);
            assert!(lines.bytes.len() <= 10 + 7, "{}", lines.bytes.len());
        }
        lines.make_room();
        lines.bytes.extend(b"\nshort\n");
        assert_eq!(lines.next(), Some(Line::TooLong(700)));
        assert_eq!(lines.next(), Some(Line::Text("short".into())));
        lines.bytes.extend([b'x'; 11]);
        assert_eq!(lines.next(), None);
        lines.make_room();
        lines.input_ended = true;
        assert!(!lines.ended());
        assert_eq!(lines.next(), Some(Line::TooLong(11)));
        assert_eq!(lines.next(), None);
        assert!(lines.ended());
    }
}
