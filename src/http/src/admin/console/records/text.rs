//! Comparing and finding text, whatever its JSON escapes and optionally its case (pure).

use memchr::memmem::Finder;
use std::borrow::Cow;
use std::cmp::Ordering;

/// Text is converted in pieces of this size, so a large record is never copied whole.
const WINDOW_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Case {
    #[default]
    Exact,
    Ignored,
}

impl Case {
    /// Goes through upper case, because some letters have two lower-case forms, such as σ and ς.
    fn fold(self, c: char) -> char {
        match self {
            Self::Exact => c,
            Self::Ignored if c.is_ascii() => c.to_ascii_lowercase(),
            Self::Ignored => {
                let mut upper = c.to_uppercase();
                let upper = upper.next().filter(|_| upper.next().is_none()).unwrap_or(c);
                upper.to_lowercase().next().unwrap_or(c)
            }
        }
    }

    pub fn compare(self, a: &str, b: &str) -> Ordering {
        match self {
            Self::Exact => a.cmp(b),
            Self::Ignored => a.chars().map(|c| self.fold(c)).cmp(b.chars().map(|c| self.fold(c))),
        }
    }
}

/// Text to search for.
pub struct Needle {
    /// In lower case if case is ignored.
    text: String,
    case: Case,
    finder: Box<Finder<'static>>,
    sorted_chars: Vec<char>,
}

impl Needle {
    pub fn new(text: &str, case: Case) -> Self {
        let text: String = text.chars().map(|c| case.fold(c)).collect();
        let mut sorted_chars = Vec::from_iter(text.chars());
        sorted_chars.sort_unstable();
        Self { finder: Box::new(Finder::new(&text).into_owned()), text, case, sorted_chars }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn equals(&self, bytes: &[u8]) -> bool {
        str::from_utf8(bytes).is_ok_and(|text| self.case.compare(text, &self.text).is_eq())
    }

    /// In the bytes as they are.
    pub fn occurs_in(&self, bytes: &[u8]) -> bool {
        match self.case {
            Case::Exact => self.finder.find(bytes).is_some(),
            Case::Ignored => self.occurs_in_converted(bytes, false),
        }
    }

    /// In the bytes with their JSON escapes resolved.
    pub fn occurs_in_unescaped(&self, bytes: &[u8]) -> bool {
        if bytes.contains(&b'\\') { self.occurs_in_converted(bytes, true) } else { self.occurs_in(bytes) }
    }

    /// False only if no slice of `bytes` has the text, with or without escapes. Every backslash is tried as the start of
    /// an escape, because the one before it may be a record's length.
    pub fn may_occur_in(&self, bytes: &[u8]) -> bool {
        let is_wanted = |(c, _)| self.sorted_chars.binary_search(&self.case.fold(c)).is_ok();
        // With more escapes than this, the check would save no work.
        let escapes_max = 64 + bytes.len() / 32;
        let mut escapes = memchr::memchr_iter(b'\\', bytes).enumerate();
        self.occurs_in(bytes)
            || escapes.any(|(count, at)| count > escapes_max || escape(&bytes[at..]).is_some_and(is_wanted))
    }

    fn occurs_in_converted(&self, mut rest: &[u8], unescapes: bool) -> bool {
        let mut window = Vec::with_capacity(rest.len().min(WINDOW_BYTES));
        loop {
            while !rest.is_empty() && window.len() < WINDOW_BYTES + self.text.len() {
                let ascii = rest.iter().take(WINDOW_BYTES).take_while(|it| it.is_ascii() && **it != b'\\').count();
                let special = || unescapes.then(|| escape(rest)).flatten().or_else(|| first_char(rest));
                if ascii == 0
                    && let Some((c, len)) = special()
                {
                    window.extend_from_slice(self.case.fold(c).encode_utf8(&mut [0; 4]).as_bytes());
                    rest = &rest[len..];
                } else {
                    window.extend_from_slice(&rest[..ascii.max(1)]);
                    rest = &rest[ascii.max(1)..];
                }
            }
            if self.case == Case::Ignored {
                window.make_ascii_lowercase();
            }
            let is_found = self.finder.find(&window).is_some();
            if is_found || rest.is_empty() {
                return is_found;
            }
            window.drain(..window.len() - self.text.len());
        }
    }
}

/// With its length in bytes.
fn first_char(bytes: &[u8]) -> Option<(char, usize)> {
    let c = bytes[..bytes.len().min(4)].utf8_chunks().next()?.valid().chars().next()?;
    Some((c, c.len_utf8()))
}

/// The character of the JSON escape that `bytes` begin with, and the length of that escape (RFC 8259, section 7).
pub fn escape(bytes: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = bytes.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit: u16, digit| Some(unit * 16 + char::from(*digit).to_digit(16)? as u16))
    };
    let c = match bytes.strip_prefix(b"\\")?.first()? {
        b'u' => {
            let c = char::decode_utf16([0, 6].into_iter().map_while(unit)).next()?.ok()?;
            return Some((c, 6 * c.len_utf16()));
        }
        byte @ (b'"' | b'\\' | b'/') => char::from(*byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => return None,
    };
    Some((c, 2))
}

/// The content of a JSON string. An invalid escape stays as it is.
pub fn unescape(mut rest: &[u8]) -> Cow<'_, str> {
    let mut text = Cow::Borrowed("");
    while let Some(at) = memchr::memchr(b'\\', rest) {
        let (c, len) = escape(&rest[at..]).unwrap_or(('\\', 1));
        text += String::from_utf8_lossy(&rest[..at]);
        text.to_mut().push(c);
        rest = &rest[at + len..];
    }
    text + String::from_utf8_lossy(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_across_the_border_of_two_windows() {
        let needle = Needle::new("zürich😀", Case::Ignored);
        for padding in WINDOW_BYTES - 20..WINDOW_BYTES + 20 {
            let text = "x".repeat(padding) + r"Z\u00DCRICH\uD83D\ude00 and more";
            assert!(needle.occurs_in_unescaped(text.as_bytes()) && !needle.occurs_in(text.as_bytes()), "{padding}");
        }
    }

    #[test]
    fn the_prefilter_rules_out_other_escapes_unless_there_are_too_many() {
        let needle = Needle::new("ü", Case::Exact);
        let texts = [r"\u00e4\n\ud83d", r"\\u00fc", &r"\n".repeat(100)];
        assert_eq!(texts.map(|it| needle.may_occur_in(it.as_bytes())), [false, true, true]);
    }
}
