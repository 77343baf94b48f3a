//! Writes a properties file that Java reads the same in any encoding. Pure.

use corelog_config::properties;
use std::fmt;

#[derive(Default)]
pub struct PropertiesText {
    lines: Vec<Line>,
}

enum Line {
    Comment(&'static str),
    Entry(String, String),
}

impl PropertiesText {
    /// Begins a paragraph.
    pub fn comment(&mut self, text: &'static str) {
        self.lines.push(Line::Comment(text));
    }

    /// Adds a key, or changes its value where it stands.
    pub fn set(&mut self, key: &str, value: impl fmt::Display) {
        let entry = Line::Entry(key.to_owned(), value.to_string());
        match self.position(key) {
            Some(at) => self.lines[at] = entry,
            None => self.lines.push(entry),
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.position(key).is_some()
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.lines.iter().find_map(|line| match line {
            Line::Entry(other, value) if other == key => Some(value.as_str()),
            _ => None,
        })
    }

    fn position(&self, key: &str) -> Option<usize> {
        self.lines.iter().position(|line| matches!(line, Line::Entry(other, _) if other == key))
    }
}

/// The properties file `text` with another value for `key`. All other lines stay as they are.
pub fn with_value(text: &str, key: &str, value: &str) -> String {
    let mut new_line = Some(properties::line(key, value));
    let (mut result, mut entry) = (String::new(), String::new());
    let mut lines = text.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        let is_comment = entry.is_empty() && line.trim_start().starts_with(['#', '!']);
        let backslashes = line.trim_end_matches(['\r', '\n']).bytes().rev().take_while(|byte| *byte == b'\\').count();
        entry += line;
        if !is_comment && backslashes % 2 == 1 && lines.peek().is_some() {
            continue;
        }
        let has_key = properties::parse(entry.as_bytes()).is_ok_and(|parsed| parsed.contains_key(key));
        result += &if has_key { new_line.take().unwrap_or_default() } else { entry };
        entry = String::new();
    }
    // The empty line ends an entry that has no line break, or that would continue.
    result + &new_line.map(|line| format!("\n{line}")).unwrap_or_default()
}

impl fmt::Display for PropertiesText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, line) in self.lines.iter().enumerate() {
            match line {
                Line::Comment(text) => {
                    f.write_str(if at == 0 { "" } else { "\n" })?;
                    text.lines().try_for_each(|line| writeln!(f, "# {line}"))?;
                }
                Line::Entry(key, value) => f.write_str(&properties::line(key, value))?,
            }
        }
        Ok(())
    }
}
